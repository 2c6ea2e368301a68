"""Power cuts, cut links, stopped engines and slow disks at random moments: nothing is lost, no lock is given twice, and two nodes never serve the root at once.

`inv fuzz failover` runs this test with more losses and a seed of its own.
"""

from __future__ import annotations

import contextlib
import random
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from support import lost_server, package_chroot
from support.member_consoles import find_server, switch_all_off
from support.member_watch import Watch
from support.tools import needs

from openssi.cluster.failover_settings import FailoverSettings
from openssi.core.errors import Error
from openssi.core.qemu import Machine
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = [pytest.mark.boot, pytest.mark.timeout(0)]


def cut_power(machine: Machine) -> None:
    machine.kill()


def cut_link(machine: Machine) -> None:
    machine.monitor("set_link", name="inside", up=False)


def stop_engine(machine: Machine) -> None:
    """Stop corosync, as if the node hung: its watchdog must end it."""
    machine.send("killall -STOP corosync\n")


def slow_disk(machine: Machine) -> None:
    """Let the root's disk do two operations a second."""
    limits = dict.fromkeys(("bps", "bps_rd", "bps_wr", "iops_rd", "iops_wr"), 0)
    machine.monitor("block_set_io_throttle", device="disk", iops=2, **limits)


def mend(machine: Machine) -> None:
    """Connect ``machine`` again, let its engine go on, and give it a fast disk."""
    machine.send("killall -CONT corosync\n")
    machine.monitor("set_link", name="inside", up=True)
    if machine.name != "node3":
        limits = dict.fromkeys(("bps", "bps_rd", "bps_wr", "iops", "iops_rd", "iops_wr"), 0)
        machine.monitor("block_set_io_throttle", device="disk", **limits)


LOSSES: tuple[Callable[[Machine], None], ...] = (cut_power, cut_link, stop_engine, slow_disk)


def test_whatever_fails_nothing_is_lost_and_one_node_serves_the_root(
    project: Project, root: Path, cache: Path, tmp_path: Path, pytestconfig: pytest.Config
) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,))
    times, seed = (pytestconfig.getoption(name) for name in ("--losses", "--seed"))
    with chroot.Chroot(package_chroot.machine_base(root, cache)) as session, Lab(tmp_path, tmp_path, nice=-10) as lab:
        disk = small_members.make_root(project, session.path, tmp_path)
        members = small_members.make_members(project, session.path, settings, lab, {1: disk, 2: disk})
        watch = Watch(members)
        watch.wait_for_writers()
        for number in range(seed, seed + times):
            chance = random.Random(number)
            watch.hold_locks()
            server = find_server(lab)
            victim = chance.choice([server, server, server, 3 - server, 3])
            loss = chance.choice(LOSSES[: 4 if victim != 3 else 3])
            time.sleep(chance.uniform(0, 5))
            print(f"seed {number}: {loss.__name__} of node {victim}, node {server} serves the root", flush=True)
            machine = lab.machines[victim]
            loss(machine)
            # Long enough for a takeover, or not.
            watch.pass_time(chance.uniform(1, 60))
            with contextlib.suppress(Error):  # it has ended
                mend(lab.machines[victim])
            watch.wait_for_writers()
        written = switch_all_off(lab)
        print(f"{times} losses, {len(written)} files written", flush=True)
    lost_server.check_root(disk, written)
