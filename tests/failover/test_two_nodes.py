"""Root failover with two nodes and no witness: neither takes the root before a board, or the administrator, has switched the other one off."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import lost_server
from support.ha.member_consoles import (
    expect_no_reset,
    find_server,
    switch_all_off,
    type_in_layer,
    wait_for_engine,
    wait_for_more,
    wait_for_writers,
    wait_in_layer,
)
from support.tools import needs
from support.waiting import PATIENCE_S, eventually

from openssi.cluster.failover import enable
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core.qemu import Machine
from openssi_build.lab import disk_array, mirrored_disks, small_members
from openssi_build.lab.machines import Lab, machine_mac
from openssi_build.lab.power_switch import PowerSwitch
from openssi_build.lab.small_members import DISK, MIB, NODES, SERVES, SmallMembers
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.boot

ASKS = "may still write to the root"
EQUAL = "both DRBD replicas are UpToDate"
TAKEOVER = "ssi-failover takeover --i-have-switched-it-off {}\r"


@pytest.fixture(scope="module")
def debian(project: Project) -> Iterator[Chroot]:
    """Debian with the engine's programs."""
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    with Chroot(package_chroot.machine_base(project.root, project.cache)) as session:
        yield session


def join(members: SmallMembers, *numbers: int) -> int:
    """Switch the machines ``numbers`` on, wait until both nodes work, and return the number of the one that serves the root."""
    for number in numbers:
        members.start(number)
    wait_for_writers(members.lab)
    wait_for_engine(members.lab.machines[1], "node1 node2")
    return find_server(members.lab)


def part(server: Machine, other: Machine) -> None:
    """Cut the interconnect, and wait until each node has asked for the administrator."""
    counts = {machine: machine.text.count(ASKS) for machine in (server, other)}
    server.monitor("set_link", name="inside", up=False)
    for machine, count in counts.items():
        wait_for_more(machine, ASKS, count)


def mend(server: Machine, other: Machine) -> None:
    """Plug the cable in again, and wait until each node has withdrawn its question: until then it takes what is typed."""
    server.monitor("set_link", name="inside", up=True)
    for machine in (server, other):
        eventually(partial(_has_no_question, machine), f"the end of the question of {machine.name}", every=2)


def _has_no_question(machine: Machine) -> bool:
    machine.send("start /in-layer sh -c '! test -e /var/run/unfenced.?' && echo '<5>NO QUESTION'\n")
    return "] NO QUESTION" in machine.text


def test_boards_decide_for_the_server_and_take_the_root_from_one_that_hangs(
    project: Project, debian: Chroot, tmp_path: Path
) -> None:
    settings = FailoverSettings(f"UUID={DISK}", token_ms=10000, watchdog_s=10)
    with Lab(tmp_path, tmp_path, nice=-10) as lab, PowerSwitch(lab.machines) as switch:
        disk = small_members.make_root(project, debian.path, tmp_path, NODES[:2])
        boards = switch.install(tmp_path / "root", (1, 2))
        members = small_members.make_members(project, debian.path, settings, lab, {1: disk, 2: disk}, boards=boards)
        first = join(members, 1, 2)
        server, other = lab.machines[first], lab.machines[3 - first]

        other.monitor("set_link", name="inside", up=False)
        eventually(lambda: not (server.running and other.running), "a fence")
        assert server.running and SERVES not in other.text
        wait_for_engine(server, f"node{first}")
        assert join(members, 3 - first) == first

        server.monitor("stop")
        lab.machines[3 - first].wait(SERVES, PATIENCE_S)
        assert not server.running
        lab.machines[3 - first].wait("WRITTEN ", PATIENCE_S)
        lost_server.check_root(disk, switch_all_off(lab))


