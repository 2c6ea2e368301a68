# shellcheck shell=sh disable=SC2034,SC2154 # parameters.sh and network.sh set and use what is here
# ssi.bond=MODE[,OPTION=VALUE...]: the node's NICs become the ports of a bond. It is made through sysfs: busybox's ip knows no bonds.

# Make $interfaces the ports of the bond. A node that can have none boots by one NIC: from there it can be repaired.
make_bond() {
    # Without MAC addresses the NICs of other networks would become ports, too.
    if [ -z "$bootif" ]; then
        complain "no bond: expected the MAC addresses of its ports in ssi.mac="
    elif create_bond; then
        await_ports
        for port in $interfaces; do add_port "$port"; done
    else
        complain "no bond: this image lacks the driver: add bonding to /etc/mkinitrd/modules, then mkinitrd --all and ssi-ksync"
        ssi_bond=
    fi
}

create_bond() {
    bond=bond0
    case $ssi_bond in *,name=*) bond=${ssi_bond##*,name=} bond=${bond%%,*} ;; esac
    case " $made_links " in *" $bond "*) return 0 ;; esac
    load bonding
    [ -e /sys/class/net/bonding_masters ] || return 1
    [ -e "/sys/class/net/$bond" ] || echo "+$bond" >/sys/class/net/bonding_masters
    made_links="$bond $made_links"
    # The driver's default is never to look at the links.
    defaults=miimon=100
    [ "${ssi_bond%%,*}" != 802.3ad ] || defaults="$defaults lacp_rate=fast"
    # shellcheck disable=SC2046,SC2086 # lists
    for option in "mode=${ssi_bond%%,*}" $defaults $(echo "$ssi_bond" | cut -s -d , -f 2- | tr , ' '); do
        [ "${option%%=*}" != name ] || continue
        { echo "${option#*=}" >"/sys/class/net/$bond/bonding/${option%%=*}"; } 2>/dev/null ||
            complain "ssi.bond=$ssi_bond: the bonding driver refuses $option"
    done
}

# Nothing adds a port after the boot, and the NIC of another driver may appear later than the first.
await_ports() {
    tries=0
    until absent=$(list_absent_ports) && [ -z "$absent" ]; do
        tries=$((tries + 1))
        [ $tries != 50 ] || { say "$bond lacks the port$absent: no NIC has that MAC address, or its driver is missing"; break; }
        usleep 100000
        load_for_devices
        list_interfaces
    done
}

list_absent_ports() {
    for card in $(echo "$bootif" | tr , ' '); do
        case " $found_addresses " in *" $card "*) ;; *) printf ' %s' "$card" ;; esac
    done
}

add_port() {
    [ ! -e "/sys/class/net/$1/master" ] || return 0
    ip link set "$1" down
    { echo "+$1" >"/sys/class/net/$bond/bonding/slaves"; } 2>/dev/null || complain "$1: the bonding driver refuses it as a port"
}
