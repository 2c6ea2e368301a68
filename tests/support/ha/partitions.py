"""Small members, of which some are cut from each other."""

from __future__ import annotations

import itertools
import re
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi_build.lab import disk_array, small_members
from openssi_build.lab.machines import Lab
from openssi_build.project import Project
from openssi_build.upstream import chroot
from support.cluster import package_chroot
from support.ha import lost_server
from support.ha.faulty_switch import FaultySwitch, run_switch
from support.ha.management_board import PASSWORD, USER, started_board
from support.ha.member_consoles import find_server, is_alive, switch_all_off
from support.ha.member_watch import Watch, switch_off
from support.tools import needs

ROLES = ("server", "successor", "witness")
PAIRS = list(itertools.combinations(ROLES, 2))
TRIED = re.compile("the HA stack runs|this node boots when it does")
MEETING_S = 20  # for an engine that has started to meet those that it reaches


def start_boards(debian: chroot.Chroot, lab: Lab, stack: ExitStack) -> str:
    """Give each machine a management board, which no partition touches, and return their list."""
    lines = []
    for node in small_members.NODES:
        board = stack.enter_context(started_board(debian, f"node{node.number}"))
        board.switch_off = partial(switch_off, lab, node.number)
        lines.append(f"{node.number} ipmi 10.0.2.2:{board.port} {USER} {PASSWORD}\n")
    return "".join(lines)


@contextmanager
def run_members(
    project: Project, directory: Path, roles: str, fence: str = "watchdog", *, patient: bool = False
) -> Iterator[tuple[Watch, FaultySwitch]]:
    """Yield members that all write, with the ``roles`` of list_nodes(). The root is checked at the end.

    If ``patient``, the engine's times are long: a fourth emulated machine that boots can starve the others.
    """
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    nodes = small_members.list_nodes(roles)
    witnesses = tuple(node.number for node in nodes if not node.initnode)
    settings = FailoverSettings(f"UUID={small_members.DISK}", witnesses, reserve_disk=fence == "disk")
    if patient:
        settings = replace(settings, token_ms=5000, watchdog_s=15)
    with ExitStack() as stack:
        debian = stack.enter_context(chroot.Chroot(package_chroot.machine_base(project.root, project.cache)))
        switch = stack.enter_context(run_switch())
        lab = stack.enter_context(Lab(directory, directory, nice=-10))
        boards = start_boards(debian, lab, stack) if fence == "board" else ""
        disk = small_members.make_root(project, debian.path, directory, nodes, pause_s=3 if len(nodes) > 3 else 1)
        disks = {node.number: disk for node in nodes if node.initnode}
        drivers = disk_array.prepare_login(directory / "root") if settings.reserve_disk else ()
        members = small_members.make_members(project, debian.path, settings, lab, disks, drivers, boards)
        members = replace(members, netdev=switch.netdev)
        if settings.reserve_disk:
            members = stack.enter_context(disk_array.run_disk_array(members))
        watch = Watch(members)
        watch.wait_for_all()
        yield watch, switch
        switch.cuts = ()
        assert all(map(is_alive, lab.machines.values())), "reset before the cluster went down"
        written = switch_all_off(lab)
    lost_server.check_root(disk, written)


def play_partition(watch: Watch, switch: FaultySwitch, pairs: list[tuple[str, str]]) -> None:
    """Cut ``pairs`` of roles from each other until a member was reset and has tried to join again."""
    lab, before = watch.members.lab, watch.resets
    server = find_server(lab)
    numbers = dict(zip(ROLES, (server, 3 - server, 3), strict=True))
    watch.hold_locks()
    begin = time.monotonic()
    switch.cuts = [{numbers[role] for role in pair} for pair in pairs]
    watch.until(lambda: watch.resets > before, f"a reset after {switch.cuts}")
    print(f"{pairs}: the first reset after {time.monotonic() - begin:.1f} s", flush=True)
    watch.wait_for_writers(2)
    watch.until(lambda: all(TRIED.search(machine.text) for machine in lab.machines.values()), "all engines")
    watch.pass_time(MEETING_S)
    watch.wait_for_writers(2)
    print(f"{pairs}: {watch.resets - before} resets, server {server}, then {find_server(lab)}", flush=True)
    switch.cuts = ()
    watch.wait_for_all()
