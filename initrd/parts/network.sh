# shellcheck shell=sh disable=SC2034,SC2154 # parameters.sh sets the parameters
# Find the network interface of the interconnect and set its address.

bring_interconnect_up() {
    ip link set lo up
    find_interfaces
    until choose_interface; do
        try_again "$why"
        find_interfaces
    done
    failures=0
    [ -z "$ssi_bridge" ] || [ -z "$ssi_ip" ] || make_bridge
    mac=$(cat "/sys/class/net/$interface/address")
    mkdir -p /run/ssi
    echo "$mac" >/run/ssi/interconnect
    say "interconnect up: $interface $mac $address"
    load_listed
}

# For an entry with other settings. A VLAN that stayed on a port would take the frames from that on the bond.
take_interconnect_down() {
    ip -4 addr flush dev "$interface"
    for name in $made_links; do ip link del "$name"; done
    made_links='' bridge_port=''
}

# Wait for an interface with one of the node's MAC addresses, or for any if the entry has none.
find_interfaces() {
    tries=0
    bootif=${ssi_mac:-$bootif}
    # Of two cards one may appear late: the first to be there need not be the one with the cable.
    # Not for ever: a member of root failover may be the only one that runs.
    case $failures:$bootif in [0-2]:*,*) doubtful=1 ;; *) doubtful= ;; esac
    load_for_devices
    until list_interfaces; do
        tries=$((tries + 1))
        [ $tries != 90 ] || load_listed netconsole # for a driver that names no device
        [ $((tries % 100)) != 99 ] || complain "$(why_no_interface) (still waiting)"
        [ -z "$ssi_debug" ] || [ $tries != 300 ] || shell
        [ -z "$ssi_mac" ] || [ $tries != 300 ] || allow_all_interfaces
        usleep 100000
        load_for_devices
    done
    [ -z "$ssi_bond" ] || make_bond
    prefer_booted
    replace_ports
    start_interfaces
}

# An entry on a disk names the card that the node had when it was written, and no boot server can name the new one.
allow_all_interfaces() {
    complain "no network interface has the MAC address $bootif of this node's boot device: trying all;" \
        "if the NIC was replaced: ssi-chnode $ssi_node --mac ADDRESS, then ssi-ksync"
    bootif='' doubtful=1
}

list_interfaces() {
    interfaces='' found_addresses='' booted_interface=''
    set +f
    for path in /sys/class/net/*; do
        # Real devices only; lo and the like have none.
        [ -e "$path/device" ] || continue
        # A port has the address of its bond.
        file=$path/bonding_slave/perm_hwaddr
        [ -e "$file" ] || file=$path/address
        read -r card_address <"$file" || continue
        case ",${bootif:-$card_address}," in *",$card_address,"*) ;; *) continue ;; esac
        interfaces="$interfaces ${path##*/}" found_addresses="$found_addresses $card_address"
        [ "$card_address" != "$booted_mac" ] || booted_interface="$booted_interface ${path##*/}"
    done
    set -f
    [ -n "$interfaces" ]
}

# The NIC that has loaded the kernel leads to the cluster. Linux may know it by another of the node's addresses than the firmware.
prefer_booted() {
    [ -z "$booted_interface" ] || interfaces=$booted_interface doubtful=
}

# The address belongs on the bond, also on one that a hook has made.
replace_ports() {
    ports=$interfaces interfaces=
    for name in $ports; do
        if [ -e "/sys/class/net/$name/master" ]; then
            name=$(readlink "/sys/class/net/$name/master")
            name=${name##*/} doubtful=
        fi
        case "$interfaces " in *" $name "*) ;; *) interfaces="$interfaces $name" ;; esac
    done
    interfaces_text=${interfaces# }
}

