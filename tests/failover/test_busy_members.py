"""A takeover in a cluster that has more work than processors."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha.member_consoles import ask_layer, find_server, type_in_layer, wait_for_more, wait_in_layer
from support.ha.member_watch import Watch
from support.tools import needs

from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.lab.power_switch import PROGRAM, PowerSwitch
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.boot

THROTTLE_S = 30  # pacemaker looks at the load average so often


def test_the_root_does_not_wait_for_the_board_of_a_node_that_is_not_lost(project: Project, tmp_path: Path) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,), token_ms=10000, watchdog_s=30)
    base = package_chroot.machine_base(project.root, project.cache)
    with Chroot(base) as debian, Lab(tmp_path, tmp_path, nice=-10) as lab, PowerSwitch(lab.machines) as switch:
        disk = small_members.make_root(project, debian.path, tmp_path, pause_s=3)
        boards = switch.install(tmp_path / "root", (1, 2, 3))
        members = small_members.make_members(project, debian.path, settings, lab, {1: disk, 2: disk}, boards=boards)
        Watch(members).wait_for_all()
        number = find_server(lab)
        other = lab.machines[3 - number]
        other.send("start for job in 1 2 3 4 5 6; do yes >/dev/null & done\n")

        # The successor takes the watch of node 3's board over, too, and never gets an answer.
        ask_layer(other, f"crm_resource --resource power-3 --move --node node{number}")  # it may be there
        type_in_layer(other, "crm_attribute --type op_defaults --name timeout --update 1h")
        type_in_layer(other, "crm_resource --wait")
        ask_layer(other, f"sed -i '1a [ $2 != 3 ] || {{ touch /tmp/asked; sleep 1h; }}' /{PROGRAM}")
        wait_in_layer(other, f"grep -qv '^[01][.]' /proc/loadavg && sleep {THROTTLE_S + 5}")
        lab.machines[number].kill()
        wait_for_more(other, small_members.SERVES, 0)
        wait_in_layer(other, "[ -e /tmp/asked ]")
