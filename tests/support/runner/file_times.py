"""Plugins that tell where the time of a run goes: wall and processor time of each file, and of each test."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Generator
from pathlib import Path

import pytest

from openssi.core.files import write_file

_PRINTED = 20  # files; the log has all
_SHORT_S = 1.0  # the log leaves out tests that take less


def _processor_seconds() -> float:
    return sum(os.times()[:4])


class ProcessorClock:
    """In a process that runs tests: gives each report ``processor_s``, the processor time since the report before.

    A child counts when it is waited for, so a machine that tests share counts for the last of them, and a daemon for none.
    """

    def __init__(self) -> None:
        self._last = 0.0

    def pytest_collection_finish(self) -> None:
        self._last = _processor_seconds()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        before, self._last = self._last, _processor_seconds()
        report.processor_s = self._last - before
        return report


class FileTimes:
    """In the process that reports: prints the files that took the most processor time, and writes files and tests to ``log``."""

    def __init__(self, log: Path) -> None:
        self._log = log
        self._wall: Counter[str] = Counter()
        self._processor: Counter[str] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        for name in ("total", report.nodeid.partition("::")[0], report.nodeid):
            self._wall[name] += report.duration
            self._processor[name] += getattr(report, "processor_s", 0)  # a worker that crashes sends none

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        names = [name for name, _ in self._processor.most_common()]
        files = self._rows([name for name in names if "::" not in name])
        tests = self._rows([name for name in names if "::" in name and self._wall[name] >= _SHORT_S])
        self._log.parent.mkdir(parents=True, exist_ok=True)
        write_file(self._log, "\n".join([*files, "", *tests, ""]), durable=False)
        terminalreporter.write_sep("=", f"seconds by file; all of them: {self._log}")
        terminalreporter.write_line("\n".join(files[: _PRINTED + 2]))

    def _rows(self, names: list[str]) -> list[str]:
        return [
            "processor     wall",
            *(f"{self._processor[name]:9.1f}{self._wall[name]:9.1f}  {name}" for name in names),
        ]
