# shellcheck shell=sh disable=SC2034,SC2154 # network.sh and parameters.sh set and use what is here
# A machine without an entry: print its address, and wait until ssi-addnode has written the entry.

wait_to_be_added() {
    entry=ssi/01-$(echo "$mac" | tr : -)
    # The lease has the code, and ssi-addnode shows it. Others hear it, too: it counts only together with the hardware address.
    read -r code </proc/sys/kernel/random/uuid
    code=${code%%-*}
    code=${code%????}
    # dnsmasq gives a name to one lease only, and two machines of a rack may draw the same code.
    lease_name=code-$code-${entry#ssi/01-}
    ask_dhcp
    say "this machine: $mac, code $code"
    say "waiting to be added: run ssi-addnode on a node of the cluster"
    tries=0
    until tftp -g -r "$entry" -l /tmp/entry "$server" 2>/dev/null && [ -s /tmp/entry ]; do
        rm -f /tmp/entry
        tries=$((tries + 1))
        # Asking again renews the lease, by which ssi-addnode knows this machine: it lasts ten minutes.
        [ $((tries % 60)) != 0 ] || { say "$mac still waiting to be added ($server has no $entry)"; ask_dhcp; }
        sleep 2
    done
    old_links="$ssi_vlan $ssi_bond ${ssi_bond:+$bootif} ${ssi_ip:+$ssi_bridge}"
    read_parameters "$(cat /tmp/entry)"
    say "added as node $ssi_node"
    if [ "$ssi_vlan $ssi_bond ${ssi_bond:+$bootif} ${ssi_ip:+$ssi_bridge}" != "$old_links" ]; then
        take_interconnect_down
        bring_interconnect_up
    fi
    [ -z "$ssi_mtu" ] || set_mtu "$ssi_mtu"
    [ -z "$ssi_ip" ] || use_address "$ssi_ip"
    [ -n "$ssi_node" ] || give_up "$entry on $server: expected ssi.node=, got none"
}
