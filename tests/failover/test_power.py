"""Root failover with management boards: the node that serves the root hangs, and is switched off before another one takes over."""

from __future__ import annotations

from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import lost_server
from support.ha.management_board import PASSWORD, USER, started_board, started_redfish_board
from support.tools import needs
from support.waiting import eventually

from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core.qemu import Machine
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = pytest.mark.boot

BOARDS = {"ipmi": (started_board, "10.0.2.2:{}"), "redfish": (started_redfish_board, "10.0.2.2:{}")}


@pytest.mark.parametrize("kind", BOARDS)
def test_a_node_that_hangs_is_switched_off_and_another_one_takes_the_root_over(
    project: Project, root: Path, cache: Path, tmp_path: Path, kind: str
) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    # Its watchdog, which hangs with it, would let the others wait for two minutes.
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,), token_ms=10000, watchdog_s=60)
    start, address = BOARDS[kind]
    with ExitStack() as stack:
        debian = stack.enter_context(chroot.Chroot(package_chroot.machine_base(root, cache)))
        boards = {name: stack.enter_context(start(debian, name)) for name in ("node1", "node2")}
        lab = stack.enter_context(Lab(tmp_path, tmp_path, nice=-10))
        disk = small_members.make_root(project, debian.path, tmp_path)
        lines = "".join(
            f"{name[-1]} {kind} {address.format(board.port)} {USER} {PASSWORD}\n" for name, board in boards.items()
        )
        members = small_members.make_members(project, debian.path, settings, lab, {1: disk, 2: disk}, boards=lines)

        def hang(machine: Machine) -> None:
            boards[machine.name].switch_off = machine.kill
            machine.monitor("stop")
            assert eventually(partial(lambda: boards[machine.name].orders), "an order")[0] == "off"

        _, written = lost_server.lose_the_server(members, hang)
        eventually(
            lambda: any("on" in board.orders for board in boards.values()), "the power-on, which outlives the agent"
        )
    lost_server.check_root(disk, written)
