"""The project's own checks: the linters, and the tests, the cheapest first."""

from __future__ import annotations

import os
import random
import re
import shutil
import tempfile
from contextlib import ExitStack
from pathlib import Path

from openssi.core.errors import Error
from openssi.core.run import find_program, run, run_interactive, start_program, stop_program
from openssi_build.dev.file_runs import Piece, collect_test_files, run_test_files, select_shard
from openssi_build.packages.source_package import list_checkout_files
from openssi_build.project import Project

_WORKFLOW = ".github/workflows/ci.yml"
_ACTIONLINT = "actionlint=1.7"  # of the channel conda-forge: Debian does not have it
# A script without the suffix .sh is recognised by its first line; one that is sourced, such as a hook of the initrd, names its shell there.
_SHEBANG = re.compile(rb"#!\s*/(usr/)?bin/(env )?(ba|da)?sh\b|# shellcheck shell=")


def source_files(root: Path) -> list[Path]:
    """Return the files below ``root`` that git tracks or would add, without symbolic links, sorted."""
    paths = [root / name for name in list_checkout_files(root, "--cached", "--others", "--exclude-standard")]
    return sorted(path for path in paths if path.is_file() and not path.is_symlink())


def _is_shell(path: Path) -> bool:
    if path.suffix == ".sh":
        return True
    with path.open("rb") as stream:
        return _SHEBANG.match(stream.read(64)) is not None


def lint_commands(root: Path) -> dict[str, list[str | Path]]:
    """Return the command of every linter over the tree below ``root``, by its name."""
    paths = source_files(root)
    return {
        "ruff check": ["ruff", "check", "--quiet", "."],
        "ruff format": ["ruff", "format", "--quiet", "--check", "."],
        "mypy": ["mypy", "--no-error-summary"],
        "shellcheck": ["shellcheck", "--external-sources", "--source-path=SCRIPTDIR", *filter(_is_shell, paths)],
        "codespell": ["codespell", *paths],
        "lint-imports": ["lint-imports", "--no-cache"],
    }


def run_linters(project: Project) -> None:
    """Run every linter over the checkout; raises Error naming those that failed."""
    commands = lint_commands(project.root)
    if actionlint := find_actionlint(project):
        commands["actionlint"] = [actionlint, _WORKFLOW]
    environment = {**os.environ, "PYTHONPATH": "src"}
    with tempfile.TemporaryDirectory() as logs, ExitStack() as stack:
        processes = {}
        for name, argv in commands.items():  # side by side: mypy takes as long as all others together
            processes[name] = start_program(argv, cwd=project.root, env=environment, log_to=Path(logs, name))
            stack.callback(stop_program, processes[name])
        failed = [name for name, process in processes.items() if process.wait() != 0]
        for name in failed:
            project.say(Path(logs, name).read_text(errors="replace").rstrip())
    if failed:
        raise Error(f"lint: {', '.join(failed)}")


def find_actionlint(project: Project) -> Path | None:
    """Return actionlint: that of this machine, or one that micromamba installs in out/actionlint; print why there is none."""
    if program := find_program("actionlint"):
        return program
    directory = project.out / "actionlint"
    installed = directory / "bin/actionlint"
    if installed.exists():
        return installed
    unchecked = f"warning: {_WORKFLOW} is not checked by actionlint"
    micromamba = find_program("micromamba")
    if micromamba is None:
        project.say(f"{unchecked}: neither it nor micromamba is installed")
        return None
    shutil.rmtree(directory, ignore_errors=True)  # of an interrupted call
    argv: list[str | Path] = [micromamba, "create", "--yes", "--prefix", directory, "--channel", "conda-forge"]
    try:
        run([*argv, _ACTIONLINT], log_to=project.log / "actionlint.log", timeout=300)
    except Error as problem:
        project.say(f"{unchecked}: {problem}")
        return None
    return installed


# The tests of each part of inv fuzz, the option for how often, and its default.
_RANDOM_TESTS = {
    "repository": ("tests/integration/publish/test_mutated_repository.py", "--mutations", 20_000),
    "packages": ("tests/integration/packages/test_generated_packages.py", "--packages", 1000),
    "writers": ("tests/integration/repository/test_killed_operations.py", "--kills", 1000),
    "failover": ("tests/failover/test_random_losses.py", "--losses", 50),
}
# Of the random inputs, without --exhaustive; that has the defaults of tests/conftest.py.
_FEWER = ("--mutations=100", "--packages=50", "--kills=20")
_EXTRA = "failover"  # a dozen boots of Debian: only when it is named
_SUITES = ("unit", "integration", "boot", _EXTRA)  # the directories of tests


