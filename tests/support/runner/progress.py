"""A plugin that prints each failure as it happens, and tests that take long: the log of a run that is killed shows the reason."""

from __future__ import annotations

import threading
import time

import pytest

from openssi.core import run

_SECONDS = 900.0  # between two looks at what still runs; the longest set-up takes ten minutes on an idle machine


class Progress:
    """The plugin. Every 15 minutes it prints the tests that have been running for as long, and the processes of the machine."""

    def __init__(self, terminal: pytest.TerminalReporter) -> None:
        self._terminal = terminal
        self._began: dict[str, float] = {}
        self._ended = threading.Event()
        self._looks = threading.Thread(target=self._look, daemon=True)

    def pytest_sessionstart(self) -> None:
        """Start the thread that prints long tests."""
        self._looks.start()

    def pytest_sessionfinish(self) -> None:
        """End that thread."""
        self._ended.set()

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        """Record the start of a test."""
        self._began[nodeid] = time.monotonic()

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        """Remove a test that has ended."""
        self._began.pop(nodeid, None)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Print a failure at once."""
        if report.failed:
            self._terminal.ensure_newline()
            self._terminal.write_sep("_", f"{report.when} of {report.nodeid}", red=True)
            report.toterminal(self._terminal._tw)

    def _look(self) -> None:
        while not self._ended.wait(_SECONDS):
            now = time.monotonic()
            long = {test: now - began for test, began in dict(self._began).items() if now - began >= _SECONDS}
            if long:
                self._terminal.ensure_newline()
                for test, seconds in long.items():
                    self._terminal.write_line(f"still runs after {seconds / 60:.0f} min: {test}")
                self._terminal.write_line(_processes())


def _processes() -> str:
    """Return the processes of the machine as a tree, without the kernel's own."""
    argv = ["ps", "--ppid", "2", "-p", "2", "--deselect", "--forest", "-o", "pid,etimes,time,args", "--width", "180"]
    return run.run_status(argv, timeout=60)[1].decode(errors="replace")
