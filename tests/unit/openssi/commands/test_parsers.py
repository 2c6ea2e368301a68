"""The options that all commands share."""

from __future__ import annotations

import json
import logging
import subprocess
import sys
from pathlib import Path

import pytest
from support.cluster.commands import invoke
from support.tools import ROOT, STUBS

import openssi
from openssi.cluster.membership import load_figures
from openssi.cluster.membership.load_figures import Load
from openssi.commands import (
    clustername,
    clusternode_getstate,
    clusternode_num,
    fastnode,
    loads,
    ssi_addnode,
    ssi_service,
    where_pid,
)
from openssi.commands.completions import stub_table
from openssi.commands.parsers import load_parser
from openssi.core import run

COMMANDS = sorted(
    path.stem
    for path in (ROOT / "src/openssi/commands").glob("*.py")
    if "make_parser(" in path.read_text() and path.stem != "parsers"
)


@pytest.mark.parametrize("module", COMMANDS)
def test_every_command_has_the_common_options_and_a_help_for_each(module: str) -> None:
    parser = load_parser(module)
    options = {option for action in parser._actions for option in action.option_strings}
    assert {"--help", "--version", "-v", "--verbose"} <= options
    assert all(action.help for action in parser._actions)
    assert parser.description


def test_every_stub_has_help_and_version() -> None:
    for stub in STUBS:
        assert {"--help", "--version"} <= set(stub_table(stub).options), stub.name


@pytest.mark.parametrize("name", ["ssi-addnode", "openssi-config-node"])
def test_the_old_name_of_ssi_addnode_is_its_own(name: str) -> None:
    version = run.output(
        [sys.executable, *ROOT.glob(f"node/*/usr/sbin/{name}"), "--version"], env={"PYTHONPATH": str(ROOT / "src")}
    )
    assert version.decode() == f"{name} (OpenSSI) {openssi.__version__}\n"


def test_every_internal_program_has_help_and_version() -> None:
    programs = filter(Path.is_file, (ROOT / "node/tools/usr/lib/openssi").iterdir())
    stubs = [path for path in programs if b"call_main(" in path.read_bytes()]
    assert {"exchange-loads", "hold-service-address", "record-transitions", "refresh"} <= {stub.name for stub in stubs}
    for stub in stubs:
        assert {"--help", "--version"} <= set(stub_table(stub).options), stub.name


def test_verbose_prints_the_commands(monkeypatch: pytest.MonkeyPatch) -> None:
    logger = logging.getLogger("openssi.run")
    monkeypatch.setattr(logger, "handlers", [])
    monkeypatch.setattr(logger, "level", logger.level)
    options = load_parser("ssi_ksync").parse_args(["-v"])
    assert options.verbose is True
    assert logger.handlers


@pytest.mark.parametrize(
    ("module", "words", "record"),
    [
        (clustername, [], {"name": "galaxy"}),
        (clusternode_num, [], {"number": 1}),
        (clusternode_getstate, ["earth"], {"number": 2, "state": "UP"}),
        (fastnode, [], {"number": 2}),
        (loads, [], [{"number": 1, "load": 150, "tasks": 9}, {"number": 2, "load": 10, "tasks": 9}]),
        (loads, ["-n", "1-2", "-x", "sun"], [{"number": 2, "load": 10, "tasks": 9}]),
        (loads, ["-x", "2"], [{"number": 1, "load": 150, "tasks": 9}]),
        (loads, ["-n", "earth"], [{"number": 2, "load": 10, "tasks": 9}]),
        (where_pid, ["1"], {"pid": 1, "number": 1}),
        (ssi_addnode, ["--waiting"], []),
        (ssi_service, [], []),
    ],
)
def test_reports_are_json_on_request(
    cluster_tree: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    module: object,
    words: list[str],
    record: object,
) -> None:
    figures = {number: Load(number, load, 1, 1, 9, 9, 9, "6.12", 9, 4e9) for number, load in ((1, 1.5), (2, 0.1))}
    (cluster_tree / load_figures.FILE).write_text(load_figures.format_loads(figures))
    assert invoke(monkeypatch, module, *words, "--json") == 0
    assert json.loads(capsys.readouterr().out) == record


def test_a_usage_error_is_one_line(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as end:
        load_parser("ssi_create").parse_args(["--no-such\noption"])
    assert end.value.code == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert line == "ssi-create: error: unrecognized arguments: --no-such option (see ssi-create --help)"


@pytest.mark.parametrize("command", ["cluster", "clustername", "clusternode_num", "fastnode", "loads"])
def test_a_quick_command_does_not_load_what_starts_programs(command: str) -> None:
    script = f"import sys, openssi.commands.{command}; print(sorted({{'logging', 'subprocess'}} & set(sys.modules)))"
    argv = [sys.executable, "-c", script]
    result = subprocess.run(argv, env={"PYTHONPATH": str(ROOT / "src")}, capture_output=True, text=True, check=True)
    assert result.stdout == "[]\n"


def test_no_command_loads_the_network_libraries_before_it_needs_them() -> None:
    imports = "; ".join(f"import openssi.commands.{path.stem}" for path in ROOT.glob("src/openssi/commands/[a-z]*.py"))
    script = f"import sys; {imports}; print(sorted({{'email', 'http', 'ssl'}} & set(sys.modules)))"
    argv = [sys.executable, "-c", script]
    result = subprocess.run(argv, env={"PYTHONPATH": str(ROOT / "src")}, capture_output=True, text=True, check=True)
    assert result.stdout == "[]\n"


@pytest.mark.parametrize(("value", "loaded"), [("1", "True"), ("0", "False"), ("", "False")])
def test_a_variable_that_switches_the_log_off_loads_nothing(value: str, loaded: str) -> None:
    script = "import sys; from openssi.commands import call_main; call_main(lambda _: 0, 'x'); print('logging' in sys.modules)"
    environment = {"PYTHONPATH": str(ROOT / "src"), "OPENSSI_DEBUG": value}
    result = subprocess.run([sys.executable, "-c", script], env=environment, capture_output=True, text=True, check=True)
    assert result.stdout == f"{loaded}\n"


@pytest.mark.parametrize(("value", "printed"), [("1", True), ("0", False)])
def test_the_environment_switches_the_log_of_commands_on(value: str, printed: bool, cluster_tree: Path) -> None:
    environment = {"PATH": "/usr/bin:/bin", "PYTHONPATH": str(ROOT / "src"), "OPENSSI_ROOT": str(cluster_tree)}
    argv = [sys.executable, str(ROOT / "node/tools/usr/bin/onall"), "-t", "9", "true"]
    result = subprocess.run(argv, env={**environment, "OPENSSI_DEBUG": value}, capture_output=True, text=True)
    assert ("+ exec timeout" in result.stderr) is printed
