"""The long tests, in pieces: one pytest for each file that has not yet passed on this tree."""

from __future__ import annotations

import os
import re
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass

from openssi.core import run
from openssi.core.errors import Error
from openssi.core.files import lock_file
from openssi_build.dev import file_results
from openssi_build.dev.file_results import FAILED, PASSED, SKIPPED, FileResult
from openssi_build.project import Project

_PYTEST = (sys.executable, "-m", "pytest", "--color=no")
_WHOLE = {"PYTEST_ADDOPTS": ""}  # it could select a part of a file
_UNIT = "tests/unit"  # counts as one file: pytest takes longer to start than to run most of them
_TEARDOWN_S = 60.0  # for an interrupted pytest to end its machines
_LOOK_S = 0.1
_COUNTS = re.compile(r"^=+ (.+) in [0-9.]+s\b.*=$", re.MULTILINE)
_FAILURES = re.compile(r"^=+ (?:ERRORS|FAILURES) =+$", re.MULTILINE)


@dataclass(frozen=True)
class Piece:
    """The part of the long tests that one call runs."""

    fresh: bool = False  # forget the results of its files first
    minutes: int = 0  # start no file after them; 0: no limit
    shard: str = ""  # K/N: every Nth file, from the Kth on


def select_shard(names: Sequence[str], shard: str) -> list[str]:
    """Return the share ``K/N`` of ``names``, or all for an empty text; raises Error for any other text."""
    numbers = re.fullmatch(r"([0-9]+)/([0-9]+)", shard or "1/1")
    if not numbers or not 1 <= int(numbers[1]) <= int(numbers[2]):
        raise Error(f"--shard {shard}: expected K/N with K from 1 to N, such as 2/8")
    return list(names[int(numbers[1]) - 1 :: int(numbers[2])])


def collect_test_files(project: Project, selection: Sequence[str]) -> list[str]:
    """Return the files that pytest finds by the words ``selection``, in its order; raises Error if it cannot load one."""
    argv = [*_PYTEST, "--collect-only", "--quiet", *selection]
    status, out, err = run.run_status(argv, cwd=project.root, env={**os.environ, **_WHOLE})
    if status != 0:
        project.say((out + err).decode(errors="replace")[-4000:])
        raise Error(f"tests: pytest cannot collect them: exit status {status}", hint="its reason is printed above")
    names = re.findall(r"^(tests/[^:\s]+)::", out.decode(errors="replace"), re.MULTILINE)
    return list(dict.fromkeys(_UNIT if name.startswith(f"{_UNIT}/") else name for name in names))


class _FileRun:
    """A pytest that runs the tests ``name``, with its output in a log."""

    def __init__(self, project: Project, name: str) -> None:
        self.name = name
        self.log = file_results.result_path(project.log / "tests", name, ".log")
        self.log.parent.mkdir(parents=True, exist_ok=True)
        self._root = project.root
        self._tree = file_results.hash_checkout(project.root)
        self._temporary = tempfile.mkdtemp(
            prefix="pytest-"
        )  # of its usual directories pytest keeps only the last three
        self._began = time.monotonic()
        argv = [*_PYTEST, "--verbose", "--durations=25", "--durations-min=0.5", f"--basetemp={self._temporary}", name]
        self._process = run.start_program(
            ["setpriv", "--pdeathsig", "INT", "--", *argv],  # when we are killed, it still ends its machines
            cwd=project.root, env={**os.environ, **_WHOLE}, log_to=self.log,
        )  # fmt: skip

    def poll(self) -> FileResult | None:
        """Return the result, or None while pytest runs."""
        before = sum(os.times()[2:4])
        if (status := self._process.poll()) is None:
            return None
        processor_s = sum(os.times()[2:4]) - before  # a child counts from when it is waited for
        seconds = time.monotonic() - self._began
        *_, counts = f"exit status {status}", *_COUNTS.findall(self.log.read_text(errors="replace"))
        tree = self._tree if self._tree == file_results.hash_checkout(self._root) else ""
        if status != 0:
            return FileResult(tree, FAILED, counts, seconds, processor_s, self._temporary)
        shutil.rmtree(self._temporary, ignore_errors=True)
        return FileResult(tree, PASSED if "passed" in counts else SKIPPED, counts, seconds, processor_s)

    def interrupt(self) -> None:
        """End pytest as Ctrl-C does, and by force if that takes too long."""
        self._process.send_signal(signal.SIGINT)
        try:
            run.has_ended(self._process, within=_TEARDOWN_S)
        finally:
            run.stop_program(self._process)
        shutil.rmtree(self._temporary, ignore_errors=True)