def run_tests(
    project: Project, *, only: str = "", match: str = "", exhaustive: bool = False, piece: Piece | None = None
) -> None:
    """Run the tests whose names match ``match``: those of ``only`` (a directory or a file), or the linters and all but failover.

    Tests that are marked as exhaustive run with ``exhaustive``, or when they match. The long tests, which are those of
    ``exhaustive`` and of failover, run file by file and are recorded, unless ``match`` takes a part; ``piece`` bounds them.
    """
    piece = piece or Piece()
    check_test_choice(project.root, only, match, piece, exhaustive=exhaustive)
    only = only.removeprefix("tests/")
    if not only:
        run_linters(project)
    if _is_long(only, match, exhaustive=exhaustive):
        names = [_select(only)] if only.endswith(".py") else collect_test_files(project, [_select(only)])
        run_test_files(project, names, piece, workers=_count_workers(only))
        return
    if run_interactive(pytest_command(only, match, exhaustive=bool(match)), cwd=project.root) != 0:
        raise Error("tests failed")
    if not match and only.partition("/")[0] != "unit":
        project.say("left out: the tests that are marked as exhaustive; --exhaustive adds them")


def _is_long(only: str, match: str, *, exhaustive: bool) -> bool:
    return (exhaustive or only.partition("/")[0] == _EXTRA) and not match


def check_test_choice(root: Path, only: str, match: str, piece: Piece, *, exhaustive: bool) -> None:
    """Raise Error if run_tests() cannot take these arguments in the checkout ``root``."""
    only = only.removeprefix("tests/")
    is_file = only.endswith(".py") and (root / "tests" / only).is_file()
    if only and only not in _SUITES and not (only.partition("/")[0] in _SUITES and is_file):
        raise Error(f"--only {only}: expected one of {', '.join(_SUITES)}, or a file of one")
    if piece.minutes < 0:
        raise Error(f"--minutes {piece.minutes}: expected a number from 1 on")
    select_shard([], piece.shard)
    if piece != Piece() and not _is_long(only, match, exhaustive=exhaustive):
        raise Error("--fresh, --minutes, --shard: expected with --exhaustive or --only failover, and without --match")


def check_random_tests(part: str, times: int, seed: int) -> None:
    """Raise Error if run_random_tests() cannot take these arguments."""
    if part not in _RANDOM_TESTS:
        raise Error(f"fuzz: '{part}': expected one of {', '.join(_RANDOM_TESTS)}")
    if times < 1 and times != -1:
        raise Error(f"--times {times}: expected a number from 1 on")
    if seed < 0:
        raise Error(f"--seed {seed}: expected a number from 0 on")


def run_random_tests(project: Project, part: str, times: int, seed: int) -> None:
    """Run the tests of ``part`` with ``times`` random inputs (-1: its default), from ``seed`` on (0: a new one), and print the counts."""
    check_random_tests(part, times, seed)
    tests, option, usual = _RANDOM_TESTS[part]
    times = usual if times == -1 else times
    seed = seed or random.SystemRandom().randrange(1, 1_000_000_000)
    argv = ["python", "-m", "pytest", "-q", "--capture=no", "--timeout=0", tests, f"{option}={times}", f"--seed={seed}"]
    if run_interactive(argv, cwd=project.root) != 0:
        raise Error(
            f"fuzz {part}: a test failed",
            hint=f"it names the seed: inv fuzz {part} --times TIMES --seed SEED repeats it",
        )


def pytest_command(only: str, match: str, *, exhaustive: bool) -> list[str]:
    """Return the command that runs the tests of ``only`` whose names match ``match``, and prints the slowest at the end."""
    # Whole files, in the order of tests/conftest.py.
    parallel = ["-n", str(_count_workers(only)), "--dist", "loadfile", "--no-loadscope-reorder"]
    times = ["--durations=25", "--durations-min=0.5", "--file-times=out/log/test-times.txt"]
    selection = [_select(only), *(["-k", match] if match else [])]
    selection += [] if exhaustive else [*_FEWER, "-m", "not exhaustive"]
    return ["python", "-m", "pytest", *parallel, *times, *selection]


def _select(only: str) -> str:
    return f"tests/{only}" if only else f"--ignore=tests/{_EXTRA}"


def _count_workers(only: str) -> int:
    # Each file of failover has a cluster, whose watchdogs reset a machine that another cluster starves.
    if only == _EXTRA or only.endswith(".py"):
        return 1
    # One more than there are processors: many tests wait for a guest.
    # Not more: a guest that gets little time spends most of it on its timers.
    return (os.cpu_count() or 1) + (only != "unit")
