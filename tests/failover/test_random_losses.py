"""Power cuts, cut links, stopped engines, slow and frozen disks at random moments, among HA nodes of unequal memory: nothing is lost, no
lock is given twice, and two nodes never serve the root at once.

`inv fuzz failover` runs this test with more losses and a seed of its own.
"""

from __future__ import annotations

import contextlib
import random
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import append_log, lost_server
from support.ha.member_consoles import ask_layer, find_server, list_written, read_consoles, switch_all_off
from support.ha.member_copies import replay_journal, wait_for_equal_copies
from support.ha.member_disks import freeze_disk, limit_disk
from support.ha.member_watch import Watch
from support.tools import needs

from openssi.cluster.failover.enable import MIRROR_DRIVER
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core.errors import Error
from openssi.core.qemu import Machine
from openssi_build.lab import mirrored_disks, small_members, witness_host
from openssi_build.lab.machines import HOST, Lab
from openssi_build.lab.small_members import MIB, SmallMembers
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = [pytest.mark.boot, pytest.mark.timeout(0)]

HANG_S = 30
# Linux derives nfsd's block size from the memory: the power of two below 1/4096 of it. That is 256 KiB here, and 128 KiB on the other
# nodes. The first server has the larger one, with which the clients mount.
MEMORY_MIB = {1: 1280}


def cut_power(machine: Machine) -> None:
    machine.kill()


def cut_link(machine: Machine) -> None:
    machine.monitor("set_link", name="inside", up=False)


def cut_witness(machine: Machine) -> None:
    machine.monitor("set_link", name="outside", up=False)


def cut_link_and_witness(machine: Machine) -> None:
    cut_link(machine)
    cut_witness(machine)


def stop_engine(machine: Machine) -> None:
    """Stop corosync, as if the node hung: its watchdog must end it."""
    machine.send("killall -STOP corosync\n")


def slow_disk(machine: Machine) -> None:
    """Let the root's disk do two operations a second."""
    limit_disk(machine, iops=2)


def mend(members: SmallMembers, number: int) -> None:
    """Connect node ``number`` again, let its engine go on, and give it a fast disk."""
    machine = members.lab.machines[number]
    machine.send("killall -CONT corosync\n")
    machine.monitor("set_link", name="inside", up=True)
    if members.outside:
        machine.monitor("set_link", name="outside", up=True)
    if number in members.disks:
        limit_disk(machine)


def derive_block_size(machine: Machine) -> int:
    """Return the block size that Linux would give nfsd on ``machine`` (nfsd_get_default_max_blksize in fs/nfsd/nfssvc.c)."""
    (line,) = ask_layer(machine, "grep MemTotal /proc/meminfo")
    return min(MIB, 1 << (int(line.split()[1]) // 4).bit_length() - 1)


def list_losses(members: SmallMembers, number: int) -> list[Callable[[Machine], None]]:
    """Return what can befall node ``number``."""
    outside = [cut_witness, cut_link_and_witness] if members.outside else []
    return [cut_power, cut_link, stop_engine, *([slow_disk, freeze_disk] if number in members.disks else []), *outside]


@pytest.fixture(params=["shared_disk", "copies_and_witness_host"])
def members(project: Project, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[SmallMembers]:
    """Three members with a shared disk, or two with copies of the root and a witness outside; both with the default times but hang-s."""
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    base, device = package_chroot.machine_base(project.root, project.cache), f"UUID={small_members.DISK}"
    with chroot.Chroot(base) as debian, Lab(tmp_path, tmp_path, nice=-10) as lab:
        if request.param == "shared_disk":
            disk = small_members.make_root(project, debian.path, tmp_path)
            settings = FailoverSettings(device, (3,), hang_s=HANG_S)
            members = small_members.make_members(project, debian.path, settings, lab, {1: disk, 2: disk})
            yield replace(members, memory_mib=MEMORY_MIB)
            return
        content = small_members.make_root(project, debian.path, tmp_path, small_members.list_nodes("ss"))
        disks = mirrored_disks.make_mirrored_disks(debian, tmp_path, content)
        settings = FailoverSettings(device, copies=mirrored_disks.COPIES, witness_host=HOST, hang_s=HANG_S)
        witness_host.make_witness_keys(debian)
        with contextlib.closing(witness_host.Qnetd(project.root, debian, tmp_path)):
            members = small_members.make_members(project, debian.path, settings, lab, disks, [MIRROR_DRIVER])
            yield replace(members, memory_mib=MEMORY_MIB)


def test_whatever_fails_nothing_is_lost_and_one_node_serves_the_root(
    members: SmallMembers, pytestconfig: pytest.Config
) -> None:
    times, seed = (pytestconfig.getoption(name) for name in ("--losses", "--seed"))
    lab, watch, count = members.lab, Watch(members), len(members.numbers)
    mirrored = members.disks[1] != members.disks[2]
    watch.wait_for_writers(count)
    assert derive_block_size(lab.machines[1]) > derive_block_size(lab.machines[2])
    for number in range(seed, seed + times):
        chance = random.Random(number)
        for machine in set(lab.machines.values()) - set(watch.locks):
            append_log.start_appending(machine)
        watch.hold_locks()
        server = find_server(lab)
        victim = chance.choice([server, server, *members.numbers])
        loss = chance.choice(list_losses(members, victim))
        time.sleep(chance.uniform(0, 5))
        print(f"seed {number}: {loss.__name__} of node {victim}, node {server} serves the root", flush=True)
        loss(lab.machines[victim])
        # Long enough for a takeover, or not.
        watch.pass_time(chance.uniform(1, 60) + (HANG_S if loss is freeze_disk else 0))
        with contextlib.suppress(Error):  # it has ended
            mend(members, victim)
        watch.wait_for_writers(count)
    if mirrored:
        watch.wait_for_all()
        wait_for_equal_copies(lab)
    on_both = list_written(lab)
    last = find_server(lab)
    written = switch_all_off(lab)
    filesystem = f"{members.disks[last]}?offset={MIB if mirrored else 0}"
    lost_server.check_root(filesystem, written)
    if mirrored:
        lost_server.check_root(replay_journal(members.disks[3 - last]), set(on_both))
    entries = append_log.check_log(filesystem, read_consoles(lab))
    assert entries
    print(f"{times} losses, {watch.resets} resets, {len(written)} files written, appended: {dict(entries)}", flush=True)
    print(
        "no write was lost, no lock was given twice, and no two nodes served the root at once", flush=True
    )  # the first one fails this test
