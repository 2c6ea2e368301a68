# shellcheck shell=sh disable=SC2034,SC2154 # parameters.sh and network.sh set what is used here
# Mount the root, shared over NFS or on a local disk, and the node's own directories.

mount_shared_root() {
    [ -n "$ssi_server" ] || ssi_server=$server
    [ -n "$ssi_server" ] || give_up "no server of the root: neither ssi.server= nor DHCP gives one"
    # Both before the mount: the server identifies its clients and their locks by them.
    hostname "node$ssi_node"
    load nfsv4
    printf %s "ssi-node$ssi_node" >/sys/module/nfs/parameters/nfs4_unique_id
    options="vers=4.2,addr=$ssi_server,clientaddr=${address%/*},hard,proto=tcp,timeo=50,retrans=2"
    # A name that another node has given to another file is stale as long as its directory is cached: by default up to a minute.
    options="$options,lookupcache=positive,acdirmin=2,acdirmax=2${ssi_opts:+,$ssi_opts}"
    say "mounting $ssi_server:/ as node $ssi_node"
    advice="is the init node up, does it export the root to this address?"
    first_error=1
    if [ -e /run/ssi/failover ]; then
        advice="root failover waits for quorum among nodes $(cut -d ' ' -f 1 /etc/failover.members | tr '\n' ' ')and for one of them to serve the root."
        advice="$advice If the others are broken: power them off, and boot a node that has the root disk with ssi.alone (see ha-recovery in the manual)"
        first_error=10 # the attempts before it fail at each start of the cluster
    fi
    until output=$(mount -t nfs4 -o "$options" "$ssi_server:/" /root 2>&1); do
        try_again "$ssi_server:/ cannot be mounted over NFS 4.2 from $address: ${output##*failed: }; $advice" "$first_error"
    done
    failures=0
    role=node
    be_patient
    mask_generators
    say "root mounted: $ssi_server:/"
}

# Many nodes that start at once read their programs from one server: systemd would give up the console and services
# after 90 s, though nothing is wrong. The same limit for its generators is fixed, and it would freeze then, as after a crash: nobody
# could restart the node from afar, and a member of root failover would keep the root without running the init node's services.
be_patient() {
    mkdir -p /run/systemd/system.conf.d
    printf '[Manager]\nDefaultDeviceTimeoutSec=10min\nDefaultTimeoutStartSec=10min\nCrashAction=reboot\n' \
        >/run/systemd/system.conf.d/openssi.conf
    # These have a limit of their own, and the boot would go on without them.
    for unit in binfmt journal-flush modules-load sysctl; do
        mkdir -p "/run/systemd/system/systemd-$unit.service.d"
        printf '[Service]\nTimeoutStartSec=10min\n' >"/run/systemd/system/systemd-$unit.service.d/openssi-timeout.conf"
    done
}

# systemd's generators read /etc, which is the init node's, and run before anything of the root could stop them.
mask_generators() {
    [ -e /root/usr/lib/openssi/every-node ] || return 0
    mkdir -p /run/systemd/system-generators
    set +f
    for generator in /root/etc/systemd/system-generators/* /root/usr/local/lib/systemd/system-generators/* \
        /root/usr/lib/systemd/system-generators/*; do
        name=${generator##*/}
        [ "$name" = '*' ] || grep -qxF "$name" /root/usr/lib/openssi/every-node ||
            ln -sf /dev/null "/run/systemd/system-generators/$name"
    done
    set -f
}

mount_local_root() {
    load_for_devices
    load_listed
    tries=0
    until device=$(findfs "$ssi_root" 2>/dev/null); do
        load_for_devices
        tries=$((tries + 1))
        [ $((tries % 300)) != 299 ] ||
            complain "no disk with ssi.root=$ssi_root: is its driver in the image? (still waiting)"
        usleep 100000
    done
    load "${ssi_rootfstype:-ext4}"
    mount -t "${ssi_rootfstype:-ext4}" -o "${ssi_rootflags:-rw}" "$device" /root ||
        give_up "$device ($ssi_root) cannot be mounted as ${ssi_rootfstype:-ext4}: is ssi.rootfstype= right?"
    role=init
    [ -n "$ssi_node" ] || ssi_node=$(cat /root/etc/openssi/initnode 2>/dev/null)
    say "root mounted: $device ($ssi_root)"
}

