"""Root failover with two nodes: a machine outside of the cluster votes, so that the one that is left knows that it may serve the root."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import lost_server
from support.ha.faulty_switch import run_switch
from support.ha.member_consoles import ask_layer, find_server, switch_all_off, wait_for_engine, wait_for_more
from support.ha.member_watch import Watch
from support.ha.partitions import MEETING_S
from support.ha.witness import run_beside_witness
from support.tools import needs
from support.waiting import PATIENCE_S, eventually

from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core.qemu import Machine
from openssi_build.lab import small_members
from openssi_build.lab.machines import HOST, Lab
from openssi_build.lab.small_members import SERVES, SmallMembers
from openssi_build.lab.witness_host import Qnetd
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.boot


def count_votes(debian: Chroot) -> int:
    """Return how many nodes have the vote of the witness."""
    return debian.output(["openssi-witness"]).count(b"has the vote")


@contextmanager
def run_witness(project: Project, directory: Path) -> Iterator[tuple[SmallMembers, Chroot, Callable[[], object]]]:
    """Yield two machines that are off, the system of their witness, and a function that ends that."""
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    settings = FailoverSettings(f"UUID={small_members.DISK}", token_ms=10000, watchdog_s=30, witness_host=HOST)
    base = package_chroot.machine_base(project.root, project.cache)
    with Chroot(base) as debian, Lab(directory, directory, nice=-10) as lab:
        disk = small_members.make_root(project, debian.path, directory, small_members.NODES[:2])
        run_beside_witness(debian, "fetch 127.0.0.1")
        with closing(Qnetd(project.root, debian, directory)) as witness:
            members = small_members.make_members(project, debian.path, settings, lab, {1: disk, 2: disk})
            yield members, debian, witness.close


def test_the_node_that_is_left_takes_the_root_over_although_its_qdevice_has_crashed_before(
    project: Project, tmp_path: Path
) -> None:
    with run_witness(project, tmp_path) as (members, debian, _):

        def lose(machine: Machine) -> None:
            (other,) = set(members.lab.machines.values()) - {machine}
            again = "until /lib/failover/find-daemon corosync-qdevic >/dev/null; do sleep 1; done"
            ask_layer(other, f"killall -KILL corosync-qdevice; sleep 1; {again}")
            votes = "corosync-quorumtool -s | grep -c A,V,"
            eventually(
                lambda: count_votes(debian) == 2 and ask_layer(other, votes) == ["2"], "the votes of both", every=2
            )
            machine.kill()

        _, written = lost_server.lose_the_server(members, lose)
    lost_server.check_root(members.disks[1], written)


@pytest.mark.timeout(3600)
def test_the_witness_chooses_one_of_two_nodes_that_run(project: Project, tmp_path: Path) -> None:
    with run_switch() as switch, run_witness(project, tmp_path) as (members, debian, _):
        lab, watch = members.lab, Watch(replace(members, netdev=switch.netdev))

        def stay_apart(server: int, resets: int) -> None:
            """The other node starts again while it reaches the witness alone, and must not take the vote."""
            watch.until(lambda: watch.resets == resets, f"the reset of node {3 - server}")
            watch.wait_for_writers(1)
            watch.until(lambda: "the HA stack runs" in lab.machines[3 - server].text, "its engine")
            watch.pass_time(3 * MEETING_S)
            watch.wait_for_writers(1)
            assert (watch.resets, find_server(lab)) == (resets, server)
            switch.cuts = ()
            watch.wait_for_all()

        def prepare_cut() -> int:
            watch.move_root(2)
            watch.until(lambda: count_votes(debian) == 2, "the votes of both nodes")
            watch.hold_locks()
            return watch.resets + 1

        watch.wait_for_all()
        resets = prepare_cut()
        switch.cuts = [{1, 2}]
        stay_apart(1, resets)  # the lower number wins a tie

        resets = prepare_cut()
        lab.machines[1].kill()
        wait_for_engine(lab.machines[2], "node2")
        switch.cuts = [{1, 2}]
        stay_apart(2, resets)  # but not against the node that has the vote

        written = switch_all_off(lab)
    lost_server.check_root(members.disks[1], written)


def test_a_server_that_loses_the_other_node_and_the_witness_is_reset_before_the_takeover(
    project: Project, tmp_path: Path
) -> None:
    with run_witness(project, tmp_path) as (members, debian, _):
        lab, watch = members.lab, Watch(members)
        watch.wait_for_all()
        watch.move_root(1)  # it would win a tie: node 2 has no vote until the witness misses it
        watch.until(lambda: count_votes(debian) == 2, "the votes of both nodes")
        watch.hold_locks()
        server, other = lab.machines[1], lab.machines[2]
        before = other.text.count(SERVES)
        for card in ("outside", "inside"):
            server.monitor("set_link", name=card, up=False)
        eventually(lambda: not server.running or other.text.count(SERVES) > before, "a reset", every=0.2)
        assert other.text.count(SERVES) == before
        wait_for_more(other, SERVES, before)
        watch.wait_for_all()
        assert other.running
        written = switch_all_off(lab)
    lost_server.check_root(members.disks[1], written)


def test_a_node_starts_without_the_other_one_and_the_witness(project: Project, tmp_path: Path) -> None:
    with run_witness(project, tmp_path) as (members, _, end_witness):
        end_witness()
        alone = members.start(2, "ssi.alone")
        alone.wait("WRITTEN ", PATIENCE_S)
        # The other one is repaired: from then on the first asks the witness again.
        watch = Watch(members)
        watch.wait_for_all()
        asks = "/in-layer corosync-quorumtool -s | tr -d '\\n' | grep -q 'Expected votes: *3.*Flags:.*Qdevice'"
        alone.send(f"start until {asks}; do sleep 1; done; echo '<5>ASKS'\n")
        watch.until(lambda: "] ASKS" in alone.text, "the vote of the witness")
        watch.pass_time(MEETING_S)
        watch.wait_for_all()
        assert watch.resets == 0
        written = switch_all_off(members.lab)
    lost_server.check_root(members.disks[1], written)
