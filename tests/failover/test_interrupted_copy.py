"""DRBD goes on with a copy after its connection was lost: two small machines without the engine."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.machines.tour import empty
from support.tools import needs
from support.waiting import PATIENCE_S

from openssi.cluster.failover import enable
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = pytest.mark.boot

DISK_MIB = 400
# What node 1 sends gets lost. Node 2 comes back at another address: so nothing ends the old connection, which has pages of DRBD's to send.
_PLAY = r"""
export PATH=/usr/lib/drbd:/usr/sbin:/usr/bin:/bin
wait_for() { until grep -Eq "$1" /proc/drbd; do grep MemAvailable /proc/meminfo; sleep 1; done; }
printf '1 10.10.0.1 /dev/vda internal\n2 10.10.0.2 /dev/vda internal\n' >/etc/failover.mirror
mkdir -p /run/ssi /var/lock
until [ -b /dev/vda ]; do sleep 1; done
drbdmeta --force 0 v08 /dev/vda internal create-md
[ "$ssi_node" = 2 ] || drbdmeta --force 0 v08 /dev/vda internal set-gi 1234567890ABCDE0:0:0:0:1:1
/lib/failover/mirror up "$ssi_node"
wait_for 'n[sr]:[0-9]{5}'
[ "$ssi_node" = 2 ] || /usr/bin/ip neighbour replace 10.10.0.2 lladdr 02:00:00:00:00:00 dev eth0
wait_for 'cs:(WFConnection|StandAlone)'
[ "$ssi_node" = 1 ] || ip address add 10.10.0.4/24 dev eth0
drbdsetup-84 disconnect "10.10.0.$ssi_node:7788" "10.10.0.$((3 - ssi_node)):7788"
wait_for cs:StandAlone
sed -i s/10.10.0.2/10.10.0.4/ /etc/failover.mirror
/lib/failover/mirror reconnect "$ssi_node"
wait_for UpToDate/UpToDate
say COPIED
while sleep 1000; do :; done
"""


def test_the_node_with_the_complete_copy_keeps_its_memory(project: Project, tmp_path: Path) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,))
    base = package_chroot.machine_base(project.root, project.cache)
    with chroot.Chroot(base) as debian, Lab(tmp_path, tmp_path, nice=-10) as lab:
        small_members.make_root(project, debian.path, tmp_path)
        disks = {number: empty(tmp_path / f"disk{number}.img", DISK_MIB * small_members.MIB) for number in (1, 2)}
        members = small_members.make_members(project, debian.path, settings, lab, disks, [enable.MIRROR_DRIVER])
        members = members.with_hook("failover", _PLAY)
        source, _ = (members.start(number) for number in disks)
        source.wait("COPIED", PATIENCE_S)
    available_mib = [int(kib) // 1024 for kib in re.findall(r"MemAvailable: +(\d+) kB", source.text)]
    assert max(available_mib) - min(available_mib) < DISK_MIB / 8
