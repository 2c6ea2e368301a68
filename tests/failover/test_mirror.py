"""Root failover without a shared disk: DRBD keeps a copy of the root on a disk of two nodes; one of them loses its power."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import lost_server
from support.ha.faulty_switch import run_switch
from support.ha.member_consoles import (
    ask_layer,
    find_server,
    list_written,
    switch_all_off,
    type_in_layer,
    wait_for_engine,
    wait_for_more,
    wait_for_writers,
    wait_in_layer,
)
from support.ha.member_copies import replay_journal, wait_for_equal_copies
from support.ha.member_watch import Watch
from support.ha.partitions import play_partition
from support.tools import needs
from support.waiting import PATIENCE_S

from openssi.cluster.failover import enable
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core import run
from openssi.core.qemu import Machine
from openssi_build.lab import mirrored_disks, small_members
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import MIB, SIZE_MIB, SmallMembers
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = pytest.mark.boot

EQUAL = "both DRBD replicas are UpToDate"
OLD = "may be Outdated: waiting for its peer"


def cut_off(machine: Machine) -> None:
    """Take the interconnect from ``machine``: it must reset itself, and never take its own copy for the newer one."""
    machine.monitor("set_link", name="inside", up=False)
    machine.wait_end(PATIENCE_S)
    assert "is Outdated from now on" not in machine.text


def cut_power(lab: Lab) -> None:
    """Take the power from all machines."""
    while lab.machines:
        lab.machines.popitem()[1].kill()


def break_disk(machine: Machine) -> None:
    """Let the disk of ``machine`` answer each request with an error, until it is switched on again."""
    machine.monitor("human-monitor-command", **{"command-line": "drive_del disk"})


def discard_first_copy(lab: Lab) -> None:
    """Do what ssi-failover discard 1 does, and wait until the copy is filled."""
    wait_in_layer(lab.machines[1], "/lib/failover/mirror check-discard 1 >/dev/null")
    assert ask_layer(lab.machines[1], "/lib/failover/mirror discard 1; echo $?")[-1] == "0"
    type_in_layer(lab.machines[2], "/lib/failover/mirror reconnect 2")
    type_in_layer(lab.machines[1], "/lib/failover/mirror await-filling")
    wait_for_equal_copies(lab)


@contextmanager
def open_members(
    project: Project, directory: Path, *, further: bool = False, damage: bytes = b""
) -> Iterator[SmallMembers]:
    """Yield machines with copies of the root, after the commands ``damage`` of debugfs(8), and of a ``further`` filesystem."""
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    copies = (*mirrored_disks.COPIES, *(mirrored_disks.FURTHER_COPIES if further else ()))
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,), token_ms=10000, watchdog_s=30, copies=copies)
    base = package_chroot.machine_base(project.root, project.cache)
    image = directory / "further.img" if further else None
    with chroot.Chroot(base) as session, Lab(directory, directory, nice=-10) as lab:
        device = settings.volumes.get(small_members.FURTHER, "")
        content = small_members.make_root(
            project, session.path, directory, further=image, pause_s=3 if damage else 1, further_device=device
        )
        run.run(["debugfs", "-w", "-f", "-", content], input=damage)
        disks = mirrored_disks.make_mirrored_disks(session, directory, content)
        members = small_members.make_members(project, session.path, settings, lab, disks, [enable.MIRROR_DRIVER])
        if image:
            more = mirrored_disks.make_mirrored_disks(session, directory, image, mirrored_disks.FURTHER_COPIES)
            members = replace(members, further=more)
        yield members


def test_a_further_filesystem_with_copies_moves_with_the_root(project: Project, tmp_path: Path) -> None:
    with open_members(project, tmp_path, further=True) as members:
        last, written = lost_server.lose_the_server(members, before_end=EQUAL)
    lost_server.check_root(f"{members.further[last]}?offset={MIB}", written, "/")
    lost_server.check_root(replay_journal(members.further[3 - last]), written, "/")


@pytest.mark.parametrize("lose", [Machine.kill, cut_off])
def test_the_node_with_the_other_copy_takes_over_and_nothing_that_was_written_is_lost(
    project: Project, tmp_path: Path, lose: Callable[[Machine], None]
) -> None:
    with open_members(project, tmp_path) as members:
        disks = members.disks
        last, written = lost_server.lose_the_server(members, lose, EQUAL)
        lost_server.check_root(f"{disks[last]}?offset={MIB}", written)
        lost_server.check_root(replay_journal(disks[3 - last]), written)
        if lose is cut_off:
            return

        # The other machines are broken for good. Without being told, the node would wait for them.
        alone = members.start(last, "ssi.alone")
        alone.wait(small_members.SERVES, PATIENCE_S)
        alone.wait(rf"WRITTEN {last}-\d+\.", PATIENCE_S)
        alone.send("off\n")
        alone.wait("failover: this node has left the root", PATIENCE_S)
        alone.wait_end(PATIENCE_S)
    lost_server.check_root(f"{disks[last]}?offset={MIB}", written)


@pytest.mark.timeout(3600)
def test_no_write_is_lost_when_the_copies_lose_each_other(project: Project, tmp_path: Path) -> None:
    with run_switch() as switch, open_members(project, tmp_path) as members:
        lab, watch = members.lab, Watch(replace(members, netdev=switch.netdev))
        watch.wait_for_all()
        # Corosync gives up the same node each time: first the one, then the other has the copy that is served.
        link = ("server", "successor")
        for server, pairs in ((1, [link]), (2, [link]), (1, [link, ("successor", "witness")])):
            wait_for_equal_copies(lab)
            watch.move_root(server)
            play_partition(watch, switch, pairs)
        wait_for_equal_copies(lab)
        last = find_server(lab)
        written = switch_all_off(lab)
    lost_server.check_root(f"{members.disks[last]}?offset={MIB}", written)
    lost_server.check_root(replay_journal(members.disks[3 - last]), written)


def test_each_disk_fails_in_turn_and_the_old_copy_waits_for_the_new_one(project: Project, tmp_path: Path) -> None:
    with open_members(project, tmp_path) as members:
        lab, watch = members.lab, Watch(members)
        watch.wait_for_all()
        first = find_server(lab)
        server, second = lab.machines[first], 3 - first
        wait_for_more(server, EQUAL, 0)
        count = server.text.count(EQUAL)
        break_disk(lab.machines[second])
        wait_for_more(lab.machines[second], "Local IO failed", 0)
        wait_for_writers(lab)
        lab.machines[second].kill()
        wait_for_engine(server, f"node{first} node3")  # back before its fence is over, it would be reset again
        watch.wait_for_all()
        wait_for_more(server, EQUAL, count)

        break_disk(server)
        server.wait_end(PATIENCE_S)
        del lab.machines[first]
        wait_for_more(lab.machines[second], small_members.SERVES, 0)
        wait_for_writers(lab)

        # The room loses its power, and the node with the old copy is the first to come back.
        cut_power(lab)
        old = members.start(first)
        old.wait("quorum among nodes 1 2 3", PATIENCE_S)
        members.start(3)
        old.wait(OLD, PATIENCE_S)
        assert small_members.SERVES not in old.text
        watch.wait_for_all()
        last = find_server(lab)
        wait_for_more(lab.machines[last], EQUAL, 0)
        written = switch_all_off(lab)
    lost_server.check_root(f"{members.disks[last]}?offset={MIB}", written)
    lost_server.check_root(replay_journal(members.disks[3 - last]), written)


def test_the_witness_says_that_only_an_old_copy_is_left(project: Project, tmp_path: Path) -> None:
    with open_members(project, tmp_path) as members:
        lab = members.lab
        first, second, third = (members.start(number) for number in members.numbers)
        first.wait(EQUAL, PATIENCE_S)
        second.wait("WRITTEN ", PATIENCE_S)
        rules = "for port in sport dport; do /usr/bin/ip rule {} ipproto 6 $port 7788 blackhole; done"
        ask_layer(second, rules.format("add"))  # corosync still reaches it
        first.wait("is Outdated from now on", PATIENCE_S)
        wait_for_writers(lab)  # they go on once DRBD has that on its disk; without it, node 1 would wait for its peer
        lab.machines.pop(1).kill()
        third.wait("no node can serve the root: node 1 is down, node 2 has an Outdated replica", PATIENCE_S)
        assert small_members.SERVES not in second.text
        first = members.start(1)
        wait_for_writers(lab)
        ask_layer(second, rules.format("delete"))
        first.wait(EQUAL, PATIENCE_S)


def test_an_old_copy_is_served_neither_beside_a_broken_disk_nor_after_a_split_brain(
    project: Project, tmp_path: Path
) -> None:
    with open_members(project, tmp_path) as members:
        lab = members.lab
        first, second, _ = (members.start(number) for number in members.numbers)
        first.wait(EQUAL, PATIENCE_S)
        lab.machines.pop(1).kill()
        second.wait(rf"{small_members.SERVES}[\s\S]*WRITTEN 2-\d+\.", PATIENCE_S)
        cut_power(lab)

        # The disk with the newer copy can only be read, as a worn SSD.
        worn = members.with_hook("disk", '[ "$ssi_node" != 2 ] || blockdev --setro /dev/vda\n')
        first, second, _ = (worn.start(number) for number in members.numbers)
        first.wait(f"{OLD}|{small_members.SERVES}", PATIENCE_S)
        assert small_members.SERVES not in first.text
        second.wait("DRBD cannot use the replica", PATIENCE_S)
        cut_power(lab)

        members.start(1, "ssi.alone").wait(r"WRITTEN 1-\d+\.", PATIENCE_S)
        cut_power(lab)
        second, _ = members.start(2), members.start(3)
        second.wait(r"WRITTEN 2-\d+\.", PATIENCE_S)
        members.start(1).wait("split brain: node 2 is Primary", PATIENCE_S)
        cut_power(lab)

        # The engine tries node 1 first; node 2 must not take that for its success.
        first, second, _ = (members.start(number) for number in members.numbers)
        first.wait(r"WRITTEN 1-\d+\.", PATIENCE_S)
        assert find_server(lab) == 2
        assert "split brain: node" not in second.text

        discard_first_copy(lab)
        assert "no split brain" in ask_layer(first, "/lib/failover/mirror discard 1 2>&1")[-1]
        second.wait(EQUAL, PATIENCE_S)
        written = {name for name in list_written(lab) if name.startswith("2-")}  # some of node 1 are discarded
        cut_power(lab)
    lost_server.check_root(replay_journal(members.disks[1]), written)


def test_a_root_that_stops_each_server_is_repaired_as_the_readme_says(project: Project, tmp_path: Path) -> None:
    with open_members(project, tmp_path, damage=b"mkdir /broken\nclri /broken\n") as members:
        lab, disks = members.lab, members.disks
        first, second, third = (members.start(number) for number in members.numbers)
        first.wait(EQUAL, PATIENCE_S)
        third.wait(r"WRITTEN 3-2\.", PATIENCE_S)
        third.send("start ls /broken\n")
        for server in first, second:
            server.wait("Kernel panic.*EXT4-fs", PATIENCE_S)
            server.wait_end(PATIENCE_S)
        lab.machines.pop(3).kill()

        # The rescue systems.
        with disks[2].open("r+b") as disk:
            disk.seek(MIB)
            disk.write(replay_journal(disks[2]).read_bytes())
        partition = tmp_path / "partition"
        partition.write_bytes(disks[1].read_bytes()[MIB : (2 + SIZE_MIB) * MIB])
        run.run(["wipefs", "--all", "--force", partition])
        with disks[1].open("r+b") as disk:
            disk.seek(MIB)
            disk.write(partition.read_bytes())

        second = members.start(2, "ssi.alone")
        second.wait(r"WRITTEN 2-\d+\.", PATIENCE_S)
        first = members.start(1)
        first.wait(r"DRBD has no metadata[\s\S]*WRITTEN 1-\d+\.", PATIENCE_S)
        discard_first_copy(lab)
        second.wait(EQUAL, PATIENCE_S)
        written = switch_all_off(lab)
    lost_server.check_root(f"{disks[2]}?offset={MIB}", written)
    lost_server.check_root(replay_journal(disks[1]), written)
