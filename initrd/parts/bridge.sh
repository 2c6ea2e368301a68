# shellcheck shell=sh disable=SC2034,SC2154 # parameters.sh and network.sh set and use what is here
# ssi.bridge=NAME: the interconnect's NIC, bond or VLAN becomes the port of a bridge, to which guests can be attached later.

# Move the address from $interface to the bridge. A node that can have none boots without: from there it can be repaired.
make_bridge() {
    load bridge
    if ! ip link add "$ssi_bridge" type bridge 2>/dev/null; then
        complain "no bridge $ssi_bridge: the name is taken, or this image lacks the driver: add bridge to /etc/mkinitrd/modules," \
            "then mkinitrd --all and ssi-ksync"
        return 0
    fi
    made_links="$ssi_bridge $made_links"
    # Otherwise udev gives it another address, and so does a guest with a lower one.
    ip link set "$ssi_bridge" address "$(cat "/sys/class/net/$interface/address")"
    ip link set "$interface" master "$ssi_bridge" || { complain "$interface: refused as the port of $ssi_bridge"; return 0; }
    ip -4 addr flush dev "$interface"
    bridge_port=$interface interface=$ssi_bridge
    ip link set "$interface" up
    use_address "$ssi_ip"
}
