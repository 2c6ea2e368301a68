"""The command line of `./inv`."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from invoke.collection import Collection
from invoke.context import Context
from invoke.tasks import task
from support.toolchain.tasks import ENVIRONMENT, PROGRAM, tasks_by_name
from support.tools import ROOT

import openssi
from openssi.core.errors import Error
from openssi_build import keep
from openssi_build.tasks import program
from openssi_build.tasks.program import InvProgram, with_flags
from openssi_build.tasks.site_program import SiteProgram

Inv = Callable[..., tuple[int, str, str]]


@pytest.fixture
def inv(capsys: pytest.CaptureFixture[str]) -> Inv:
    """Return the function that runs inv in this process: its exit status, what it prints, and its errors."""

    def run_inv(*words: str) -> tuple[int, str, str]:
        with pytest.raises(SystemExit) as ending:
            InvProgram(name="inv", binary="inv").run(["inv", "--search-root", str(ROOT), *words])
        return int(ending.value.code or 0), *capsys.readouterr()

    return run_inv


def test_each_task_is_one_line_of_the_list(inv: Inv) -> None:
    heading, *lines = [line for line in inv("--list")[1].splitlines() if line]
    assert heading == "Available tasks:"
    assert len(lines) > 20
    assert [line for line in lines if not re.fullmatch(r"  [a-z-]+ +[A-Z].*\S", line) or len(line) > 80] == []


def test_the_version_is_the_project_s(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr("sys.argv", ["inv", "--version"])
    with pytest.raises(SystemExit):
        program.main()
    assert capsys.readouterr().out == f"inv {openssi.__version__}\n"


def test_help_stands_where_a_word_is_due(inv: Inv) -> None:
    _, text, _ = inv("serve-netboot", "--help")
    assert "Usage: inv" in text
    assert "--interface=STRING" in text


def test_every_flag_is_explained() -> None:
    tasks = tasks_by_name()
    assert len(tasks) > 20
    flags = {f"{name} --{flag.name}": flag.help for name, task in tasks.items() for flag in task.get_arguments()}
    assert [name for name, text in flags.items() if not text] == []
    for name in ("nics --card", "keys --action", "rollback --number", "bench --part", "verify-repo --repo"):
        assert f"; may be given without --{name.split('--')[1]}" in str(flags[name])


def test_each_task_that_reports_can_do_so_in_json() -> None:
    tasks = tasks_by_name()
    reports = {name for name, task in tasks.items() if (task.__doc__ or "").startswith(("Check ", "List", "Show "))}
    assert len(reports) > 7
    flags = {name: {flag.name for flag in tasks[name].get_arguments()} for name in (reports - {"lint"}) | {"rebuild"}}
    assert [name for name, names in flags.items() if "json" not in names] == []


def test_a_flag_with_a_number_says_so_and_those_of_addresses_name_every_kind(inv: Inv) -> None:
    assert re.search(r"^  -n INT, --nodes=INT\b", inv("lab", "--help")[1], re.MULTILINE)
    assert re.search(r"--number=INT\b", inv("rollback", "--help")[1])
    for name in ("publish", "pull"):
        _, text, _ = inv(name, "--help")
        assert [scheme for scheme in ("s3", "gs", "az") if f"{scheme}://" not in text] == []


def test_verbose_and_help_are_short_flags_of_no_task() -> None:
    short = {
        name: {word for flag in task.get_arguments() for word in flag.names} for name, task in tasks_by_name().items()
    }
    assert {name: words for name, words in short.items() if words & {"v", "h"}} == {}


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_a_task_that_is_ended_by_a_signal_cleans_up(number: int, capsys: pytest.CaptureFixture[str]) -> None:
    seen = []

    @task
    def probe(_: Context) -> None:
        try:
            os.kill(os.getpid(), number)
            time.sleep(600)
        finally:
            seen.append("cleaned up")

    before = signal.signal(number, signal.SIG_DFL)  # it is ignored where the tests run with nohup
    try:
        with pytest.raises(SystemExit) as ending:
            InvProgram(name="inv", binary="inv", namespace=Collection(probe)).run(["inv", "probe"])
    finally:
        signal.signal(number, before)
    assert (ending.value.code, capsys.readouterr().err, seen) == (130, "interrupted\n", ["cleaned up"])


def test_a_word_after_a_task_is_the_value_of_its_flag() -> None:
    words = tasks_by_name()
    assert with_flags(["bench", "repo", "--times", "1"], words) == ["bench", "--part", "repo", "--times", "1"]
    assert with_flags(["bench", "--times", "1"], words) == ["bench", "--times", "1"]
    assert with_flags(["lint", "nics", "8086:100e"], words) == ["lint", "nics", "--card", "8086:100e"]
    assert with_flags(["bench", "bench"], words) == ["bench", "--part", "bench"]
    assert with_flags([], words) == []
    assert with_flags(["add", "one.deb", "two.deb", "--keep"], words) == [
        "add", "--files", "one.deb", "--files", "two.deb", "--keep",
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("typed", "read"),
    [
        ("add --suite trixie-testing --component extra FILE", "add --suite trixie-testing --component extra --files FILE"),
        ("add one.deb --suite=x two.deb", "add --files one.deb --suite=x --files two.deb"),
        ("withdraw --why leaked tool=1.0", "withdraw --why leaked --package tool=1.0"),
        ("withdraw -w lint tool=1.0", "withdraw -w lint --package tool=1.0"),
        ("promote --from A --to B --dry-run tool", "promote --from A --to B --dry-run --names tool"),
        ("rollback --suite trixie 1", "rollback --suite trixie --number 1"),
        ("rollback --number 1 2", "rollback --number 1 2"),
        ("verify-repo --quick publish --to site", "verify-repo --quick publish --to site"),
        ("publish --to bench lint", "publish --to bench lint"),
    ],
)  # fmt: skip
def test_words_may_follow_the_flags_of_a_task(typed: str, read: str) -> None:
    assert with_flags(typed.split(), tasks_by_name()) == read.split()


@pytest.mark.parametrize(
    ("words", "variable", "kept"),
    [(["probe"], "", False), (["--keep", "probe"], "", True), (["probe", "--keep"], "0", True), (["probe"], "1", True)],
)
def test_what_failed_is_kept_by_a_flag_or_a_variable(
    words: list[str], variable: str, kept: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = []

    @task
    def probe(_: Context) -> None:
        seen.append([keep.keeps_failures(ending) for ending in (Error, KeyboardInterrupt, None)])

    monkeypatch.setenv(keep.VARIABLE, variable)
    InvProgram(name="inv", binary="inv", namespace=Collection(probe)).run(["inv", *words], exit=False)
    assert seen == [[kept, False, False]]


def test_old_package_lists_are_used_after_a_flag(monkeypatch: pytest.MonkeyPatch) -> None:
    seen = []

    @task
    def probe(_: Context) -> None:
        seen.append(os.environ["OPENSSI_OFFLINE"])

    monkeypatch.setenv("OPENSSI_OFFLINE", "0")
    for words in (["probe"], ["--offline", "probe"]):
        InvProgram(name="inv", binary="inv", namespace=Collection(probe)).run(["inv", *words], exit=False)
    assert seen == ["0", "1"]


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (["publish"], "openssi.toml: no [[publish]] tables: expected a target (add a table, or give an address"),
        (["pull"], "openssi.toml: no [[publish]] tables: expected a target"),
        (["serve-netboot"], "inv serve-netboot: expected --interface: the interface"),
        (["publish", "--to"], "--to needed value and was not given one; inv --help TASK"),
        (["build-repo", "--strikt"], "No idea what '--strikt' is; inv --help TASK"),
        (["build-repo", "--dry"], "No idea what '--dry' is; inv --help TASK"),
        (["buildrepo"], "No idea what 'buildrepo' is; inv --help TASK"),
        (["--help", "nosuch"], "No idea what 'nosuch' is; inv --help TASK"),
        (["--list", "-F", "xml"], "--list-format xml: expected one of flat, nested, json; "),
        (["lab", "--nodes", "three"], "--nodes three: expected a number; inv --help TASK"),
    ],
)
def test_a_usage_error_is_one_line_with_status_2(inv: Inv, words: list[str], error: str) -> None:
    code, out, err = inv(*words)
    assert (code, out) == (2, "")
    (line,) = err.splitlines()
    assert line.startswith(f"error: {error}")


def test_a_misspelt_task_gets_the_nearest_name(inv: Inv) -> None:
    assert inv("build-rep")[2].endswith(" (did you mean build-repo?)\n")
    assert "did you mean" not in inv("compile")[2]


@pytest.mark.parametrize("unbuffered", ["", "1"])
@pytest.mark.parametrize("line", ["--list", "lab-status --json"])
def test_output_that_nobody_reads_ends_the_program_silently(line: str, unbuffered: str) -> None:
    reading, writing = os.pipe()
    os.close(reading)
    environment = {**os.environ, **ENVIRONMENT, "PYTHONUNBUFFERED": unbuffered}
    with os.fdopen(writing, "wb") as output:
        ended = subprocess.run([*PROGRAM, *line.split()], stdout=output, stderr=subprocess.PIPE, env=environment)
    assert (ended.returncode, ended.stderr) == (141, b"")


def test_another_broken_pipe_is_not_hidden(capfd: pytest.CaptureFixture[str]) -> None:
    @task
    def probe(_: Context) -> None:
        raise BrokenPipeError

    with pytest.raises(BrokenPipeError):
        InvProgram(name="inv", binary="inv", namespace=Collection(probe)).run(["inv", "probe"])


def test_the_flags_of_init_are_explained_after_its_name_too(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        SiteProgram().run(["openssi-build", "--search-root", str(tmp_path), "init", "--help"])
    assert re.search(r"--uri=STRING +the address", capsys.readouterr().out)


@pytest.mark.parametrize(
    ("line", "flag", "value"),
    [
        ("nics --wanted e1000", "card", "e1000"),
        ("nic-drivers -w e1000", "pattern", "e1000"),
        ("serve-netboot eth1", "interface", "eth1"),
        ("pull site", "from_", "site"),
        ("qualify -v 6.12.48-1", "version", "6.12.48-1"),
        ("qualify -v", "version", ""),
    ],
)
def test_a_line_of_the_first_release_sets_the_same_flag(line: str, flag: str, value: str) -> None:
    inv = InvProgram(name="inv", binary="inv")
    inv.create_config()
    inv.parse_core(["inv", "--search-root", str(ROOT), *line.split()])
    inv.parse_collection()
    inv.parse_tasks()
    assert [call.as_kwargs[flag] for call in inv.tasks] == [value]
    assert inv.args["verbose"].value == (line == "qualify -v")
