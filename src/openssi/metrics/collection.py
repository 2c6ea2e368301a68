"""All metrics as one text; a source that cannot be read is reported as such, and the others are not affected.

The quick metrics and those of the full check are two files for node_exporter: the label ``check`` keeps their samples apart.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from xml.etree.ElementTree import ParseError

from openssi.cluster.checks.health import Problem
from openssi.cluster.config import configuration
from openssi.core.errors import Error
from openssi.core.text import edited_files
from openssi.metrics import failover_metrics, node_metrics, workload_metrics
from openssi.metrics.exposition import Gauge, Sample, format_samples

Source = Callable[[Path], Iterable[Sample]]
FindProblems = Callable[[Path], Sequence[Problem]]

_SOURCE = Gauge("openssi_source_up", "1 if a source of these metrics could be read.")
_PROBLEMS = Gauge("openssi_problems", "Problems that ssi-status finds.")
_REFRESH = Gauge("openssi_refresh_timestamp_seconds", "Time at which these metrics were collected.")
_DURATION = Gauge("openssi_refresh_duration_seconds", "Time that it took to collect these metrics.")
_SOURCES: dict[str, Source] = {
    "configuration": node_metrics.sample_table,
    "membership": node_metrics.sample_membership,
    "loads": node_metrics.sample_loads,
    "silence": node_metrics.sample_silence,
    "failover": failover_metrics.sample_failover,
    "drbd": failover_metrics.sample_drbd,
    "cvip": workload_metrics.sample_cvip,
    "desktops": workload_metrics.sample_desktops,
    "moves": workload_metrics.sample_moves,
}
_UNREADABLE = (
    Error,
    OSError,
    ValueError,
    KeyError,
    TypeError,
    AttributeError,
    ParseError,
)  # also a file of another shape


def collect_metrics(root: Path, find_problems: FindProblems, warn: Callable[[str], None]) -> str:
    """Return the text of the metrics that are quick to collect; ``warn`` gets a line for each source that can't be read."""
    sources = {**_SOURCES, "problems": lambda _: _count_problems(find_problems(root), "quick")}
    return _collect(root, sources, "quick", warn)


def collect_check_metrics(root: Path, find_problems: FindProblems, warn: Callable[[str], None]) -> str:
    """Return the text of the metrics of the full check, which ``find_problems`` runs; ``warn`` as in collect_metrics()."""
    return _collect(root, {"check": lambda _: _count_problems(find_problems(root), "full")}, "full", warn)


def _collect(root: Path, sources: Mapping[str, Source], check: str, warn: Callable[[str], None]) -> str:
    when, start = time.time(), time.monotonic()
    samples: list[Sample] = []
    for name, source in sources.items():
        try:
            samples += [*source(root), _SOURCE.sample(True, source=name)]
        except _UNREADABLE as problem:
            warn(f"{name}: not read: {problem}")
            samples.append(_SOURCE.sample(False, source=name))
    samples.append(_DURATION.sample(round(time.monotonic() - start, 3), check=check))
    samples.append(_REFRESH.sample(round(when, 3), check=check))
    return format_samples(samples, cluster=_read_cluster_name(root))


def _count_problems(problems: Sequence[Problem], check: str) -> Iterator[Sample]:
    critical = sum(problem.critical for problem in problems)
    yield _PROBLEMS.sample(len(problems) - critical, check=check, level="warning")
    yield _PROBLEMS.sample(critical, check=check, level="critical")


def _read_cluster_name(root: Path) -> str:
    """Return the name also while the table is faulty: under another one, the old series would look stale."""
    try:
        return edited_files.read_name(root / configuration.NAME) or "cluster"
    except (Error, OSError):
        return "cluster"  # the source "configuration" reports it
