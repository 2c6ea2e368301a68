"""A member sees the root's disk and an old copy of it, with the same UUID; and it has a loop device on the root."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import lost_server
from support.ha.member_consoles import switch_all_off, type_in_layer, wait_for_more
from support.ha.member_watch import Watch
from support.tools import needs
from support.waiting import PATIENCE_S

from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import SERVES
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = pytest.mark.boot

REFUSED = "cannot serve the root: both /dev/vda and /dev/vdb have UUID="


def test_the_copy_is_never_served_and_the_loop_device_holds_no_takeover_up(project: Project, tmp_path: Path) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,), token_ms=5000, watchdog_s=15)
    base = package_chroot.machine_base(project.root, project.cache)
    with chroot.Chroot(base) as debian, Lab(tmp_path, tmp_path, nice=-10) as lab:
        disk = small_members.make_root(project, debian.path, tmp_path)
        copy = Path(shutil.copy(disk, tmp_path / "copy.img"))
        members = small_members.make_members(project, debian.path, settings, lab, {1: copy, 2: disk}, ["loop"])
        watch = Watch(replace(members, further={1: disk}))
        watch.wait_for_all()
        first = lab.machines[1]
        type_in_layer(first, "crm_resource --resource root --move --node node1")
        watch.until(lambda: REFUSED in first.text or SERVES in first.text, "a start on node 1")
        assert SERVES not in first.text

        watch.wait_for_all()
        type_in_layer(first, "dd if=/dev/zero of=/dev/vda bs=4096 count=1 conv=fsync")
        type_in_layer(first, "crm_resource --resource root --clear")
        type_in_layer(first, "crm_resource --cleanup")
        first.send("start /in-layer modprobe loop; truncate -s 8M /image && losetup -f /image && echo '<5>ATTACHED'\n")
        first.wait(r"\] ATTACHED", PATIENCE_S)
        lab.machines[2].kill()
        wait_for_more(first, SERVES, 0)
        wait_for_more(first, "WRITTEN ", first.text.count("WRITTEN "))
        written = switch_all_off(lab)
    lost_server.check_root(disk, written)
