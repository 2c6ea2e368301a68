"""Three small members, of which some are cut from each other."""

from __future__ import annotations

import itertools
import re
import time

from support.ha.faulty_switch import FaultySwitch
from support.ha.member_consoles import find_server
from support.ha.member_watch import Watch

ROLES = ("server", "successor", "witness")
PAIRS = list(itertools.combinations(ROLES, 2))
TRIED = re.compile("the HA stack runs|this node boots when it does")
MEETING_S = 20  # for an engine that has started to meet those that it reaches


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