# Bind /cluster/self, and every directory in /cluster/etc/pernode, to the node's own directories.
give_node_its_own() {
    own=/root/cluster/node$ssi_node
    if [ -z "$ssi_node" ] || [ ! -d "$own" ]; then
        give_up "node ${ssi_node:-(no number)} is not configured: the root has no ${own#/root}: run ssi-addnode"
    fi
    require_own_number
    mkdir -p /root/cluster/self /run/ssi
    mount --bind "$own" /root/cluster/self
    # The list may have been saved on Windows while the cluster was off, so that openssi-refresh has not seen it.
    mark=$(printf '\357\273\277') return=$(printf '\r')
    while read -r directory _ || [ -n "$directory" ]; do
        directory=${directory#"$mark"}
        directory=${directory%"$return"}
        case $directory in /*) ;; *) continue ;; esac
        mkdir -p "$own$directory" "/root$directory"
        mount --bind "$own$directory" "/root$directory"
    done </root/cluster/etc/pernode
    # mkinitrd chooses the microcode by it.
    grep -m 4 -E '^(vendor_id|cpu family|model|stepping)[[:space:]]*:' /proc/cpuinfo >"$own/processor"
    # apt keeps this kernel as long as the node has booted no other.
    uname -r >"$own/kernel"
    echo "$ssi_node" >/run/ssi/nodenum
    echo "$role" >/run/ssi/role
    [ ! -e /root/usr/lib/openssi/enter-pid-range ] || sh /root/usr/lib/openssi/enter-pid-range /root "$ssi_node" ||
        complain "the kernel does not take this node's range of PIDs: other nodes will not find its processes by number"
}

# An entry on a disk may be old: the table says which machine is this node now, also while that one is off.
require_own_number() {
    [ -n "$ssi_mac" ] && [ -e /root/etc/clustertab ] || return 0
    while read -r n _ macs _ || [ -n "$n" ]; do
        [ "$n" = "$ssi_node" ] || continue
        for card in $(echo "$mac,$ssi_mac" | tr , ' '); do
            case ",$(hardware_address "$macs")," in *",$card,"*) return 0 ;; esac
        done
        give_up "node $ssi_node is the machine with $macs, not this one with $mac: if it has left the cluster, let it boot over the network or" \
            "format its boot device; if its NIC was replaced: ssi-chnode $ssi_node --mac $mac"
    done </root/etc/clustertab
}

hand_over() {
    say "node $ssi_node: handing over to ${init:-/sbin/init}"
    [ ! -e /run/ssi/failover ] || leave_to_failover
    for directory in proc sys dev run; do mount --move "/$directory" "/root/$directory"; done
    exec switch_root /root "${init:-/sbin/init}"
}

# The HA layer stays in this initramfs, and so do the kernel's threads and the programs that the kernel starts: a mount
# namespace of its own (and with it a root of its own) takes process 1 alone to the shared root, which may be dead at times. A node that
# serves the root has its disk mounted already: a second mount in there would keep the filesystem alive when another node takes it.
# /dev/shm has the engine's buffers, and users would fill it: systemd mounts another. /run/systemd/journal has the layer's own log.
leave_to_failover() {
    own=$(readlink /proc/self/ns/mnt)
    {
        while [ "$(readlink /proc/1/ns/mnt)" = "$own" ]; do sleep 1; done
        umount -l /root
    } &
    # shellcheck disable=SC2016 # for the other shell
    exec unshare -m sh -c 'umount -l /srv/root /dev/shm /run/systemd/journal 2>/dev/null
        for directory in proc sys dev run; do mount --move "/$directory" "/root/$directory"; done
        cd /root && mount --move . / && exec chroot . "$0"' "${init:-/sbin/init}"
}
