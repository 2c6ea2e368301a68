"""ssi-failover test --all with played nodes: the order of the steps, where it stops, and who goes on."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
from support.ha.played_engine import SETTINGS, call

from openssi.cluster.config import configuration
from openssi.cluster.failover import drill, fence_trial
from openssi.cluster.ha import failover_settings
from openssi.cluster.remote import remote_commands
from openssi.core.errors import Error

ALL = "ssi-failover test --all --yes"


@dataclass
class Played:
    """The HA nodes ``numbers``; the command is typed on node ``own``. ``orders`` has each move and fence."""

    root: Path
    own: int = 4
    numbers: tuple[int, ...] = (1, 2, 3)
    server: int = 1
    failing: str = ""
    warnings: list[str] = field(default_factory=list)
    orders: list[str] = field(default_factory=list)

    def answer(self, number: int, argv: list[str], **_: object) -> list[str]:
        if argv[1:] == ["--json"]:
            members = [{"number": n, "standby": False, "banned": False} for n in self.numbers]
            return [json.dumps({"members": members, "warnings": self.warnings})]
        order = f"finish on {number}" if "--finish" in argv else " ".join(argv[1:3])
        if order == self.failing:
            raise Error("node 2: still runs")
        assert order not in (f"test {self.server}", f"test {self.own}")
        self.server = int(argv[2]) if argv[1] == "move" else self.server
        self.orders.append(order)
        return ['{"fenced-s": 12.5}']


@pytest.fixture
def played(failover_tree, monkeypatch) -> Played:
    played = Played(failover_tree)
    monkeypatch.setattr(remote_commands, "ask_node", played.answer)
    monkeypatch.setattr(configuration, "this_node_number", lambda _: played.own)
    monkeypatch.setattr(configuration.Cluster, "init_node", property(lambda cluster: cluster.node(played.server)))
    monkeypatch.setattr(failover_settings, "is_member", lambda _: True)
    monkeypatch.setattr(fence_trial, "read_boot", lambda _, number: str(played.orders.count(f"test {number}")))
    monkeypatch.setattr(fence_trial, "await_up", lambda *_: None)
    return played


def test_each_node_is_fenced_once_and_the_root_ends_where_it_was(played, monkeypatch, capsys):
    assert call(ALL, monkeypatch) == 0
    assert played.orders == ["test 2", "test 3", "move 2", "test 1", "move 1"]
    table = capsys.readouterr().out
    assert re.search(r"^fence node 1 +12\.5 s +[\d.]+ s +[\d.]+ s  passed$", table, re.MULTILINE)
    assert table.count("passed") == 5
    assert re.search(r"^fence node 2 \.\.\.\n  ready again after \d+ s\nfence node 3 ", table, re.MULTILINE)
    assert "Your login ends" not in table


@pytest.mark.parametrize(
    ("own", "here", "heir", "there"),
    [
        (1, ["test 2", "test 3", "move 2"], 2, ["test 1", "move 1"]),
        (2, ["test 3", "move 2", "test 1", "move 1"], 1, ["test 2"]),
    ],
)
def test_another_node_fences_the_one_that_drills(own, here, heir, there, played, monkeypatch, capsys):
    played.own = own
    assert call(ALL, monkeypatch) == 0
    printed = capsys.readouterr().out
    assert f"Your login ends when node {own} is fenced" in printed and printed.endswith(f"{drill.FINISH}\n")
    played.own = heir
    assert call(f"{drill.FINISH} --yes", monkeypatch) == 0
    played.own = own
    capsys.readouterr()
    assert call(f"{drill.FINISH} --json", monkeypatch) == 0
    assert played.orders == [*here, f"finish on {heir}", *there]
    assert [step["verdict"] for step in json.loads(capsys.readouterr().out)] == ["passed"] * 5


def test_the_drill_ends_at_the_first_failure(played, monkeypatch, capsys):
    played.failing = "test 3"
    assert [call(ALL, monkeypatch), call(f"{drill.FINISH} --yes", monkeypatch)] == [1, 1]
    assert played.orders == ["test 2"]
    assert re.search(r"fence node 3 .* failed: node 2: still runs\nmove .* not run", capsys.readouterr().out)


def test_a_step_is_on_record_even_if_the_terminal_is_gone_after_it(played):
    def say(line):
        if played.orders:
            raise BrokenPipeError

    with pytest.raises(BrokenPipeError):
        drill.run_drill(played.root, [drill.DrillStep(drill.FENCE, 2)], say)
    assert [step.verdict for step in drill.read_drill(played.root)] == [drill.PASSED]


def test_nothing_is_reset_unasked_or_in_a_cluster_that_would_not_survive_it(played, monkeypatch, capsys):
    assert [call(f"ssi-failover test {more}", monkeypatch) for more in ("--all", "--all --dry-run", "--finish")] == [
        1,
        0,
        1,
    ]
    played.warnings = ["no other node can take the root now"]
    assert call(ALL, monkeypatch) == 1
    assert "not ready for a drill: no other node" in capsys.readouterr().err
    assert played.orders == []


def test_manual_fencing_is_left_out(played, monkeypatch, capsys):
    (played.root / failover_settings.SETTINGS).write_text(replace(SETTINGS, witnesses=()).text)
    played.numbers = (1, 2)
    assert call(ALL, monkeypatch) == 0
    assert played.orders == ["move 2", "move 1"]
    assert capsys.readouterr().out.count(drill.BY_HAND) == 2
