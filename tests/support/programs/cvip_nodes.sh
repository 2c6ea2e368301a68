#!/bin/sh
# Read by the shell of a machine of its own: a cluster of three nodes and a client on one network, each in a network namespace. Node 1 is
# the director of the CVIP 10.0.0.100, the client is 9. Each has its own files in $nodes/N, which the
# reader may set, as the daemon's program. With $own_kernel the daemons get the kernel's events.
export PYTHONPATH="${PYTHONPATH:-/src}"
nodes=${nodes:-/nodes}
serve_cvip=${serve_cvip:-/cvip/usr/lib/openssi/serve-cvip}
export serve_cvip

# on N COMMAND...: run it there
on() {
    node=$1
    shift
    OPENSSI_ROOT="$nodes/$node" ip netns exec "node$node" "$@"
}

# serve N: start the daemon of the CVIP there; leave N: end it
# shellcheck disable=SC2016 # expanded there
serve() { on "$1" sh -c 'echo $$ >"$0.pid"; exec "$serve_cvip" >>"$0.log" 2>&1' "$nodes/$1" & }
leave() { kill "$(cat "$nodes/$1.pid")"; }

# restart N...: end the daemons there, and start them again
restart() {
    for number; do
        leave "$number"
        while kill -0 "$(cat "$nodes/$number.pid")" 2>/dev/null; do sleep 1; done
        serve "$number"
    done
}

# boot: start systemd as node 1 and the NFS server of the root, which is in $nodes/root; inside COMMAND...: run it there
boot() {
    mkdir "$nodes/root"
    mount -t tmpfs tmpfs "$nodes/root"
    ln -s root/nfs.log "$nodes/nfs.log"
    on 1 setsid unshare --mount --pid --fork sh /init_node.sh "$nodes/root" &
    until inside systemctl list-jobs; do sleep 1; done >/dev/null 2>&1
    ip -n node1 address add 10.0.0.254/24 dev eth0
    # shellcheck disable=SC2016 # expanded there
    inside sh -ec '
        mkdir -p /etc/exports.d
        echo "/ 10.0.0.2(rw,no_subtree_check,fsid=0)" >/etc/exports.d/openssi.exports
        printf "[nfsd]\nhost=10.0.0.254\nvers2=n\nvers3=n\n" >/etc/nfs.conf.d/openssi.conf
        sysctl --quiet fs.leases-enable=0
        mount -t nfsd nfsd /proc/fs/nfsd
        exportfs -r
        rpc.mountd
        rpc.nfsd'
}
inside() { nsenter --target "$(pgrep --oldest --exact systemd)" --all "$@"; }

# on_network N COMMAND...: run it in the network namespace alone: what it mounts stays
on_network() {
    node=$1
    shift
    nsenter --net="/run/netns/node$node" "$@"
}

# ask COUNT [N]: the nodes that answer the client's requests for http, or those of node N, each once
# shellcheck disable=SC2016 # expanded there
ask() {
    on "${2:-9}" sh -c 'for _ in $(seq "$0"); do busybox wget -T 60 -q -O - "http://$1/number" || echo none; done' "$1" "$cvip" | sort -u | xargs
}

# set_cvip ADDRESS: for the daemons that start from now on
set_cvip() {
    cvip=$1
    sed -i "s/^cvip = .*/cvip = \"$cvip\"/" "$nodes/shared/cluster/etc/cluster.toml"
}

# separate: before a daemon starts, leave this network to the nodes. The client and the CVIP $cvip are in another one, in which nodes 1 and 2
# have a further card.
separate() {
    set_cvip 198.51.100.100
    ip link set port9 down
    ip link add outside type bridge
    ip link set outside up
    for number in 1 2 9; do
        ip link add "outside$number" type veth peer name eth1 netns "node$number"
        ip link set "outside$number" master outside up
        ip -n "node$number" address add "198.51.100.$number/24" dev eth1
        ip -n "node$number" link set eth1 up
    done
}

# until_pool TEXT: wait until the director's kernel gives new connections to these servers, as PORT:NODE=WEIGHT
until_pool() {
    until [ "$(on "$director" ipvsadm -Sn | sed -n 's/^-a -t [^:]*:\([0-9]*\) -r 10.0.0.\([0-9]*\).* -w \([1-9].*\)/\1:\2=\3/p' | sort | xargs)" = "$1" ]; do
        sleep 1
    done
}

# open_connections COUNT: the client keeps so many to port 81; then, and after use_connections, /held has the node that answers each
open_connections() {
    : >/held
    nsenter --net=/run/netns/node9 python3 /cvip_peer.py hold 10.0.0.100 81 "$1" >>/held &
    holder=$!
    until [ -s /held ]; do sleep 1; done
}
use_connections() {
    : >/held
    kill -USR1 "$holder"
    until [ -s /held ]; do sleep 1; done
}

# take_over N UP...: node N has the root from now on, and the membership knows the nodes UP
take_over() {
    director=$1
    shift
    for number; do
        printf '{"name": "%s", "addr": "10.0.0.%s:7946", "status": "alive", "tags": {"node": "%s"}}\n' "$number" "$number" "$number"
    done | paste -s -d , | sed 's/.*/{"members": [&]}/' >"$nodes/members.json"
    for number; do cp "$nodes/members.json" "$nodes/$number/run/ssi/"; done
    echo "$director" >"$nodes/initnode"
    mv "$nodes/initnode" "$nodes/shared/etc/openssi/"
}

# switch_off N: its cable is out, and its daemon does nothing any more; switch_on N: both work again, and its kernel has no table
switch_off() { ip link set "port$1" down && kill -STOP "$(cat "$nodes/$1.pid")"; }
switch_on() { on "$1" ipvsadm --clear && kill -CONT "$(cat "$nodes/$1.pid")" && ip link set "port$1" up; }

[ -z "${own_kernel:-}" ] || mount --mkdir -t tracefs tracefs "$nodes/sys/kernel/tracing"
director=1 cvip=10.0.0.100
mkdir -p /run/netns "$nodes/shared/etc/openssi" "$nodes/shared/cluster/etc"
{
    printf '1\t10.0.0.1\t52:54:00:00:00:01\tP\t1\t-\n'
    printf '2\t10.0.0.2\t52:54:00:00:00:02\tP\t1\t-\n'
    printf '3\t10.0.0.3\t52:54:00:00:00:03\tP\t0\t-\n'
} >"$nodes/shared/etc/clustertab"
printf '%s = "%s"\n' interconnect 10.0.0.0/24 service-address 10.0.0.254 cvip 10.0.0.100 >"$nodes/shared/cluster/etc/cluster.toml"
ip link add switch type bridge
ip link set switch up
for number in 1 2 3 9; do
    mkdir -p "$nodes/$number/run/ssi" "$nodes/$number/www"
    ln -s /proc ../sys ../shared/etc ../shared/cluster "$nodes/$number/"
    echo $number | tee "$nodes/$number/run/ssi/nodenum" >"$nodes/$number/www/number"
    ip netns add "node$number"
    ip link add "port$number" type veth peer name eth0 netns "node$number"
    ip link set "port$number" master switch up
    ip -n "node$number" address add "10.0.0.$number/24" dev eth0
    ip -n "node$number" link set lo up
    ip -n "node$number" link set eth0 up
done