def test_a_server_whose_pacemakerd_has_crashed_still_gives_the_root_away_in_order(
    project: Project, debian: Chroot, tmp_path: Path
) -> None:
    settings = FailoverSettings(f"UUID={DISK}", token_ms=10000)
    with Lab(tmp_path, tmp_path, nice=-10) as lab:
        disk = small_members.make_root(project, debian.path, tmp_path, NODES[:2])
        first = join(small_members.make_members(project, debian.path, settings, lab, {1: disk, 2: disk}), 1, 2)
        server, other = lab.machines[first], lab.machines[3 - first]
        type_in_layer(server, "killall -KILL pacemakerd")
        wait_in_layer(server, "crmadmin --pacemakerd --quiet 2>&1 | grep -qx running")
        assert SERVES not in other.text
        type_in_layer(server, "/lib/failover/stop")
        other.wait(SERVES, PATIENCE_S)
        wait_for_writers(lab)
        assert ASKS not in other.text and server.text.count("pacemakerd has crashed") == 1


def test_a_reserved_disk_keeps_out_a_server_that_was_paused_and_a_kernel_that_stops_restarts(
    project: Project, debian: Chroot, tmp_path: Path
) -> None:
    settings = FailoverSettings(f"UUID={DISK}", token_ms=10000, reserve_disk=True)
    with Lab(tmp_path, tmp_path, nice=-10) as lab:
        disk = small_members.make_root(project, debian.path, tmp_path, NODES[:2])
        drivers = disk_array.prepare_login(tmp_path / "root")
        members = small_members.make_members(project, debian.path, settings, lab, {1: disk}, drivers)
        with disk_array.run_disk_array(members) as members:
            first = join(members, 1, 2)
            server, other = lab.machines[first], lab.machines[3 - first]
            type_in_layer(other, f"grep -x {machine_mac(3 - first)} /run/ssi/disk-cards")
            server.monitor("stop")
            other.wait(SERVES, PATIENCE_S)
            other.wait("WRITTEN ", PATIENCE_S)
            server.monitor("cont")
            server.wait_end(PATIENCE_S)
            assert join(members, first) == 3 - first

            other.send("start echo c >/proc/sysrq-trigger\n")
            other.wait_end(PATIENCE_S)
            lab.machines[first].wait(SERVES, PATIENCE_S)
            lab.machines[first].wait("WRITTEN ", PATIENCE_S)
            lost_server.check_root(disk, switch_all_off(lab))


def test_without_boards_neither_copy_is_written_to_until_the_administrator_has_switched_one_node_off(
    project: Project, debian: Chroot, tmp_path: Path
) -> None:
    settings = FailoverSettings(f"UUID={DISK}", token_ms=10000, copies=mirrored_disks.COPIES)
    with Lab(tmp_path, tmp_path, nice=-10) as lab:
        content = small_members.make_root(project, debian.path, tmp_path, NODES[:2])
        disks = mirrored_disks.make_mirrored_disks(debian, tmp_path, content)
        members = small_members.make_members(project, debian.path, settings, lab, disks, [enable.MIRROR_DRIVER])
        first = join(members, 1, 2)
        server, other = lab.machines[first], lab.machines[3 - first]
        wait_for_more(server, EQUAL, 0)

        # A cable that is mended needs nobody.
        part(server, other)
        mend(server, other)
        wait_for_more(server, EQUAL, 1)
        assert join(members) == first

        lost_server.fill_run_directory(other)
        part(server, other)
        written = server.text.count("WRITTEN ")
        other.send(TAKEOVER.format(3 - first))  # the wrong node
        # An echo of the question, of which another reader of the console has taken the start
        other.send(re.findall(r"type here: '?(.*)", other.text)[-1].strip() + "\r")
        expect_no_reset(lab, 20)
        assert SERVES not in other.text and server.text.count("WRITTEN ") == written
        server.kill()
        other.send(TAKEOVER.format(first))
        other.wait(SERVES, PATIENCE_S)
        other.wait("WRITTEN ", PATIENCE_S)
        other.send("\n")  # its shell may have a part of a line
        lost_server.empty_run_directory(other)
        switch_all_off(lab)

        members.start(3 - first, "ssi.alone").wait("WRITTEN ", PATIENCE_S)
        lost_server.check_root(f"{disks[3 - first]}?offset={MIB}", switch_all_off(lab))
