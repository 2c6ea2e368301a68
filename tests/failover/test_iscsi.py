"""The root on a reserved iSCSI disk whose sessions break: the members log in again, keep their keys, and none is reset."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import lost_server
from support.ha.member_consoles import find_server, switch_all_off, type_in_layer, wait_for_more, wait_for_writers
from support.ha.member_watch import Watch
from support.tools import needs

from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi_build.lab import disk_array, small_members
from openssi_build.lab.machines import Lab
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = pytest.mark.boot

SETTINGS = FailoverSettings(f"UUID={small_members.DISK}", (3,), token_ms=10000, watchdog_s=30, reserve_disk=True)


def test_members_log_in_again_when_the_array_is_back(project: Project, tmp_path: Path) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    with ExitStack() as stack:
        debian = stack.enter_context(chroot.Chroot(package_chroot.machine_base(project.root, project.cache)))
        lab = stack.enter_context(Lab(tmp_path, tmp_path, nice=-10))
        disk = small_members.make_root(project, debian.path, tmp_path)
        drivers = disk_array.prepare_login(tmp_path / "root")
        members = small_members.make_members(project, debian.path, SETTINGS, lab, {1: disk, 2: disk}, drivers)
        watch = Watch(stack.enter_context(disk_array.run_disk_array(members)))
        watch.wait_for_all()
        resets, successor = watch.resets, 3 - find_server(lab)
        route = f"unreachable {disk_array.ADDRESS}"
        cut = f"ip route add {route} && ss -Kt dst {disk_array.ADDRESS} && sleep 15 && ip route del {route}"
        for number in (successor, 3 - successor):
            lab.machines[number].send(f"""start /in-layer sh -c "{cut}" && echo '<5>MENDED'\n""")
            wait_for_more(lab.machines[number], "] MENDED", 0)
            type_in_layer(lab.machines[number], "dd if=/dev/sda of=/dev/null count=1 iflag=direct")
        wait_for_writers(lab)
        type_in_layer(lab.machines[3], f"crm_resource --resource root --move --node node{successor}")
        wait_for_more(lab.machines[successor], small_members.SERVES, 0)
        watch.wait_for_all()
        assert watch.resets == resets
        written = switch_all_off(lab)
    lost_server.check_root(disk, written)
