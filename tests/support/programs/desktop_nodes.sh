#!/bin/sh
# Read by the shell of a chroot: nodes 1 to 3 and the client 9 on one root, each with its own network, processes, name, /run and /tmp.
# There is no systemd: the programs of the units are started by hand.

# on N COMMAND...: run it there
on() {
    target=$(pgrep --parent "$(cat "/nodes/$1")")
    shift
    nsenter --target "$target" --net --mount --uts --ipc --pid "$@"
}

# start N COMMAND...: run it there in the background
start() {
    node=$1
    shift
    on "$node" setsid --fork "$@" >>"/nodes/$node.log" 2>&1 </dev/null
}

# power_on N: with an empty /run
power_on() {
    # shellcheck disable=SC2016 # expanded there
    unshare --net --mount --uts --ipc --pid --fork --kill-child --mount-proc sh -ec '
        hostname "node$0"
        for directory in /run /tmp /dev/shm; do mount -t tmpfs tmpfs $directory; done
        mkdir -p /run/ssi /run/openssi-desktop /run/user
        mkdir -m 1777 /tmp/.X11-unix
        install -d -o haproxy -g haproxy -m 750 /run/openssi-desktop-proxy
        awk -F : "\$3 >= 1000 { print \$3 }" /etc/passwd | xargs -I @ install -d -o @ -m 700 /run/user/@
        echo "$0" >/run/ssi/nodenum
        ln -s /nodes/members.json /nodes/loads.json /run/ssi
        exec bash -c "while :; do sleep 3600 & wait; done"' "$1" >>"/nodes/$1.log" 2>&1 </dev/null &
    echo $! >"/nodes/$1"
    until on "$1" test -L /run/ssi/loads.json 2>/dev/null; do sleep 0.1; done
    ip link add "port$1" type veth peer name eth0 netns "$(cat "/nodes/$1")"
    ip link set "port$1" master switch up
    on "$1" sh -c "ip address add 10.0.0.$1/24 dev eth0; ip link set eth0 up; ip link set lo up"
}

power_off() {
    ip link delete "port$1"
    kill -KILL "$(pgrep --parent "$(cat "/nodes/$1")")"
    wait "$(cat "/nodes/$1")" || true
}

# members N...: these nodes are UP
members() {
    for number; do
        printf '{"status": "alive", "tags": {"node": "%s"}}\n' "$number"
    done | paste -s -d , | sed 's/.*/{"members": [&]}/' >/nodes/new
    mv /nodes/new /nodes/members.json
}

# pressures P1 P2 P3: the CPU pressure of the nodes, until 2286
pressures() {
    number=0
    for pressure; do
        number=$((number + 1))
        printf '{"number": %s, "pressure": %s, "load": 0, "when": 1e10, "kernel": "", "cpus": 1, "cpus_configured": 1, "memory_mib": 1, "free_mib": 1, "uptime_s": 1, "tasks": 1}\n' $number "$pressure"
    done | paste -s -d , | sed 's/.*/[&]/' >/nodes/new
    mv /nodes/new /nodes/loads.json
}

# direct N: that node has the CVIP, and HAProxy
direct() {
    on "$1" ip address replace 10.0.0.100/24 dev eth0
    on 9 ip neighbour flush all
    start "$1" setpriv --reuid haproxy --regid haproxy --clear-groups /usr/lib/openssi/desktop/run-proxy
    until on "$1" ss -Htln 'sport = 3389' | grep -q .; do sleep 0.1; done
}

# ask_proxy N COMMAND: the answer of HAProxy there
ask_proxy() { echo "$2" | on "$1" socat - UNIX-CONNECT:/run/openssi-desktop-proxy/admin; }

mkdir -p /nodes /etc/openssi /cluster/etc
for number in 1 2 3; do printf '%s\t10.0.0.%s\t52:54:00:00:00:0%s\tP\t1\t-\n' $number $number $number; done >/etc/clustertab
echo galaxy >/etc/clustername
printf '%s = "%s"\n' interconnect 10.0.0.0/24 service-address 10.0.0.254 cvip 10.0.0.100 >/cluster/etc/cluster.toml
members 1 2 3
pressures 0 0 0
ip link add switch type bridge
ip link set switch up
for number in 1 2 3 9; do power_on $number; done
