"""Each member is cut off, and each pair of members from each other, with each kind of fencing: the other two go on, and no write or lock is lost."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
from support.ha.faulty_switch import FaultySwitch
from support.ha.member_consoles import find_server, list_servers, type_in_layer
from support.ha.member_watch import Watch
from support.ha.partitions import MEETING_S, PAIRS, ROLES, TRIED, play_partition, run_members

from openssi_build.project import Project

pytestmark = [pytest.mark.boot, pytest.mark.timeout(3600)]

LEASE_S = 20  # with the default times


def start_while_cut(watch: Watch, switch: FaultySwitch, number: int, missed: int) -> None:
    """Restart member ``number`` without a link to ``missed``: the others go on undisturbed, and it joins when the link is back."""
    lab = watch.members.lab
    expected = (watch.resets + 1, find_server(lab))
    lab.machines[number].kill()
    switch.cuts = [{number, missed}]
    watch.until(lambda: bool(TRIED.search(lab.machines[number].text)), f"the start of node {number}")
    watch.pass_time(3 * MEETING_S)
    watch.wait_for_writers(2)
    assert (watch.resets, find_server(lab)) == expected
    assert f"node {missed} is a Corosync member, but does not answer" in lab.machines[number].text
    assert "on the root" not in lab.machines[number].text
    switch.cuts = ()
    watch.wait_for_all()


@pytest.mark.parametrize("fence", ["watchdog", "board", "disk"])
def test_two_members_go_on_in_each_partition(project: Project, tmp_path: Path, fence: str) -> None:
    with run_members(project, tmp_path, "ssw", fence) as (watch, switch):
        for role in ROLES:
            play_partition(watch, switch, [pair for pair in PAIRS if role in pair])
        for pair in PAIRS:
            play_partition(watch, switch, [pair])
        lost = [machine for machine in watch.locks if not machine.running]
        watch.until(lambda: watch.list_former_holders() == lost, "the locks of the machines that were reset")


def test_a_member_that_starts_stays_out_while_it_misses_another(project: Project, tmp_path: Path) -> None:
    with run_members(project, tmp_path, "ssw") as (watch, switch):
        server = find_server(watch.members.lab)
        start_while_cut(watch, switch, 3, missed=3 - server)
        start_while_cut(watch, switch, 3 - server, missed=server)


def test_a_member_keeps_its_locks_when_only_the_server_cannot_reach_it(project: Project, tmp_path: Path) -> None:
    """Corosync gives up neither of two members that are no neighbours in its ring, however long they are cut."""
    with run_members(project, tmp_path, "ssww") as (watch, switch):
        lab = watch.members.lab
        watch.hold_locks()
        server = find_server(lab)
        switch.cuts = [{server, server + 2}]
        watch.until(lambda: list_servers(lab) == [3 - server], "the root on a node that all reach")
        watch.wait_for_writers(4)
        assert lab.machines[server].text.count("the root waits") == 1, "a server was started in vain"
        watch.pass_time(LEASE_S)
        assert watch.resets == 0


@pytest.mark.parametrize("standby", [False, True], ids=["both-can-serve", "the-lower-is-on-standby"])
def test_one_of_two_servers_is_fenced_when_corosync_keeps_both_without_a_link(
    project: Project, tmp_path: Path, standby: bool
) -> None:
    with run_members(project, tmp_path, "swsw", patient=True) as (watch, switch):
        lab = watch.members.lab
        if standby:
            type_in_layer(lab.machines[1], "crm_attribute --node node1 --name standby --update on --lifetime reboot")
            watch.until(lambda: list_servers(lab) == [3], "the root on node 3")
            watch.wait_for_writers(4)
        watch.hold_locks()
        begin = time.monotonic()
        switch.cuts = [{1, 3}]
        watch.until(lambda: watch.resets > 0, "a fence")
        watch.wait_for_writers(3)
        assert find_server(lab) == (3 if standby else 1)
        assert lab.machines[find_server(lab)].text.count("the root waits") == 1, "a server was started in vain"
        print(f"three members write again after {time.monotonic() - begin:.1f} s", flush=True)
        watch.until(lambda: all(TRIED.search(machine.text) for machine in lab.machines.values()), "its restart")
        watch.pass_time(MEETING_S)
        watch.wait_for_writers(3)
        switch.cuts = ()
        watch.wait_for_all()
        assert watch.resets == 1
