"""A link between two of four members comes back, again and again from one saved moment, with the times that ship: nobody is reset.

The logs of Corosync, Pacemaker and SBD go to the consoles, and so outlast a reset. --losses says how often.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from support.ha.faulty_switch import run_switch
from support.ha.member_consoles import expect_no_reset, read_consoles, wait_for_more
from support.ha.partitions import MEETING_S, TRIED, run_members

from openssi.core.qemu import Machine
from openssi_build.lab import saved_machines
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import SETTLED, ask_engine

pytestmark = [pytest.mark.boot, pytest.mark.timeout(3600)]

FOLLOW = (
    "tail -q -n {lines} -F /var/log/corosync.log /var/log/sbd.log /var/log/pacemaker/pacemaker.log | "
    'while read -r line; do echo "<5>log: $line" >/dev/kmsg; done'
)
AFTERWARDS_S = 15  # three times what a watchdog takes


def follow_logs(machine: Machine, lines: str) -> None:
    machine.send(f"start /in-layer sh -c '{FOLLOW.format(lines=lines)}'\n")


def save_cut_cluster(project, directory: Path, saved: Path) -> tuple[str, int]:
    """Save four members of which one is fenced and waits for its link to the server; return their qemu's netdev, and its number."""
    with run_members(project, directory, "swsw") as (watch, switch):
        lab = watch.members.lab
        switch.cuts = [{1, 3}]
        watch.until(lambda: watch.resets > 0, "a fence")
        watch.until(lambda: all(TRIED.search(machine.text) for machine in lab.machines.values()), "its restart")
        watch.pass_time(MEETING_S)
        watch.wait_for_writers(3)
        (waiting,) = (number for number, machine in lab.machines.items() if "on the root" not in machine.text)
        for number in lab.machines.keys() - {waiting}:
            follow_logs(lab.machines[number], "0")
        watch.wait_for_writers(3)
        saved_machines.save_machines(lab, saved, set_clocks=False)
        switch.cuts = ()
        watch.wait_for_all()
        return switch.netdev, waiting


def test_no_member_is_reset_when_a_link_comes_back(project, tmp_path, request):
    saved = tmp_path / "saved"
    for directory in (saved, tmp_path / "first"):
        directory.mkdir()
    netdev, waiting = save_cut_cluster(project, tmp_path / "first", saved)
    with run_switch() as switch:
        record = saved / "machines.json"
        record.write_text(record.read_text().replace(netdev, switch.netdev))
        for repetition in range(request.config.getoption("losses")):
            switch.cuts = [{1, 3}]
            with Lab(tmp_path / f"repetition-{repetition}", tmp_path / "first", nice=-10) as lab:
                saved_machines.resume_machines(lab, saved, set_clocks=False)
                expect_no_reset(lab, repetition % 5)  # at another point of each node's rounds
                switch.cuts = ()
                wait_for_more(lab.machines[waiting], "WRITTEN ", 0)
                follow_logs(lab.machines[waiting], "+1")
                wait_for_more(lab.machines[2], SETTLED, ask_engine(lab.machines[2], "node1 node2 node3 node4"))
                expect_no_reset(lab, AFTERWARDS_S)
                text = "".join(machine.text for machine in lab.machines.values())
                assert all("log: " in machine.text for machine in lab.machines.values())
                assert "THE LOCK WAS GIVEN TWICE" not in read_consoles(lab)
            signs = ("Token has not been received", "A processor failed", "was not scheduled", "A new membership")
            print(repetition, {sign: len(re.findall(sign, text)) for sign in signs}, flush=True)
            for image in lab.directory.glob("*.img"):
                image.unlink()
