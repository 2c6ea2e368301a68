"""The long tests run in pieces: real pytest on a small checkout whose tests note that they ran."""

import itertools
import multiprocessing
import os
import signal
import tempfile
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.runner.inner_pytest import ENVIRONMENT, inner_pytest_command
from support.waiting import eventually

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.dev import checks, file_runs
from openssi_build.dev.file_runs import Piece

pytestmark = pytest.mark.integration
# A file such as out/fail-a tells the test of a file what to do; git ignores it, so the tree stays the same.
TEST = """
import os, pathlib, signal, pytest

def test_it():
    letter, out = __name__[-1], pathlib.Path("out")
    with (out / "ran").open("a") as stream:
        stream.write(letter)
    if (out / f"skip-{letter}").exists():
        pytest.skip()
    if (out / f"edit-{letter}").exists():
        pathlib.Path("edited").touch()
    if (out / f"hang-{letter}").exists():
        try:
            (out / "hangs").touch()
            while True:
                signal.pause()
        finally:
            (out / "torn-down").touch()
    assert not (out / f"fail-{letter}").exists(), "told to fail"

def test_other():
    pytest.skip()
"""


class SmallCheckout:
    def __init__(self, project, top):
        self.lines = []
        self.out = top / "out"
        self.project = replace(project, root=top, say=self.lines.append)
        for name in ("out", "tests/failover", "tests/unit"):
            (top / name).mkdir(parents=True)
        for name in ("failover/test_a", "failover/test_b", "unit/test_c", "unit/test_d"):
            (top / f"tests/{name}.py").write_text(TEST)
        (top / "pytest.ini").write_text("[pytest]\n")
        (top / ".gitignore").write_text("out/\n__pycache__/\n")
        run.run(["git", "init", "--quiet", top])

    def run(self, *orders, error=None, only="failover", **flags):
        """Run `inv test`; return the letters of the files that ran."""
        self.lines.clear()
        for path in self.out.glob("*-?"):
            path.unlink()
        for name in (*orders, "ran"):
            (self.out / name).write_text("")
        if error:
            with pytest.raises(Error, match=error):
                checks.run_tests(self.project, only=only, **flags)
        else:
            checks.run_tests(self.project, only=only, **flags)
        return (self.out / "ran").read_text()

    def table(self):
        return [row.split("  ")[1] for row in self.lines[-1].splitlines()[1:]]


@pytest.fixture
def small(project, tmp_path, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # they take most of a start
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    return SmallCheckout(project, tmp_path / "tree")


def test_only_files_that_have_not_passed_on_this_tree_run_again(small, tmp_path):
    assert small.run("fail-a", error="tests failed: tests/failover/test_a.py ") == "ab"
    assert small.table() == ["failed", "passed"]
    assert any("told to fail" in line for line in small.lines)
    assert len(list(tmp_path.glob("pytest-*"))) == 1
    assert small.run("skip-a") == "a"
    assert small.table() == ["skipped", "passed"]
    assert list(tmp_path.glob("pytest-*")) == []
    assert small.run() == "a"
    assert small.run() == ""
    assert small.table() == ["passed", "passed"]
    assert small.run(piece=Piece(fresh=True)) == "ab"
    (small.project.root / "uncommitted").touch()
    assert small.run() == "ab"


@pytest.mark.exhaustive
def test_a_file_does_not_count_if_the_tree_changes_while_it_runs(small):
    assert small.run("edit-a", error="1 of 2 files have not run") == "ab"
    assert small.table() == ["not run", "passed"]
    (small.project.root / "edited").unlink()
    assert small.run() == "ab"


def test_a_part_of_a_file_is_not_recorded(small, monkeypatch):
    commands = []
    monkeypatch.setattr(checks, "run_interactive", lambda argv, cwd: commands.append(argv) or 0)
    small.run(match="test_it")
    assert commands[0][-2:] == ["-k", "test_it"]
    monkeypatch.setenv("PYTEST_ADDOPTS", "-k test_other")
    assert small.run() == "ab"


@pytest.mark.exhaustive
def test_no_file_starts_after_the_minutes_and_a_failed_one_holds_no_piece_up(small, monkeypatch):
    clock = itertools.count(step=60)
    monkeypatch.setattr(file_runs, "time", SimpleNamespace(monotonic=lambda: next(clock), sleep=time.sleep))
    assert small.run(piece=Piece(minutes=1), error=r"1 of 2 files have not run .*the same command continues") == "a"
    assert small.run("fail-a", piece=Piece(fresh=True, minutes=1), error="tests failed") == "a"
    assert small.run(piece=Piece(minutes=1), error="tests failed") == "b"
    assert small.run(piece=Piece(minutes=1)) == "a"


@pytest.mark.exhaustive
def test_shards_and_single_files_add_to_one_record(small):
    assert small.run(piece=Piece(shard="2/2")) == "b"
    assert small.run(piece=Piece(shard="3/3"), error="--shard 3/3: no file is left") == ""
    assert small.run(only="tests/failover/test_a.py") == "a"
    assert small.run() == ""


def test_exhaustive_is_recorded_with_the_unit_tests_as_one_file(small, monkeypatch):
    monkeypatch.setattr(checks, "run_linters", lambda _: None)
    assert small.run(only="", exhaustive=True) == "cd"
    assert small.table() == ["passed"]
    assert small.run(only="", exhaustive=True) == ""
    assert small.run(only="unit/test_d.py", exhaustive=True) == "d"


@pytest.mark.exhaustive
def test_a_file_that_cannot_be_loaded_is_not_passed_over(small):
    (small.project.root / "tests/failover/test_e.py").write_text("import no_such_module\n")
    assert small.run(error="pytest cannot collect them") == ""
    assert "no_such_module" in small.lines[-1]


@pytest.mark.parametrize("number", [pytest.param(signal.SIGINT, marks=pytest.mark.exhaustive), signal.SIGKILL])
def test_a_killed_run_loses_the_file_in_progress_alone_and_leaves_no_test_running(small, number):
    process = multiprocessing.get_context("fork").Process(target=small.run, args=["hang-b"])
    process.start()
    try:
        eventually((small.out / "hangs").exists, "the second file")
        with pytest.raises(Error, match="locked by"):
            file_runs.run_test_files(small.project, ["tests/failover/test_a.py"], Piece())
    finally:
        os.kill(process.pid, number)
        process.join()
    eventually((small.out / "torn-down").exists, "the end of the test")
    assert small.run() == "b"


def test_the_time_of_a_file_includes_that_of_its_children(tmp_path):
    burn = "import time\nwhile time.process_time() < 1: pass"
    text = f"import subprocess, sys\ndef test_it(): subprocess.run([sys.executable, '-c', {burn!r}])"
    argv = inner_pytest_command(tmp_path, text, "-n", "1", "--file-times=log/times.txt")
    out = run.output(argv, cwd=tmp_path, env=ENVIRONMENT).decode()
    (row,) = (row for row in Path(tmp_path, "log/times.txt").read_text().splitlines() if row.endswith(" test_inner.py"))
    assert float(row.split()[0]) >= 0.9
    assert row in out
