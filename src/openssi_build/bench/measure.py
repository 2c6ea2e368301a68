"""Measuring whole processes: processor seconds and memory from the kernel's own accounting, runs interleaved."""

from __future__ import annotations

import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error

PATIENCE_S = 1800  # for any step: it ends one that hangs, and leaves room for a slow host
_UNBOUNDED = 10_000  # columns and lines


@dataclass(frozen=True)
class Sample:
    """One run: user+system seconds of the process and all it waited for, wall seconds, largest process in MiB."""

    cpu_s: float
    wall_s: float
    peak_mib: float


def measure_once(
    argv: run.Argv, *, cwd: Path | None = None, env: Mapping[str, str] | None = None, output: Path | None = None
) -> Sample:
    """Run ``argv`` and return its cost; raises Error with its last lines unless it exits 0. Its output goes to ``output``."""
    with tempfile.TemporaryDirectory() as directory:
        words = output or Path(directory) / "out"
        begin = time.monotonic()
        process = run.start_program(argv, cwd=cwd, env=env, log_to=words)
        _, status, usage = os.wait4(process.pid, 0)
        wall = time.monotonic() - begin
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode != 0:
            tail = words.read_text(errors="replace").strip().splitlines()[-3:]
            raise Error(f"{run.format_command(argv)}: exit status {process.returncode}: {' | '.join(tail)}")
    return Sample(usage.ru_utime + usage.ru_stime, wall, usage.ru_maxrss / 1024)


def measure_interleaved(runs: Mapping[str, Callable[[], Sample]], *, times: int = 3) -> dict[str, list[Sample]]:
    """Call every function of ``runs`` in turn, ``times`` times over, so that a change of load affects all alike."""
    samples: dict[str, list[Sample]] = {name: [] for name in runs}
    for _ in range(times):
        for name, function in runs.items():
            samples[name].append(function())
    return samples


def median_cpu(samples: Sequence[Sample]) -> float:
    """Return the median of the runs' processor seconds."""
    return statistics.median(sample.cpu_s for sample in samples)


@dataclass(frozen=True)
class BenchRow:
    """One line of a bench table: its title, our figure, and the peer's, if there is a peer."""

    title: str
    ours: float
    peer: str
    theirs: float
    unit: str
    bar: float | None = None  # a caller's own limit of the ratio, for ``met``; `inv bench` sets and prints none

    @classmethod
    def alone(cls, title: str, ours: float, unit: str) -> BenchRow:
        """Return the row of a figure that has no peer."""
        return cls(title, ours, "", 0.0, unit)

    @property
    def ratio(self) -> float:
        """Ours over theirs."""
        return self.ours / self.theirs if self.theirs else float("inf")

    @property
    def met(self) -> bool:
        """True when there is no bar or the ratio stays under it."""
        return self.bar is None or self.ratio <= self.bar


def print_rows(title: str, rows: Sequence[BenchRow]) -> None:
    """Print the rows as a table: in a log each on one line, on a narrow terminal wrapped, and never cut."""
    from rich.table import Table

    from openssi_build.console import make_console

    compared = any(row.peer for row in rows)
    table = Table(title=title, min_width=len(title))
    for heading in ("measurement", "ours", *(("peer", "theirs", "ratio") if compared else ())):
        table.add_column(heading, justify="left" if heading in ("measurement", "peer") else "right", overflow="fold")
    for row in rows:
        ours, theirs = (f"{value:.3f} {row.unit}".rstrip() for value in (row.ours, row.theirs))
        table.add_row(row.title, ours, *((row.peer, theirs, f"{row.ratio:.3f}") if row.peer else ()))
    console = make_console()
    if not sys.stdout.isatty():
        console.size = (_UNBOUNDED, _UNBOUNDED)
    console.print(table)
