"""ssi-shutdown on some nodes, and on one after the other, in a cluster of four that is played here."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest
from support.cluster.commands import invoke
from support.cluster.played_machines import VERBS, Machines

from openssi.cluster.membership import ending_nodes, serf
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.commands import ssi_shutdown
from openssi.core import files, run
from openssi.core.errors import Error


@pytest.mark.parametrize(
    "line", ["--rolling -x 4", "--rolling -w @up -x 4", "--rolling -w 1-3", "-r -x 4", "-r -w @up -x 4"]
)
def test_the_init_node_stays_up_with_the_nodes_that_are_left_out(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == 0
    assert machines.events == ["reboot 2", "reboot 3"]


@pytest.mark.parametrize("line", ["--rolling -w 1", "-r -w 1-3", "-r -x 2-4"])
def test_the_init_node_is_refused_while_others_need_it(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == 1
    assert machines.events == []


@pytest.mark.parametrize(
    ("line", "program"), [("-h", "systemd-run"), ("-h -n 3", "ssi-shutdown"), ("-h --dry-run", "ssi-shutdown")]
)
def test_the_end_of_the_cluster_does_not_depend_on_the_node_where_it_is_typed(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, line: str, program: str
) -> None:
    (machines.root / "run/ssi/nodenum").write_text("2\n")

    def run_interactive(argv: list[str], **_: object) -> int:
        machines.events += argv[1:3]
        return 0

    monkeypatch.setattr("openssi.core.run.run_interactive", run_interactive)
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == 0
    assert machines.events == ["1", program]


def test_a_refusal_of_the_init_node_is_shown_where_the_command_is_typed(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def refuse(number: int, argv: list[str]) -> list[str]:
        raise Error(f"node {number}: {' '.join(argv)}")

    (machines.root / "run/ssi/nodenum").write_text("4\n")
    monkeypatch.setattr(remote_commands, "ask_node", refuse)
    monkeypatch.setattr("openssi.core.run.run_interactive", lambda *_, **__: 0)
    assert invoke(monkeypatch, ssi_shutdown, "-r") == 1
    assert "node 1: ssi-shutdown --dry-run -r" in capsys.readouterr().err


@pytest.mark.parametrize(("line", "looks"), [("-h", 3), ("-h -t 0.000001", 1), ("-r", 1)])
def test_the_init_node_waits_for_a_node_that_is_down_but_still_runs(
    line: str, looks: int, machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    def is_answering(address: str) -> bool:
        if address != "10.0.0.3":
            return False
        if line != "-r":  # then it is up again
            machines.off.add(3)
        machines.events.append("look")
        return machines.events.count("look") < 3

    monkeypatch.setattr(ending_nodes, "is_answering", is_answering)
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == 0
    assert machines.events[3:] == [*["look"] * looks, "reboot 1" if line == "-r" else "poweroff 1"]


def test_the_init_node_waits_for_a_node_that_has_left_before_the_command(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.off.add(3)
    monkeypatch.setattr(ending_nodes, "is_answering", lambda address: address == "10.0.0.3")
    assert invoke(monkeypatch, ssi_shutdown, "-h", "-t", "0.000001") == 0
    assert capsys.readouterr().out.endswith("node 3: still runs: continuing without it\nnode 1: poweroff\n")


@pytest.mark.parametrize(("more", "status"), [("", 0), ("-t 0.000001", 1), ("-t 0.000001 --force", 0)])
def test_the_power_off_of_one_node_is_waited_for(
    more: str, status: int, machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = [False, True, True]

    def is_answering(_: str) -> bool:
        machines.off.add(3)
        return answers.pop()

    monkeypatch.setattr(ending_nodes, "is_answering", is_answering)
    assert invoke(monkeypatch, ssi_shutdown, "-h", "-n", "3", *more.split()) == status
    assert len(answers) == (2 if more else 0)


@pytest.mark.parametrize(("line", "number"), [("-h", 1), ("-r", 3), ("-r -n 3", 3), ("--rolling", 3)])
def test_a_program_that_inhibits_a_shutdown_stops_it_before_it_begins_unless_it_is_forced(
    line: str, number: int, machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.inhibited = {number}
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == 1
    assert f"node {number}: a program inhibits" in capsys.readouterr().err
    assert machines.events == []
    assert invoke(monkeypatch, ssi_shutdown, *line.split(), "--force") == 0
    assert any(event.endswith(f" {number}") for event in machines.events)


def test_an_init_node_that_stays_up_is_no_success(machines: Machines, monkeypatch: pytest.MonkeyPatch) -> None:
    def run_on_nodes(numbers: list[int], argv: list[str], **_: object) -> list[NodeResult]:
        return [NodeResult(1, 1, b"refused")] if numbers == [1] else machines.run_on_nodes(numbers, argv)

    monkeypatch.setattr(parallel_commands, "run_on_nodes", run_on_nodes)
    assert invoke(monkeypatch, ssi_shutdown, "-h", "--force") == 1


def test_a_kernel_answers_with_or_without_a_server() -> None:
    assert ending_nodes.is_answering("127.0.0.9")
    assert not ending_nodes.is_answering("224.0.0.1")  # TCP sends nothing there


def test_a_forwarded_command_leaves_the_rest_of_a_script_alone(tmp_path: Path) -> None:
    files.write_file(tmp_path / remote_commands.ONNODE, "#!/bin/sh\ncat >/dev/null\n", mode=0o755)
    program = "from openssi.cluster.remote.remote_commands import *; forward_command(1, []); print(input())"
    environment = {"PATH": f"{tmp_path}:{os.defpath}", "PYTHONPATH": os.pathsep.join(sys.path)}
    assert run.output([sys.executable, "-c", program], env=environment, input=b"next line\n") == b"next line\n"


def test_a_node_that_refuses_to_shut_down_counts_as_up_again(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    states = {}

    def run_on_nodes(numbers: list[int], argv: list[str], **_: object) -> list[NodeResult]:
        if argv[-1] in VERBS:
            return [NodeResult(number, int(number != 2), b"") for number in numbers]
        if "set-state" in (line := " ".join(argv)):
            states.update(dict.fromkeys(numbers, line.split()[-1]))
        return machines.run_on_nodes(numbers, argv)

    monkeypatch.setattr(parallel_commands, "run_on_nodes", run_on_nodes)
    assert invoke(monkeypatch, ssi_shutdown, "-r") == 1
    assert states == {2: serf.SHUTDOWN, 3: serf.UP, 4: serf.UP}
