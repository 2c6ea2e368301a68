"""Run in a chroot: print what load levelling adds to the start of a program, in microseconds of wall time, as JSON.

exec_calls.py TIMES, with the library in LD_PRELOAD; beside it are the package openssi, the list stay, and the programs exec_pairs
and job. The figures are by function and by the reason for which the program is not placed.

With a second word, they are the times of a program that is placed on node 2, and of the same by onnode; then how many of
48 jobs each of three nodes gets.
"""

from __future__ import annotations

import ctypes
import json
import os
import shutil
import signal
import statistics
import sys
import time
from pathlib import Path

from openssi.cluster.loadlevel import placement, program_placer
from openssi.cluster.membership import load_figures
from openssi.cluster.membership.load_figures import Load
from openssi.core import run

_BENCH = Path(__file__).parent
_WORDS = ("-I/opt", "-o", "one.o", "src/one.c")
_CALLERS = 20  # each has its stack and its libraries at other addresses, which decides on a page fault or two
# It notes the address at which sshd was reached, and ends when all have.
_JOB = """#!/bin/sh
unset OPENSSI_LOADLEVEL # all nodes have one daemon here, which would count its programs as guests
set -- "$1" $SSH_CONNECTION
echo "${4:-here}" >>"$1"
until [ "$(wc -l <"$1")" = 48 ]; do sleep 1; done
"""


def start_daemon(*pressures: float) -> int:
    """Start the daemon of the first of nodes with these ``pressures``, and return its process once it answers."""
    loads = {
        number: Load(number, 0.0, 4, 4, 1000, 500, 60, "", 50, time.time() + 3600, 0, pressure)
        for number, pressure in enumerate(pressures, 1)
    }
    figures, stay = load_figures.format_loads(loads), (_BENCH / "stay").read_text()
    for path, text in ((placement.LIST, "bash-ll\n"), (placement.STAY, stay), (load_figures.FILE, figures)):
        Path("/", path).parent.mkdir(parents=True, exist_ok=True)
        Path("/", path).write_text(text)
    Path("/", program_placer.DIRECTORY).mkdir(parents=True, exist_ok=True)
    placer = program_placer.Placer(Path("/"), 1, 1, print)
    placer.follow_settings()
    placer.refresh()
    if not (process := os.fork()):
        program_placer.place_programs(placer, None)
    return process


def measure_calls(times: int, cases: dict[str, tuple[str, dict[str, str]]]) -> dict[str, float]:
    """Return the time that the library adds to each function, for each command with its further variables."""
    figures: dict[str, list[float]] = {}
    for reason, (name, variables) in [*cases.items()] * _CALLERS:
        environment = {**os.environ, **variables, "PATH": f"/usr/local/bin:{_BENCH}"}
        for function in ("execve", "execvp", "posix_spawn"):
            program, *more_words = name.split()
            words = [function, str(times // _CALLERS), str(_BENCH / program), *_WORDS, *more_words]
            more = float(run.output([_BENCH / "exec_pairs", *words], env=environment))
            figures.setdefault(f"{function}, {reason}", []).append(more)
    return {case: statistics.mean(values) for case, values in figures.items()}


def measure_placed(times: int) -> list[float]:
    """Return the median wall times of a program that is placed, and of the same by onnode, in turns."""
    # by a name that is not listed to stay; it fails unless it has come by sshd
    program = [shutil.copy("/usr/bin/printenv", str(_BENCH / "variable")), "SSH_CONNECTION"]
    calls = ((program, {**os.environ, "OPENSSI_LOADLEVEL": "1"}), (["/usr/bin/onnode", "2", *program], {**os.environ}))
    quiet = [(os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)]
    spent = []
    for argv, environment in calls * times:
        start_time = time.monotonic_ns()
        if os.waitpid(os.posix_spawn(argv[0], argv, environment, file_actions=quiet), 0)[1]:
            sys.exit(f"{argv[0]}: did not run on node 2")
        spent.append((time.monotonic_ns() - start_time) / 1000)
    return [statistics.median(spent[turn::2]) for turn in (0, 1)]


def count_jobs() -> list[int]:
    """Return how many of 48 jobs of bash-ll run on each of three nodes, all at once."""
    job, began = _BENCH / "waiting-job", _BENCH / "began"
    job.write_text(_JOB)
    job.chmod(0o755)
    shell = shutil.copy("/bin/bash", str(_BENCH / "bash-ll"))
    run.run([shell, "-c", f"for _ in {{1..48}}; do {job} {began} & done; wait"], env=dict(os.environ))
    return [began.read_text().split().count(address) for address in ("here", "127.0.0.2", "127.0.0.3")]


def main(words: list[str]) -> None:
    """Print the figures as JSON; ``words`` are the number of calls, and any second word for calls that are placed."""
    os.chdir("/")
    count = int(words[0])
    figures: object
    if words[1:]:
        daemon = start_daemon(1.0, 0.0)
        times = measure_placed(count)
        os.kill(daemon, signal.SIGKILL)
        daemon = start_daemon(0.0, 0.0, 0.0)
        figures = [*times, count_jobs()]
    else:
        if ctypes.CDLL(None).mount(b"tmpfs", b"/run", b"tmpfs", 0, None):  # as on a node; the chroot has no mount(8)
            sys.exit("/run: can't mount a tmpfs")
        levelled = {"OPENSSI_LOADLEVEL": "1"}
        shutil.copy(_BENCH / "job", _BENCH / "true")
        daemon = start_daemon(0.5, 0.5)
        cases = {
            "not levelled": ("job", {}),
            "listed to stay": ("true", levelled),
            "no node is better": ("job", levelled),
        }
        figures = measure_calls(count, cases)
    os.kill(daemon, signal.SIGKILL)
    sys.stdout.write(json.dumps(figures))


if __name__ == "__main__":
    main(sys.argv[1:])
