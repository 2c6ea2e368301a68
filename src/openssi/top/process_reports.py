"""A node's report of its busiest processes: as a datagram, and with those of all nodes in /run/ssi/processes.json."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from openssi.top.process_scan import BusyProcess

FILE = "run/ssi/processes.json"
DOOR = "run/ssi/watch"  # a FIFO: any user who writes to it asks for the reports of the next seconds
REQUEST = b"watching"  # no other datagram of the nodes begins like these two
REPORT = b"processes "
LARGEST = 1400  # bytes: one Ethernet frame
_TYPES = (int, int, int, str, str, float, int, str)
_HIGHEST = 2**40


@dataclass(frozen=True)
class ProcessReport:
    """The ``processes`` of one node, received at ``when``; ``hidden`` if its users must not see those of others."""

    when: float
    hidden: bool
    processes: Sequence[BusyProcess]


def encode_report(processes: Sequence[BusyProcess], *, hidden: bool) -> bytes:
    """Return the datagram of ``processes``; the longest command lines are cut until it fits, then the last processes left out."""
    length = max((len(process.command) for process in processes), default=0)
    while True:
        rows = [process._replace(command=process.command[:length]) for process in processes]
        text = json.dumps({"hidden": hidden, "processes": rows}, ensure_ascii=False, separators=(",", ":"))
        if len(datagram := REPORT + text.encode()) <= LARGEST:
            return datagram
        if length > 16:
            length = length * 7 // 8
        else:
            processes = processes[:-1]


def decode_report(datagram: bytes, sender: int, when: float) -> ProcessReport:
    """Return the report in ``datagram`` of the node ``sender``, without the columns of a newer release; ValueError if it is malformed."""
    try:
        fields = json.loads(datagram.removeprefix(REPORT))
        processes = [BusyProcess(*row[: len(_TYPES)]) for row in fields["processes"]]
        hidden = bool(fields["hidden"])
    except (RecursionError, TypeError, KeyError):
        raise ValueError("expected a report of processes") from None
    for process in processes:
        if tuple(map(type, process)) != _TYPES or process.node != sender:
            raise ValueError("ill-typed process, or one of another node")
        # To kill(1), 0 and below are groups of processes.
        if not (0 < process.pid < _HIGHEST and 0 <= process.cpu < _HIGHEST and 0 <= process.memory_kib < _HIGHEST):
            raise ValueError("a figure that no process has")
    return ProcessReport(when, hidden, processes)


def format_reports(reports: Mapping[int, ProcessReport]) -> str:
    """Return the text of /run/ssi/processes.json for ``reports``, by node."""
    return json.dumps({number: vars(report) for number, report in reports.items()}) + "\n"


def parse_reports(text: str) -> dict[int, ProcessReport]:
    """Return the reports by node in the text of that file."""
    return {
        int(number): ProcessReport(
            report["when"], report["hidden"], [BusyProcess(*row[: len(_TYPES)]) for row in report["processes"]]
        )
        for number, report in json.loads(text).items()
    }
