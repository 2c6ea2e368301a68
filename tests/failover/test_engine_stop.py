"""The engine of a member is stopped in order: its watchdog is closed as soon as the node has no root, and never before."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from support.cluster import package_chroot
from support.ha.member_consoles import expect_no_reset, find_server, type_in_layer
from support.ha.member_watch import Watch
from support.tools import needs
from support.waiting import PATIENCE_S, eventually

from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = pytest.mark.boot

WATCHDOG_S = 10
STOP = 'start /in-layer /lib/failover/stop; echo "<5>STOPPED $?."\n'
STOPPED = r"\] STOPPED (\d+)\."
CRASH_BEFORE_SBD = "sed -i 's/^ *sbd -p/killall -ABRT corosync; &/' /lib/failover/start\n"


@pytest.fixture(scope="module")
def watch(project: Project, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Watch]:
    """Three members."""
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,), token_ms=5000, watchdog_s=WATCHDOG_S)
    base, directory = package_chroot.machine_base(project.root, project.cache), tmp_path_factory.mktemp("stop")
    with chroot.Chroot(base) as debian, Lab(directory, directory, nice=-10) as lab:
        disk = small_members.make_root(project, debian.path, directory)
        yield Watch(small_members.make_members(project, debian.path, settings, lab, {1: disk, 2: disk}))


@pytest.fixture(scope="module")
def lab(watch: Watch) -> Lab:
    """Their machines, when all take part."""
    watch.wait_for_all()
    return watch.members.lab


def test_a_member_whose_corosync_ends_before_sbd_has_reached_it_is_reset(watch: Watch) -> None:
    machine = watch.members.with_hook("crash", CRASH_BEFORE_SBD).start(3)
    machine.wait_end(PATIENCE_S)
    assert "corosync has ended" in machine.text and "the HA stack runs" not in machine.text


def test_a_member_whose_corosync_has_crashed_says_so_before_its_reset(watch: Watch) -> None:
    watch.wait_for_all()
    machine = watch.members.lab.machines[3]
    machine.send("killall -SEGV corosync\n")
    machine.wait_end(PATIENCE_S)
    assert "corosync has ended" in machine.text and "Cluster connection terminated" in machine.text
    assert re.search(r"UNHEALTHY[\s\S]*failover: .* \[(MAIN|TOTEM|QUORUM|KNET) *\]", machine.text)


def test_a_member_that_counts_as_fenced_shows_pacemakers_reason_before_its_reset(watch: Watch) -> None:
    """So it goes with one that starts while the others wait for its watchdog."""
    watch.wait_for_all()
    machine = watch.members.lab.machines[3]
    type_in_layer(watch.members.lab.machines[1], "stonith_admin --confirm node3")
    machine.wait_end(PATIENCE_S)
    assert re.search(r"UNHEALTHY[\s\S]*failover: .*crit: We were allegedly just fenced", machine.text)


def test_a_member_whose_last_daemons_end_slowly_is_not_reset(lab: Lab) -> None:
    lab.machines[3].send("crmadmin --dc_lookup\n")
    coordinator = int(lab.machines[3].wait(r"Designated Controller is: node(\d)", PATIENCE_S)[1])
    machine = lab.machines[max({1, 2, 3} - {coordinator, find_server(lab)})]
    scheduler = "$(/in-layer /lib/failover/find-daemon pacemaker-sched)"  # only the coordinator needs its own
    machine.send(f"start kill -STOP {scheduler}\n{STOP}")
    expect_no_reset(lab, 3 * WATCHDOG_S)
    machine.send(f"start kill -CONT {scheduler}\n")
    assert machine.wait(STOPPED, PATIENCE_S)[1] == "0"
    machine.send("/lib/failover/find-daemon pacemakerd\n")  # it would forbid corosync to end
    assert machine.wait(r"find-daemon pacemakerd: (\d)", PATIENCE_S)[1] == "1"


def test_a_server_whose_engine_ends_without_giving_the_root_away_is_reset(lab: Lab) -> None:
    server = lab.machines[find_server(lab)]
    for machine in set(lab.machines.values()) - {server}:  # or they would ask it to reset itself
        machine.send(STOP)
        machine.wait(STOPPED, PATIENCE_S)
    controller = "$(/in-layer /lib/failover/find-daemon pacemaker-contr)"
    asked = "/in-layer grep -q Stopping.subdaemon /var/log/pacemaker/pacemaker.log"
    server.send(f"start kill -STOP {controller}; until {asked}; do sleep 1; done; kill -KILL {controller}\n{STOP}")
    eventually(lambda: not server.running or "] STOPPED 0." in server.text, "the end of the server", every=0.5)
    assert not server.running and "without releasing the root filesystem" in server.text
