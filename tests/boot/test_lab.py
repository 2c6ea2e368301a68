"""`inv lab` that is interrupted or killed while its first machine boots: nothing goes on that lab-stop could not end."""

from __future__ import annotations

import signal
import sys
from pathlib import Path

import pytest
from support.terminal import on_a_terminal
from support.tools import ROOT, needs
from support.waiting import eventually

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.lab import processes, trial, watch
from openssi_build.project import Project
from openssi_build.settings import load_settings

pytestmark = pytest.mark.boot

_PROGRAM = ROOT / "tests/support/programs/trial_lab.py"


@pytest.fixture
def tree(root: Path, tmp_path: Path) -> Path:
    """A tree for a trial cluster that is none of the checkout's."""
    needs("qemu-system-x86_64", "mmdebstrap", "vde_switch")
    for name in ("debian", "docs", "openssi.toml"):
        (tmp_path / name).symlink_to(root / name)
    return tmp_path


@pytest.fixture
def command(tree: Path, cache: Path, built_repo: Path) -> list[str]:
    """The command that makes a trial cluster in ``tree``."""
    return [sys.executable, *map(str, (_PROGRAM, tree, cache, built_repo))]


def nothing_runs(tree: Path) -> bool:
    """Return True when no process has the tree in its command line; one that was killed may take a moment to end."""
    return run.run_status(["pgrep", "--full", f"{tree}/"])[0] == 1


def test_ctrl_c_ends_all_that_was_started(tree: Path, command: list[str]) -> None:
    # The kernel's first lines are shown beside the clock: the machine runs.
    code, output = on_a_terminal(command, [(b"boots Debian", b""), (b"] ", b"\x03")])
    assert code != 0
    assert b"KeyboardInterrupt" in output
    eventually(lambda: nothing_runs(tree), "the end of all that was started")
    assert processes.read_state(watch.trial_directory(tree)) == processes.LabState()


def test_what_a_killed_one_leaves_is_seen_and_ended(tree: Path, command: list[str], cache: Path) -> None:
    log = tree / "said"
    process = run.start_program(command, log_to=log)
    try:
        eventually(
            lambda: processes.list_running_machines(watch.trial_directory(tree)) == [1],
            "machine 1",
            log=log,
            process=process,
        )
    finally:
        process.send_signal(signal.SIGKILL)
        process.wait()
    with pytest.raises(Error, match=r"a trial cluster runs there \(inv lab-stop ends it\)"):
        trial.start_trial(Project(tree, cache, load_settings(tree)))
    assert not nothing_runs(tree)
    assert watch.stop_trial(tree) == "ended: node1"
    eventually(lambda: nothing_runs(tree), "the end of all that was started")
    assert not watch.trial_directory(tree).exists()
