"""The linters, and the hooks of a commit, which are some of them."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from support.toolchain.workflows import load

from openssi.core import run
from openssi_build.dev import checks
from openssi_build.project import Project


def test_lint_looks_at_new_files_and_at_none_that_git_ignores(tmp_path: Path) -> None:
    run.run(["git", "init", "--quiet", tmp_path])
    (tmp_path / ".gitignore").write_text("out/\n")
    (tmp_path / "out").mkdir()
    for name in ("script", "notes.md", "out/made.md"):
        (tmp_path / name).write_text("#!/bin/sh\n")
    (tmp_path / "link.md").symlink_to("notes.md")
    paths = [tmp_path / name for name in (".gitignore", "notes.md", "script")]
    assert checks.source_files(tmp_path) == paths
    assert checks.lint_commands(tmp_path)["codespell"] == ["codespell", *paths]


def test_the_hooks_of_the_initrd_are_shellchecked_with_the_part_that_runs_them(root: Path) -> None:
    hooks = {
        *root.glob("node/failover/usr/share/openssi/failover/layer/lib/openssi/hooks/*/*"),
        root / "initrd/parts/hooks.sh",
    }
    assert len(hooks) > 1
    assert hooks <= set(checks.lint_commands(root)["shellcheck"])


def test_hooks_of_a_commit_are_linters_with_the_same_flags(root: Path) -> None:
    linters = checks.lint_commands(root)
    hooks = [hook for repo in load(root / ".pre-commit-config.yaml")["repos"] for hook in repo["hooks"]]
    assert {"ruff check", "ruff format", "shellcheck", "codespell"} == {hook["name"] for hook in hooks}
    for hook in hooks:
        # A hook gets the names of files, excluded ones too, and prints the reason why it refuses them.
        words = hook["entry"].replace(" --force-exclude", "").split()
        assert hook["language"] == "system"
        assert [Path(words[0]).name, *words[1:]] == [
            word for word in linters[hook["name"]][: len(words) + 1] if word != "--quiet"
        ][: len(words)]


def test_whole_files_are_tested_in_our_order_and_the_slowest_tests_are_printed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.cpu_count", lambda: 2)
    command = ["python", "-m", "pytest", "-n", "3", "--dist", "loadfile", "--no-loadscope-reorder"]
    command += ["--durations=25", "--durations-min=0.5", "--file-times=out/log/test-times.txt"]
    assert checks.pytest_command("", "", exhaustive=True) == [*command, "--ignore=tests/failover"]
    chosen = ["tests/boot", "-k", "a and b", "--mutations=100", "--packages=50", "--kills=20", "-m", "not exhaustive"]
    assert checks.pytest_command("boot", "a and b", exhaustive=False) == [*command, *chosen]
    assert checks.pytest_command("failover", "", exhaustive=False)[3:5] == ["-n", "1"]


def test_a_workflow_that_cannot_be_checked_is_named_with_the_reason(
    project: Project, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run, "PATH", str(tmp_path))
    lines: list[str] = []
    project = replace(project, results=tmp_path / "out", say=lines.append)
    unchecked = "warning: .github/workflows/ci.yml is not checked by actionlint: "
    assert checks.find_actionlint(project) is None
    assert lines.pop() == f"{unchecked}neither it nor micromamba is installed"
    (tmp_path / "micromamba").write_text("#!/bin/sh\nexit 1\n")
    (tmp_path / "micromamba").chmod(0o755)
    assert checks.find_actionlint(project) is None
    assert lines.pop() == f"{unchecked}micromamba: exit status 1: see {tmp_path / 'out/log/actionlint.log'}"
    (tmp_path / "micromamba").rename(tmp_path / "actionlint")
    assert checks.find_actionlint(project) == tmp_path / "actionlint"