def run_test_files(project: Project, names: Sequence[str], piece: Piece, *, workers: int = 1) -> None:
    """Run the ``names`` of ``piece`` that have not passed on this tree, ``workers`` at a time, and print the table of all.

    Each result is recorded in out/tests when its file ends. Raises Error if a file has failed or is still to be run.
    """
    names = select_shard(names, piece.shard)
    if not names:
        raise Error(f"--shard {piece.shard}: no file is left for it", hint="use fewer shards")
    record = project.out / "tests"
    with lock_file(record / "lock", timeout=0):
        results = file_results.read_file_results(record, names)
        if piece.fresh:
            for name in results:
                _forget(project, name)
            results = {}
        due = file_results.select_due_files(names, results, file_results.hash_checkout(project.root))
        project.say(f"{len(names) - len(due)} of {len(names)} files have passed on this tree before")
        try:
            _run_files(project, due, workers, piece.minutes)
        finally:
            results, tree = file_results.read_file_results(record, names), file_results.hash_checkout(project.root)
            project.say("\n".join(file_results.format_file_results(names, results, tree)))
    outcomes = {name: result.outcome for name, result in results.items() if result.tree == tree}
    if failed := [name for name, outcome in outcomes.items() if outcome == FAILED]:
        raise Error(f"tests failed: {', '.join(failed)}", hint=f"their logs are in {project.log / 'tests'}")
    if left := len(names) - len(outcomes):
        hint = "the same command without --fresh continues" if piece.fresh else "the same command continues"
        raise Error(f"tests: {left} of {len(names)} files have not run on this tree", hint=hint)


def _forget(project: Project, name: str) -> None:
    """Remove the result of ``name``, and the temporary files that it names."""
    record = project.out / "tests"
    if (result := file_results.read_file_results(record, [name]).get(name)) and result.leftovers:
        shutil.rmtree(result.leftovers, ignore_errors=True)
    file_results.result_path(record, name).unlink(missing_ok=True)


def _run_files(project: Project, names: Sequence[str], workers: int, minutes: int) -> None:
    waiting = list(names)
    running: list[_FileRun] = []
    began = time.monotonic()
    try:
        while waiting or running:
            while waiting and len(running) < workers:
                _forget(project, waiting[0])
                running.append(_FileRun(project, waiting.pop(0)))
                project.say(f"{running[-1].name}: started, log in {running[-1].log}")
            sys.stdout.flush()  # into a file or a pipe the lines would come hours later
            time.sleep(_LOOK_S)
            for file_run in list(running):
                if result := file_run.poll():
                    running.remove(file_run)
                    file_results.write_file_result(project.out / "tests", file_run.name, result)
                    _report(project, file_run, result)
            if minutes and time.monotonic() - began >= minutes * 60:
                waiting.clear()
    finally:
        for file_run in running:
            file_run.interrupt()


def _report(project: Project, file_run: _FileRun, result: FileResult) -> None:
    if result.outcome == FAILED:
        text = file_run.log.read_text(errors="replace")
        failures = _FAILURES.search(text)
        project.say(text[failures.start() if failures else 0 :].rstrip())
        project.say(f"{file_run.name}: its temporary files stay in {result.leftovers} until it runs again")
    project.say(f"{file_run.name}: {result.counts} in {result.seconds / 60:.1f} min")
    if not result.tree:
        hint = "edit in another clone, and write logs to out/"
        project.say(f"warning: {file_run.name}: the tree has changed meanwhile, so the result does not count ({hint})")