why_no_interface() {
    there=
    set +f
    for path in /sys/bus/pci/devices/*; do
        case $(cat "$path/class" 2>/dev/null) in
        0x02*) there="$there $(cut -c3- "$path/vendor"):$(cut -c3- "$path/device")" ;;
        esac
    done
    names=
    for path in /sys/class/net/*; do
        [ ! -e "$path/device" ] || names="$names $(cat "$path/address")"
    done
    set -f
    if [ -n "$bootif" ] && [ -n "$names" ]; then
        echo "no network interface has the MAC address $bootif that the machine booted from; present:$names;" \
            "if Linux gives that NIC another address than the firmware, register both: ssi-chnode or ssi-addnode --mac A,B"
    else
        echo "no network interface: PCI network devices here:${there:- none}; drivers in this image:" \
            "$(cat /lib/openssi/drivers); add the right driver to /etc/mkinitrd/modules, then mkinitrd --all and ssi-ksync"
    fi
}

# Set the interfaces up; with ssi.vlan= that VLAN on each takes its place.
start_interfaces() {
    vlans=
    for interface in $interfaces; do
        [ -z "$ssi_mtu" ] || set_mtu "$ssi_mtu"
        ip link set "$interface" up
        [ -n "$ssi_vlan" ] || continue
        vlan=$interface.$ssi_vlan
        if [ ! -e "/sys/class/net/$vlan" ]; then
            ip link add link "$interface" name "$vlan" type vlan id "$ssi_vlan" ||
                give_up "$interface: no VLAN $ssi_vlan: expected a number from 1 to 4094, and a kernel with VLANs (8021q)"
            made_links="$vlan $made_links"
        fi
        ip link set "$vlan" up
        vlans="$vlans $vlan"
    done
    interfaces=${vlans:-$interfaces}
}

# Set $interface and $address; fails, with the reason in $why, if no interface is connected to the cluster. All are tried at the
# same time: each cable without a link and each network without a DHCP server takes seconds.
choose_interface() {
    why="no answer to DHCP on $interfaces_text: is there a DHCP server on this network, is the cable connected?"
    rm -rf /tmp/answers
    mkdir /tmp/answers
    searches=
    for interface in $interfaces; do
        ask_on_interface &
        searches="$searches $!"
    done
    unanswered=$interfaces
    tries=0
    while [ -n "$unanswered" ] && [ $tries -lt 300 ]; do
        silent=
        for interface in $unanswered; do
            if [ ! -e "/tmp/answers/$interface" ]; then
                silent="$silent $interface"
            elif use_answer; then
                end_searches
                return 0
            fi
        done
        unanswered=$silent
        tries=$((tries + 1))
        usleep 100000
    done
    end_searches
    return 1
}

end_searches() {
    # shellcheck disable=SC2086 # a list
    kill $searches 2>/dev/null
}

# Ask DHCP for an address on the interconnect, with ssi.ip= as well: ssi-addnode knows this machine by its lease.
ask_dhcp() {
    own_address=$ssi_ip
    ssi_ip=
    interfaces=" $interface"
    choose_interface || true
    ssi_ip=$own_address
    # A boot medium names the boot server: its network has no DHCP, or that of a router.
    server=${ssi_server:-$server}
}

# In the background: leave a file in /tmp/answers, empty if nobody answers on the interface.
ask_on_interface() {
    # A switch port may need seconds before it forwards. Not every driver reports the carrier.
    tries=0
    while [ "$(cat "/sys/class/net/$interface/carrier" 2>/dev/null)" != 1 ] && [ $tries -lt 100 ]; do
        tries=$((tries + 1))
        usleep 100000
    done
    if [ -z "$ssi_ip" ]; then
        # shellcheck disable=SC2086 # two words, or none before the machine waits
        exec udhcpc ${lease_name:+-x hostname:$lease_name} -i "$interface" -f -n -q -t 4 -T 2 -A 1 -V openssi -O bootfile -O mtu -O staticroutes \
            -s /lib/openssi/lease >/dev/null 2>&1
    elif [ $tries -lt 100 ] || [ "$interfaces" = " $interface" ]; then
        echo "ip=''" >"/tmp/answers/.$interface"
        mv "/tmp/answers/.$interface" "/tmp/answers/$interface"
    else
        : >"/tmp/answers/$interface"
    fi
}

# Configure the interface by its answer; fails if there is none or if the interface does not lead to the cluster.
use_answer() {
    [ -s "/tmp/answers/$interface" ] || return 1
    # shellcheck source=/dev/null
    . "/tmp/answers/$interface"
    if [ -z "$ip" ]; then
        is_this_node || return 1
        use_address "$ssi_ip"
    else
        server=${siaddr:-$serverid}
        # The router does not count beside static routes (RFC 3442).
        [ -z "$staticroutes" ] || router=
        use_address "$ip/${mask:-24}" "$router"
        # shellcheck disable=SC2086 # pairs of a network and its router
        add_routes $staticroutes
        [ -z "$mtu" ] || [ -n "$ssi_mtu" ] || set_mtu "$mtu"
    fi
    ! leads_to_the_cluster || return 0
    ip -4 addr flush dev "$interface"
    return 1
}

# Other networks may have a DHCP server too. If the loader did not name the interface, the server must answer on it, or another member
# of root failover: while all of them start, nobody has the server's address.
leads_to_the_cluster() {
    [ "$interfaces" != " $interface" ] || [ -n "$doubtful" ] || return 0
    [ -n "$ssi_server" ] && [ -z "$ssi_alone" ] || return 0
    members=$(sed "/^$ssi_node /d; s/^[0-9]* \([0-9.]*\) .*/\1/" /etc/failover.members 2>/dev/null)
    for _ in 1 2 3; do
        for other in $ssi_server $members; do
            ! ping -c 1 -W 2 "$other" >/dev/null 2>&1 || return 0
        done
    done
    why="$ssi_server does not answer on $interfaces_text: is it up? specify the interface with BOOTIF= or ssi.mac="
    return 1
}

