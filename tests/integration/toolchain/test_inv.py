"""./inv itself: when it makes its venv again, and when it does not."""

from __future__ import annotations

import fcntl
import shutil
import sys
from pathlib import Path

import pytest
from support.waiting import eventually

from openssi.core import run

pytestmark = pytest.mark.integration

NO_PYTHON = "3.99\n"


def copy_inv(root: Path, tree: Path) -> None:
    shutil.copy(root / "inv", tree)
    (tree / "requirements.lock").write_text("")
    (tree / ".python-version").write_text(NO_PYTHON)


def said(tree: Path) -> tuple[int, str]:
    code, out, err = run.run_status([tree / "inv", "--list"], timeout=600)
    return code, (out + err).decode()


def test_a_tree_that_was_moved_gets_a_venv_of_its_new_place(root: Path, tmp_path: Path) -> None:
    tree = tmp_path / "here"
    venv = tree / "out/venv"
    (venv / "bin").mkdir(parents=True)
    copy_inv(root, tree)
    (venv / "stamp.lock").write_text("")
    (venv / "stamp.python").write_text(NO_PYTHON)
    (venv / "pyvenv.cfg").write_text(f"home = /usr/bin\ncommand = /usr/bin/python3 -m venv {venv}\n")
    program = venv / "bin/python"
    program.write_text(f"#!{venv}/bin/python3\n")
    program.chmod(0o755)
    (venv / "bin/python3").symlink_to("/bin/echo")
    assert said(tree) == (0, f"{program} -m openssi_build.tasks.program --search-root {tree} --install --list\n")
    moved = tree.rename(tmp_path / "there")
    code, text = said(moved)
    # The lock of this tree has no invoke, so that it ends there; but the venv is that of the place.
    assert code == 1
    assert text.startswith(f"./inv makes {moved}/out/venv from requirements.lock\n")
    assert f" -m venv {moved}/out/venv\n" in (moved / "out/venv/pyvenv.cfg").read_text()


def test_the_python_of_python_version_is_taken_where_it_runs_and_else_debian_s(root: Path, tmp_path: Path) -> None:
    copy_inv(root, tmp_path)
    own = tmp_path / "python3.98"
    own.symlink_to(Path(sys.executable).resolve())
    shim = tmp_path / "python3.99"  # as pyenv has one for a version that is not selected
    shim.write_text("#!/bin/sh\nexit 127\n")
    shim.chmod(0o755)
    for version, python in (("3.98\r\n", own), (NO_PYTHON, "/usr/bin/python3")):
        (tmp_path / ".python-version").write_text(version)
        run.run_status([tmp_path / "inv", "--list"], env={"PATH": f"{tmp_path}:{run.PATH}"}, timeout=600)
        assert f"\ncommand = {python} -m venv " in (tmp_path / "out/venv/pyvenv.cfg").read_text()


def test_a_second_call_waits_for_the_one_that_installs(root: Path, tmp_path: Path) -> None:
    copy_inv(root, tmp_path)
    log = tmp_path / "log"
    (tmp_path / "out").mkdir()
    with (tmp_path / "out/venv.lock").open("w") as first:
        fcntl.flock(first, fcntl.LOCK_EX)
        second = run.start_program([tmp_path / "inv", "--list"], log_to=log)
        eventually(lambda: "./inv " in log.read_text(), "a line of the second call", log=log)
        assert log.read_text() == "./inv waits for another ./inv, which is installing\n"
        assert not (tmp_path / "out/venv").exists()
    second.wait()
    assert (tmp_path / "out/venv/stamp.lock").exists()


def test_python_is_installed_with_its_reason_and_a_failure_is_one_line(root: Path, tmp_path: Path) -> None:
    (tmp_path / "packaging").mkdir()
    copy_inv(root, tmp_path)
    programs = {
        "dpkg-query": "echo not-installed",
        "packaging/install-packages": 'echo "apt: $*"; exit 100',
        "sudo": '"$@"',
    }
    for name, script in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    code, out, err = run.run_status([tmp_path / "inv"], env={"PATH": f"{tmp_path}:{run.PATH}"})
    *_, reason, install, error = err.decode().splitlines()
    assert (code, out) == (1, b"")
    assert (reason, install) == ("  python3-venv  the toolchain runs in a venv", "apt: python3-venv")
    assert error.startswith("error: apt-get failed")


def test_tasks_and_flags_are_completed(root: Path) -> None:
    script = """source <(./inv --print-completion-script bash)
    for words in "./inv build-r" "./inv publish --dr"; do
        COMP_WORDS=($words)
        "$(complete -p ./inv | sed 's/.*-F \\([^ ]*\\) .*/\\1/')" ./inv "${COMP_WORDS[-1]}"
        echo "${COMPREPLY[@]}"
    done"""
    assert run.output(["bash", "-c", script], cwd=root, timeout=600) == b"build-repo\n--dry-run\n"
