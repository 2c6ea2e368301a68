"""A server whose disk or NFS threads hang is replaced. One that is busy is not, nor one that no other node can replace."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import lost_server
from support.ha.member_consoles import (
    ask_layer,
    expect_no_reset,
    find_server,
    switch_all_off,
    type_in_layer,
    wait_for_writers,
)
from support.ha.member_copies import wait_for_equal_copies
from support.ha.member_disks import freeze_disk, limit_disk
from support.ha.member_watch import Watch
from support.tools import needs
from support.waiting import PATIENCE_S

from openssi.cluster.failover.enable import MIRROR_DRIVER
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi_build.lab import mirrored_disks, small_members
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import MIB, SERVES
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.boot

HANG_S = 30
DEVICE = f"UUID={small_members.DISK}"
TIMES = {"token_ms": 5000, "watchdog_s": 10, "hang_s": HANG_S}
WAITING = "does not answer, and no other node can take the root"
# At 512 KiB/s every other request waits behind this one for longer than HANG_S.
LONG_READ = "start /in-layer dd if=/dev/vda of=/dev/null bs=30M count=1 iflag=direct; echo '<5>READ' $?\n"


def expect_takeover(lab: Lab, number: int, subject: str) -> None:
    """Wait until node ``number`` has found that ``subject`` hangs and is fenced, and the others write again."""
    server = lab.machines.pop(number)
    server.wait(f"{subject} has not answered for {HANG_S} s", PATIENCE_S)
    server.wait_end(PATIENCE_S)
    assert server.text.count(SERVES) == 1, "restarted in place"
    lab.machines[3 - number].wait(SERVES, PATIENCE_S)
    wait_for_writers(lab)


def test_with_shared_storage(project: Project, tmp_path: Path) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    base = package_chroot.machine_base(project.root, project.cache)
    with Chroot(base) as debian, Lab(tmp_path, tmp_path, nice=-10) as lab:
        disk = small_members.make_root(project, debian.path, tmp_path, pause_s=3)
        settings = FailoverSettings(DEVICE, (3,), **TIMES)
        watch = Watch(small_members.make_members(project, debian.path, settings, lab, {1: disk, 2: disk}))
        watch.wait_for_all()
        number = find_server(lab)
        server, other = lab.machines[number], lab.machines[3 - number]
        assert ask_layer(server, "cat /proc/fs/nfsd/threads") == ["16"]

        limit_disk(server, bps=MIB // 2)
        server.send(LONG_READ)
        server.wait(r"\] READ 0", PATIENCE_S, fail="has not answered")

        # The array hangs for all, and comes back for the other node alone.
        freeze_disk(other)
        type_in_layer(other, "dd if=/dev/vda of=/dev/null bs=4096 count=1 iflag=direct")  # its last request
        freeze_disk(server)
        server.wait(f"the disk /dev/vda {WAITING}", PATIENCE_S)
        expect_no_reset(lab, HANG_S + 10)
        limit_disk(other)
        expect_takeover(lab, number, "the disk /dev/vda")

        # The disk answers, and each thread waits in the filesystem.
        watch.wait_for_all()
        writers = "for i in $(seq 40); do touch /stuck/$i/file & done"
        directories = "mkdir -p $(seq 40 | sed s,^,/stuck/,)"  # a client sends one request at a time for each
        other.send(f"start {directories} && /in-layer fsfreeze --freeze /srv/root && {writers}\n")
        expect_takeover(lab, 3 - number, "the NFS server")
        written = switch_all_off(lab)
    lost_server.check_root(disk, written)


def test_with_drbd(project: Project, tmp_path: Path) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    base = package_chroot.machine_base(project.root, project.cache)
    with Chroot(base) as debian, Lab(tmp_path, tmp_path, nice=-10) as lab:
        content = small_members.make_root(project, debian.path, tmp_path, pause_s=3)
        disks = mirrored_disks.make_mirrored_disks(debian, tmp_path, content)
        settings = FailoverSettings(DEVICE, (3,), copies=mirrored_disks.COPIES, **TIMES)
        Watch(small_members.make_members(project, debian.path, settings, lab, disks, [MIRROR_DRIVER])).wait_for_all()
        wait_for_equal_copies(lab)
        number = find_server(lab)
        server, other = lab.machines[number], lab.machines[3 - number]

        # The Primary waits for the other disk, until DRBD gives that up.
        freeze_disk(other)
        server.wait("is Outdated from now on", PATIENCE_S, fail="has not answered")
        limit_disk(other)
        server.wait("both DRBD replicas are UpToDate", PATIENCE_S, fail="has not answered")

        freeze_disk(server)
        expect_takeover(lab, number, "the disk /dev/drbd0")
        written = switch_all_off(lab)
    lost_server.check_root(f"{disks[3 - number]}?offset={MIB}", written)