# An entry on a disk may be old: fails, with the reason in $why, if another machine is this node now. Two machines
# that are one node to the server would take each other's root away: it knows them by address and number.
is_this_node() {
    [ -n "$ssi_mac" ] && find_other_owner "${ssi_ip%/*}" || return 0
    why="$owner on $interface has the address ${ssi_ip%/*} of node $ssi_node, which this machine's boot device has, too: power one off;"
    why="$why if this one has left the cluster, let it boot over the network or format that device"
    return 1
}

use_address() {
    # The link-local address stays: as the init node this one sends router advertisements from it, for which iPXE would wait.
    ip -4 addr flush dev "$interface"
    ip addr add "$1" broadcast + dev "$interface"
    [ -z "$2" ] || ip route add default via "${2%% *}" dev "$interface"
    address=$1
    # shellcheck disable=SC2086 # pairs of a network and its router
    add_routes $ssi_routes
    [ "$1" != "$ssi_ip" ] || [ -n "$ssi_mac" ] || name_other_owner "${1%/*}" >/dev/kmsg &
}

# DHCP asks before it leases an address; one from the boot entry is asked for here (RFC 5227), beside the boot.
name_other_owner() {
    ! find_other_owner "$1" || echo "<3>ssi: error: $owner on $interface has the address $1 of this node, too: give that machine another"
}

# Set $owner to the hardware address of another machine that has this address; fails if there is none.
find_other_owner() {
    owner=$(arping -D -f -w 3 -I "$interface" "$1" | sed -n 's/.*\[\(.*\)\].*/\1/p')
    set +f
    # Another card of this node on the same switch answers, too.
    [ -n "$owner" ] && ! grep -qsxF "$owner" /sys/class/net/*/address
    found=$?
    set -f
    return $found
}

# A route that is there stays: that to the interconnect itself, and one of ssi.route= against DHCP's. An entry may repeat one.
add_routes() {
    while [ -n "$2" ]; do
        router="via $2"
        [ "$2" != 0.0.0.0 ] || router=
        # shellcheck disable=SC2086 # two words or none
        ip route add "$1" $router dev "$interface" 2>/dev/null || ip route show "$1" 2>/dev/null | grep -q . ||
            complain "the route to $1 over $2 is refused: expected a network, and a router in that of $address"
        shift 2
    done
}

# A VLAN's MTU is at most that of the interface below it. A bridge follows its port.
set_mtu() {
    below=${bridge_port:-$interface}
    for name in "${below%".$ssi_vlan"}" "$below"; do
        [ "$(cat "/sys/class/net/$name/mtu")" = "$1" ] || ip link set "$name" mtu "$1" 2>/dev/null ||
            complain "$name: the NIC or its driver refuses an MTU of $1"
    done
}
