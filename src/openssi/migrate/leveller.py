"""Load levelling of running programs: each node sends one of its own long-running jobs at a time to a node with less to do."""

from __future__ import annotations

import os
import time
from collections import defaultdict, deque
from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path

from openssi.cluster.loadlevel import placement, program_table
from openssi.cluster.membership import load_figures
from openssi.cluster.membership.load_figures import Load
from openssi.core.errors import Error
from openssi.migrate import client, targets
from openssi.migrate.placeholders import AWAY
from openssi.migrate.processes import PINNED, Process, list_processes
from openssi.migrate.verdict import is_of_login

_LEVELLED = "OPENSSI_LOADLEVEL"
_IDLE_S = 10.0  # between looks at the settings while it is disabled
_RETRY_S = 60.0  # for a job that has stayed; twice as long each time


class Leveller:
    """The leveller of the node ``number``; ``say`` gets a line for each move and each refusal."""

    def __init__(self, root: Path, number: int, say: Callable[[str], None]) -> None:
        self._root, self._number, self._say = root, number, say
        self._samples: defaultdict[int, deque[Load]] = defaultdict(lambda: deque(maxlen=targets.SAMPLES))
        self._refused: dict[tuple[int, int], tuple[float, float]] = {}  # by number and start: until when, how long
        self._complaint = ""

    def take_turn(self) -> float:
        """Note the loads, and move a job if that is due; return the seconds until the next turn."""
        try:
            settings = placement.read_loadlevel_settings(self._root)
            if not (settings.migrate and settings.levels(self._number)):
                self._samples.clear()
                return _IDLE_S
            self._note_loads()
            takers = targets.list_takers(self._root)
            if targets.choose_relief(self._number, self._samples, takers, 0) is not None:
                self._relieve(settings, takers)
            self._complaint = ""
        except (Error, OSError) as problem:
            if str(problem) != self._complaint:
                self._say(f"error: {problem}; until then no program moves")
            self._complaint = str(problem)
        return load_figures.PERIOD_S

    def _note_loads(self) -> None:
        loads = load_figures.read_loads(self._root)
        for number in self._samples.keys() - loads.keys():
            del self._samples[number]
        for number, load in loads.items():
            if not self._samples[number] or self._samples[number][-1].when != load.when:
                self._samples[number].append(load)

    def _relieve(self, settings: placement.LoadlevelSettings, takers: Collection[int]) -> None:
        jobs = list_candidates(settings.migrate_after_s, program_table.list_staying_programs(self._root, settings))
        now, keys = time.monotonic(), {job: (job.pid, job.field("starttime")) for job in jobs}
        self._refused = {key: times for key, times in self._refused.items() if Process(key[0]).path.exists()}
        job = next((job for job in jobs if self._refused.get(keys[job], (now,))[0] <= now), None)
        if not job or (node := targets.choose_relief(self._number, self._samples, takers, job.memory)) is None:
            return
        here, there = (f"{self._samples[number][-1].pressure or 0:.0%}" for number in (self._number, node))
        why = f"load levelling, CPU pressure {here} against {there}"
        try:
            client.ask_home(job.pid, "move", target=str(node), why=why, waits=False)
            self._say(f"{job.label!r} moved to node {node}: {why}")
            self._samples.clear()  # they are of the time before
        except Error as problem:
            wait = 2 * self._refused.get(keys[job], (now, _RETRY_S / 2))[1]
            self._refused[keys[job]] = time.monotonic() + wait, wait
            self._say(f"process {job.pid} stays: {problem}")


def list_candidates(least_s: float, staying: Collection[str]) -> list[Process]:
    """Return the levelled processes that compute, have run for ``least_s`` and have never moved, the smallest first."""
    ticks, now = os.sysconf("SC_CLK_TCK"), time.clock_gettime(time.CLOCK_BOOTTIME)
    names = {name[:15] for name in staying}  # as the kernel cuts them
    found = {}
    for process in list_processes():
        with suppress(OSError):
            if now - process.field("starttime") / ticks < least_s or process.name in names or not _computes(process):
                continue
            is_levelled = process.has_variable(_LEVELLED) and f"{_LEVELLED}=sent\0" not in process.read("environ")
            has_moved = process.job or (AWAY / str(process.pid)).exists()
            if is_levelled and is_of_login(process) and not process.has_variable(PINNED) and not has_moved:
                found[process] = process.memory
    return sorted(found, key=found.__getitem__)


def _computes(process: Process) -> bool:
    """Return True if one of its threads runs, or waits for a processor."""
    return process.state == "R" or (
        len(process.threads) > 1
        and any(process.read(f"task/{thread}/stat").rpartition(") ")[2][0] == "R" for thread in process.threads)
    )
