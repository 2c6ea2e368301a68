"""Run in a chroot as a levelled program: print how long posix_spawn() takes here, in microseconds, as JSON.

exec_calls.py TIMES, with the library of load levelling in LD_PRELOAD or without one, and the package openssi beside it. The processor time
is that of a program that is listed to stay, the wall time that of one for which the daemon is asked.

With a second word, the wall times are those of a program that is placed on node 2, and of the same by onnode.
"""

from __future__ import annotations

import json
import os
import signal
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path

from openssi.cluster import load_figures, placement, program_placer
from openssi.cluster.load_figures import Load

_PROGRAMS = Path("/", program_placer.DIRECTORY, "programs")


def start_daemon(*pressures: float) -> int:
    """Start the daemon of the first of nodes with these ``pressures``, and return its process once it answers."""
    loads = {
        number: Load(number, 0.0, 4, 4, 1000, 500, 60, "", 50, time.time() + 3600, 0, pressure)
        for number, pressure in enumerate(pressures, 1)
    }
    figures = load_figures.format_loads(loads)
    for path, text in ((placement.LIST, "bash-ll\n"), (placement.STAY, "true\n"), (load_figures.FILE, figures)):
        Path("/", path).parent.mkdir(parents=True, exist_ok=True)
        Path("/", path).write_text(text)
    _PROGRAMS.parent.mkdir(parents=True, exist_ok=True)
    placer = program_placer.Placer(Path("/"), 1, 1, print)
    placer.refresh()
    if not (process := os.fork()):
        program_placer.place_programs(placer, None)
    return process


def measure_call(program: str, clock: Callable[[], int], times: int) -> float:
    """Return the median time of a call by ``clock``, without that of the program."""
    spent = []
    for _ in range(times):
        start_time = clock()
        process = os.posix_spawn(program, [Path(program).name], {"OPENSSI_LOADLEVEL": "1"})
        spent.append(clock() - start_time)
        os.waitpid(process, 0)
    return statistics.median(spent) / 1000


def measure_placed(times: int) -> list[float]:
    """Return the median wall times of a program that is placed, and of the same by onnode, in turns."""
    program = ["/usr/bin/printenv", "SSH_CONNECTION"]  # it fails unless it has come by sshd
    calls = ((program, {**os.environ, "OPENSSI_LOADLEVEL": "1"}), (["/usr/bin/onnode", "2", *program], {**os.environ}))
    quiet = [(os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)]
    spent = []
    for argv, environment in calls * times:
        start_time = time.monotonic_ns()
        if os.waitpid(os.posix_spawn(argv[0], argv, environment, file_actions=quiet), 0)[1]:
            sys.exit(f"{argv[0]}: did not run on node 2")
        spent.append((time.monotonic_ns() - start_time) / 1000)
    return [statistics.median(spent[turn::2]) for turn in (0, 1)]


def main(words: list[str]) -> None:
    """Print the figures as JSON; ``words`` are the number of calls, and any second word for calls that are placed."""
    os.chdir("/")
    count = int(words[0])
    if words[1:]:
        daemon = start_daemon(1.0, 0.0)
        figures = measure_placed(count)
    else:
        daemon = start_daemon(0.0)
        figures = [
            measure_call("/bin/true", time.process_time_ns, count),
            measure_call("/bin/false", time.monotonic_ns, count),
        ]
    os.kill(daemon, signal.SIGKILL)
    sys.stdout.write(json.dumps(figures))


if __name__ == "__main__":
    main(sys.argv[1:])
