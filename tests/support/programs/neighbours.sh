#!/bin/sh
# Run in network and pid namespaces of its own: neighbours.sh DIRECTORY PYTHON...: a machine (eth1) and a neighbour (eth2), each with a DHCP
# server. Prints the neighbour's MAC, then what PYTHON prints, with the machine's MAC as its last argument.
set -eu
directory=$1
shift
ip link set lo up
ip link add eth1 type veth peer name eth2
unshare --net sleep 7200 &
other=$!
two() { nsenter --target "$other" --net "$@"; }
until [ "$(readlink "/proc/$other/ns/net")" != "$(readlink /proc/self/ns/net)" ]; do sleep 0.1; done
ip link set eth2 netns "$other"
ip address add 10.0.0.1/24 dev eth1
ip link set eth1 up
two ip address add 10.0.0.7/24 dev eth2
two ip link set eth2 up

# serve CARD: the text of a configuration for a DHCP server there; not ours, for they play the servers of a site
serve() {
    printf 'port=0\ninterface=%s\nbind-interfaces\ndhcp-range=10.0.0.128,10.0.0.131,255.255.255.0\ndhcp-leasefile=%s\n' "$1" "$directory/$1.leases"
}
serve eth1 >"$directory/eth1.conf"
serve eth2 >"$directory/eth2.conf"
dnsmasq --keep-in-foreground --no-ping --user=root --conf-file="$directory/eth1.conf" --pid-file="$directory/eth1.pid" &
two dnsmasq --keep-in-foreground --no-ping --user=root --conf-file="$directory/eth2.conf" --pid-file="$directory/eth2.pid" &
until [ -s "$directory/eth1.pid" ] && [ -s "$directory/eth2.pid" ]; do sleep 0.1; done
mac() { sed -n 's,.*link/ether \([^ ]*\).*,\1,p'; }
two ip link show eth2 | mac
"$@" "$(ip link show eth1 | mac)"
