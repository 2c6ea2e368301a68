"""The part of exchange-loads that reports processes, only while somebody on any node watches.

A watcher writes to a FIFO; his node asks all nodes; each broadcasts its report every two seconds; his node keeps them in a file.
"""

from __future__ import annotations

import os
import select
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from openssi.cluster.membership import load_figures
from openssi.core import files
from openssi.top import process_reports
from openssi.top.process_reports import DOOR, FILE, REPORT, REQUEST, ProcessReport
from openssi.top.process_scan import ProcessScanner, hides_processes

_LEASE_S = 6.0  # for which one request counts
_FIRST_S = 0.5  # over which the first report measures
_STAGGER_S = 0.004  # for each node: 125 answers at once would overflow the buffer that the loads pass through


class ProcessExchange:
    """The exchange on node ``number``, in a thread of its own: reading the command line of a process that hangs may hang.

    The owner sets ``send``, which broadcasts a datagram, and offers what it receives to take(). A ``with`` block runs it;
    ``say`` gets a line for each failure.
    """

    def __init__(self, root: Path, number: int, say: Callable[[str], None]) -> None:
        self._root, self._number, self._say = root, number, say
        self.send: Callable[[bytes], None] = lambda _: None
        self._wake = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._ended = threading.Event()
        self._wanted_until = self._watched_until = 0.0  # by any node; by a user of this one
        self._received: dict[int, tuple[bytes, float]] = {}  # decoded only where somebody watches
        self._reports: dict[int, ProcessReport] = {}

    def __enter__(self) -> ProcessExchange:
        (self._root / FILE).unlink(missing_ok=True)
        (door := self._root / DOOR).unlink(missing_ok=True)
        os.mkfifo(door)
        door.chmod(0o622)
        self._door = os.open(door, os.O_RDWR | os.O_NONBLOCK)  # as a writer too, or each watcher would leave an EOF
        threading.Thread(target=self._run, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        os.eventfd_write(self._wake, 1)
        self._ended.set()

    def take(self, sender: int, datagram: bytes) -> bool:
        """Note ``datagram`` of the node ``sender`` and return True, if it is a request or a report."""
        if datagram == REQUEST:
            self._wanted_until = time.monotonic() + _LEASE_S
            os.eventfd_write(self._wake, 1)
        elif datagram.startswith(REPORT):
            self._received[sender] = (datagram, time.time())
        else:
            return False
        return True

    def _run(self) -> None:
        requests = select.poll()
        for descriptor in (self._door, self._wake):
            requests.register(descriptor, select.POLLIN)
        while not self._ended.is_set():
            requests.poll()
            with suppress(BlockingIOError):
                os.eventfd_read(self._wake)
            try:
                self._report_while_wanted()
            except OSError as problem:  # /run may be full
                self._say(str(problem))
                self._ended.wait(_LEASE_S)

    def _report_while_wanted(self) -> None:
        """However much a user writes to the FIFO, it is read twice in a period."""
        self._hear_watchers()
        if time.monotonic() >= self._wanted_until:
            return
        scanner = ProcessScanner(self._root, self._number)
        self._ended.wait(_FIRST_S + self._number * _STAGGER_S)
        while time.monotonic() < self._wanted_until and not self._ended.is_set():
            datagram = process_reports.encode_report(scanner.list_busiest(), hidden=hides_processes(self._root))
            self.take(self._number, datagram)
            self.send(datagram)
            for part in (0.25, 0.5):
                if self._ended.wait(load_figures.PERIOD_S * part):
                    return
                self._hear_watchers()
                self._save_reports()
            self._ended.wait(load_figures.PERIOD_S * 0.25)
        (self._root / FILE).unlink(missing_ok=True)

    def _hear_watchers(self) -> None:
        with suppress(BlockingIOError):
            os.read(self._door, 2**20)
            self._wanted_until = self._watched_until = time.monotonic() + _LEASE_S
            self.send(REQUEST)

    def _save_reports(self) -> None:
        if time.monotonic() >= self._watched_until:
            (self._root / FILE).unlink(missing_ok=True)
            return
        for sender in list(self._received):
            datagram, when = self._received.pop(sender)
            with suppress(ValueError):
                self._reports[sender] = process_reports.decode_report(datagram, sender, when)
        limit = time.time() - load_figures.STALE_S
        self._reports = {number: report for number, report in self._reports.items() if report.when >= limit}
        mode = 0o600 if any(report.hidden for report in self._reports.values()) else 0o644
        files.write_file(self._root / FILE, process_reports.format_reports(self._reports), mode=mode, durable=False)
