"""The part of `inv bench migrate` that runs as root on node 1 of the trial cluster; it prints each row of the table as JSON."""

from __future__ import annotations

import json
import os
import shlex
import statistics
import sys
import threading
import time
from collections import Counter
from itertools import pairwise
from pathlib import Path

from openssi.cluster.loadlevel import moves
from openssi.core import run
from openssi.core.errors import Error

_MB = 100
_ROUNDS = 3
_JOBS, _JOB_S = 6, 80  # and the processor time of each
# Changes this many of its megabytes, and prints a line, again and again.
_LARGE = f"""import os, sys, time
memory = bytearray(os.urandom(2**20) * {_MB})
while True:
    for place in range(0, int(sys.argv[1]) * 2**20, 4096): memory[place] ^= 1
    print(flush=True); time.sleep(0.05)"""
_COMPUTING = "import sys\nfor _ in range(int(sys.argv[1])): sum(range(2 * 10**6)); print(flush=True)"


class _Job:
    """A program in Python whose lines are timed as they arrive."""

    def __init__(self, code: str, number: int, *, is_levelled: bool = False) -> None:
        source, sink = os.pipe()
        env = {"OPENSSI_LOADLEVEL": "1"} if is_levelled else {}
        self.process = run.start_program(["python3", "-c", code, str(number)], stdout=sink, env=env)
        os.close(sink)
        self.times: list[float] = []
        threading.Thread(
            target=lambda: self.times.extend(time.monotonic() for _ in os.fdopen(source)), daemon=True
        ).start()

    def time_lines(self, count: int) -> list[float]:
        """Return the seconds that each of the next ``count`` lines takes."""
        first = len(self.times)
        while len(self.times) <= first + count:
            if run.has_ended(self.process, within=1):
                raise Error(f"a job has ended with status {self.process.returncode}")
        return [later - earlier for earlier, later in pairwise(self.times[first : first + count + 1])]

    def move(self, node: int) -> None:
        """Move it to ``node``."""
        run.run(["migrate", str(node), str(self.process.pid)])


def _time_command(*argv: str) -> float:
    began = time.monotonic()
    run.run(argv)
    return time.monotonic() - began


def _print_row(title: str, ours: float, peer: str, theirs: float) -> None:
    sys.stdout.write(json.dumps([title, ours, peer, theirs, "s"]) + "\n")
    sys.stdout.flush()


def _measure_pauses() -> None:
    bytes_file = Path("/dev/shm/bench-migrate")  # noqa: S108 - in a machine that is thrown away
    bytes_file.write_bytes(os.urandom(2**20) * _MB)
    send = f"tar -cb 128 -C {bytes_file.parent} {bytes_file.name} | onnode 2 tar -xmC {bytes_file.parent}"
    sending = statistics.median(_time_command("sh", "-c", send) for _ in range(_ROUNDS))
    run.run(["onall", "rm", "-f", bytes_file])
    for changing in (_MB, 1):
        job = _Job(_LARGE, changing)
        job.time_lines(1)
        first = len(job.times)
        job.move(2)
        job.time_lines(1)
        pause = max(later - earlier for earlier, later in pairwise(job.times[first:]))
        run.stop_program(job.process)
        _print_row(f"pause of a {_MB} MB job, {changing} MB changing", pause, "tar and ssh, the same bytes", sending)


def _measure_speed() -> float:
    """Print the row of a job that computes, and return the seconds for one of its lines."""
    times: dict[bool, list[float]] = {False: [], True: []}
    for _ in range(_ROUNDS):
        job = _Job(_COMPUTING, 10**6)
        times[False] += job.time_lines(20)
        job.move(2)
        times[True] += job.time_lines(20)
        run.stop_program(job.process)
    _print_row(
        "a step of a moved job that computes",
        statistics.median(times[True]),
        "at home",
        statistics.median(times[False]),
    )
    return statistics.median(times[False])


def _time_batch(lines: int, action: str) -> float:
    """Return the seconds for six jobs that begin on node 1, while node 2 alone takes guests from the moment that they run."""
    run.run(["sh", "-c", f"loadlevel -a refuse && loadlevel {shlex.quote(action)}"])
    began, since = time.monotonic(), time.time()
    jobs = [_Job(_COMPUTING, lines, is_levelled=True) for _ in range(_JOBS)]
    run.run(["loadlevel", "-w", "2", "accept"])
    if any(job.process.wait() for job in jobs):
        raise Error("a levelled job has failed")
    if max(Counter(move.pid for move in moves.read_moves(Path("/")) if move.when > since).values(), default=0) > 1:
        raise Error("a levelled job has moved twice")
    return time.monotonic() - began


def _measure_kill() -> None:
    pid = run.output(["onnode", "2", "pgrep", "--newest", "exchange-loads"]).decode().strip()
    pairs = [(_time_command("/usr/bin/kill", "-CONT", pid), _time_command("onnode", "2", "true")) for _ in range(15)]
    ours, theirs = map(statistics.median, zip(*pairs, strict=True))
    _print_row("kill of a process on another node", ours, "onnode 2 true", theirs)


def _measure_all() -> None:
    _measure_kill()
    lines = round(_JOB_S / _measure_speed())
    _measure_pauses()
    ours, theirs = (_time_batch(lines, action) for action in ("migrate", "no-migrate"))
    _print_row(f"{_JOBS} computing jobs, then a second node accepts", ours, "without migration", theirs)


if __name__ == "__main__":
    _measure_all()
