# shellcheck shell=sh disable=SC2034 # the other parts use what is set here
# The node's identity and options: words of the kernel's command line, or of the entry that ssi-addnode writes.

read_parameters() {
    for word in $1; do
        value=${word#*=}
        case $word in
        ssi.node=*) ssi_node=$value ;;
        ssi.ip=*) ssi_ip=$value ;;
        ssi.server=*) ssi_server=$value ;;
        ssi.vlan=*) ssi_vlan=$value ;;
        ssi.bond=*) ssi_bond=$value ;;
        ssi.bridge=*) ssi_bridge=$value ;;
        ssi.mtu=*) ssi_mtu=$value ;;
        ssi.route=*.*.*.*/*,*.*.*.*) ssi_routes="$ssi_routes ${value%%,*} ${value#*,}" ;;
        ssi.route=*) complain "$word: expected a network and its router, such as 10.2.0.0/16,10.1.0.9" ;;
        ssi.opts=*) ssi_opts=$value ;;
        ssi.root=*) ssi_root=$value ;;
        ssi.rootfstype=*) ssi_rootfstype=$value ;;
        ssi.rootflags=*) ssi_rootflags=$value ;;
        ssi.mac=*) ssi_mac=$(hardware_address "$value") bootif=$ssi_mac ;;
        BOOTIF=*) add_booted_address "$(hardware_address "$value")" ;;
        ssi.alone) ssi_alone=1 ;;
        ssi.debug) ssi_debug=1 ;;
        ssi.rescue) ssi_rescue=1 ;;
        init=*) init=$value ;;
        ssi.*) complain "$word: no such parameter, see mkinitrd(8)" ;;
        ip=* | nfsroot=* | netroot=* | root=* | vlan=* | bond=* | bridge=* | team=* | ifname=* | bootdev=* | \
            boot=* | break | break=* | blacklist=* | rd.*)
            say "$word: not for this initrd, which has ssi.ip=, ssi.server=, ssi.vlan=, ssi.bond=, ssi.bridge=, ssi.mac= and ssi.root=: see mkinitrd(8)"
            ;;
        esac
    done
    # From here on $ssi_mac says that the entry lies on a disk of this machine, and may be old. There a person may have named another card.
    [ -z "$from_network" ] || ssi_mac=
    case $ssi_node in
    *[!0-9]*) give_up "ssi.node=$ssi_node: expected a number from 1 to 125" ;;
    esac
    case $ssi_ip in
    '' | *.*.*.*/*) ;;
    *) give_up "ssi.ip=$ssi_ip: expected an address with its prefix, such as 10.1.0.2/24" ;;
    esac
    case $ssi_vlan$ssi_mtu in
    *[!0-9]*) give_up "ssi.vlan=$ssi_vlan ssi.mtu=$ssi_mtu: expected numbers" ;;
    esac
    case ${ssi_bond%%,*} in
    '' | active-backup | 802.3ad) ;;
    *) give_up "ssi.bond=$ssi_bond: expected active-backup or 802.3ad" ;;
    esac
}

# BOOTIF= is one of the node's addresses, beside those of an earlier ssi.mac=.
add_booted_address() {
    booted_mac=$1 from_network=1
    case ,$ssi_mac, in
    *",$1,"*) bootif=$ssi_mac ;;
    *) bootif=$ssi_mac${ssi_mac:+${1:+,}}$1 ;;
    esac
}

# Print MAC addresses, with commas between them, in the form of sysfs. They may have any case, colons, hyphens, dots or none of
# these, octets without their leading zero, and the hardware type of boot loaders before them (01-).
hardware_address() {
    echo "$1" | tr A-F a-f | sed -E 's/\b[0-9a-f]\b/0&/g; s/[-:.]//g; s/\b[0-9a-f]{2}([0-9a-f]{12})?\b/\1/g; s/[0-9a-f]{2}\B/&:/g'
}
