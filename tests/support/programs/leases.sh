#!/bin/sh
# Run in a chroot with dnsmasq, in a network of its own: leases.sh MAC[/CLIENT-ID]...: ask for an address as each card, print it.
# dnsmasq runs with /etc/dnsmasq.conf; /release, if it is there, runs after it has started.
set -eu
ip link add eth1 type veth peer name card
ip address add 10.0.0.1/24 dev eth1
ip link set eth1 up
ip link set card up
# an administrator's own, with Debian's configuration, was there first
dnsmasq --keep-in-foreground --user=root --conf-file=/dev/null --pid-file=/run/own.pid &
until [ -s /run/own.pid ]; do sleep 0.1; done
dnsmasq --keep-in-foreground --conf-file=/etc/dnsmasq.conf --pid-file=/run/dnsmasq.pid --user=root --log-facility=/tmp/dnsmasq.log &
# it writes its number once it listens
until [ -s /run/dnsmasq.pid ]; do sleep 0.1; done
[ ! -e /release ] || sh /release
# shellcheck disable=SC2016 # expanded there
printf '#!/bin/sh\n[ "$1" != bound ] || echo "$ip"\n' >/bound
chmod 755 /bound
for client; do
    ip link set card down
    ip link set card address "${client%/*}"
    ip link set card up
    identity=
    case $client in */*) identity="-x 0x3d:${client#*/}" ;; esac
    # shellcheck disable=SC2086 # two words or none
    busybox udhcpc -i card -f -q $identity -s /bound 2>/dev/null
done
kill "$(cat /run/dnsmasq.pid)" "$(cat /run/own.pid)"
rm -f /run/*.pid
wait
