#!/bin/sh
# init_node.sh ROOT: run systemd as the init node in this network namespace and in mount and process namespaces of its own. ROOT is a
# directory in memory that becomes its root, since the kernel exports no overlay.
set -eu
mount --make-rprivate /
cp -a /bin /sbin /lib /lib64 "$1"
cd "$1"
mkdir -p cluster/etc dev etc home old proc run sys tmp usr var/lib/nfs
mount --bind /usr usr
mount --bind /etc etc
mount --rbind /dev dev
mount -t proc proc proc
mount -t sysfs sys sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs tmpfs run
mkdir run/ssi
echo 1 >run/ssi/nodenum
cp /nodes/shared/cluster/etc/cluster.toml cluster/etc/
cp /cvip/usr/lib/systemd/system/openssi-nfs.service etc/systemd/system/
cp -r /openssi-nfs.service.d etc/systemd/system/
# On a busy host a start or a reload takes longer than systemd's 90 s; the test has a limit of its own.
printf '[Unit]\nDefaultDependencies=no\n[Service]\nTimeoutStartSec=infinity\nStandardOutput=append:/nfs.log\nStandardError=inherit\n' \
    >etc/systemd/system/openssi-nfs.service.d/test.conf
echo '[Unit]' >etc/systemd/system/default.target
cp /stop-outside .
# In place of the HA layer: a process that has the root's disk mounted.
cat >layer.sh <<'END'
mkdir -p /srv/root /run/ssi/root
exec unshare --mount sh -c 'mount --rbind / /srv/root; echo $$ >/run/ssi/layer.pid; : >/run/ssi/failover; : >/run/ssi/root/served-here
    exec sleep infinity'
END
pivot_root . old
umount -l /old
exec env -i container=test PATH=/usr/sbin:/usr/bin SYSTEMD_GENERATOR_PATH=/var/empty SYSTEMD_UNIT_PATH=/etc/systemd/system \
    /usr/lib/systemd/systemd --log-target=null --show-status=no </dev/null >/systemd.log 2>&1
