"""What the engine reports, as ssi-failover and monitoring see it: two nodes, with a witness outside or alone."""

from __future__ import annotations

import json
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.cluster import clusters
from support.cluster.commands import run_command

from openssi.cluster.checks import failover_checks, health
from openssi.cluster.config import configuration, fstab
from openssi.cluster.failover import enable
from openssi.cluster.ha import failover_settings, pacemaker, quorum
from openssi.cluster.ha.failover_settings import Copy, FailoverSettings
from openssi.cluster.membership import serf
from openssi.cluster.remote import remote_commands
from openssi.core import files, run

MAINTENANCE = "Pacemaker is in maintenance mode and will not fail over: repeat ssi-shutdown if that was interrupted"
FENCING = "Pacemaker is fencing node 2: if it is already back, it will restart again"
LAST = "2 of 3 votes: the next failure loses quorum and stops the cluster"
NO_SUCCESSOR = "no other node can take the root now"
BAN = '<ban id="cli-ban-root-on-node2" resource="root" node="node2"/>'
UNMANAGED = '<resource id="root" managed="false"/>'


@dataclass
class Engine:
    """``device`` has corosync's flags for the witness, if there is one; ``second_device`` those of node 2, if they differ.

    ``second`` has the attributes of node 2 in the XML of crm_mon, which has ``more``.
    """

    device: str = "A,V,NMW"
    second: str = 'online="true"'
    more: str = ""
    second_device: str = ""

    def run_on(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        clusters.make_members(root)
        settings = FailoverSettings("UUID=1", witness_host="10.0.0.9" if self.device else "")
        (root / failover_settings.SETTINGS).write_text(settings.text)
        report = f"""<result><nodes><node id="1" name="node1" online="true"/><node id="2" name="node2" {self.second}/></nodes>
            <resource id="root" role="Started"><node name="node1"/></resource>{self.more}</result>"""
        lines = [
            "Node ID:          1",
            f"Expected votes:   {3 if self.device else 2}",
            f"Quorum:           {2 if self.device else 1}  ",
            f"         1          1 {self.device:>10} node1 (local)",
            f"         2          1 {self.second_device or self.device:>10} node2" if self.second else "",
            "         0          1            Qdevice" if self.device else "",
        ]
        monkeypatch.setenv("OPENSSI_ROOT", str(root))
        monkeypatch.setattr(failover_settings, "is_member", lambda _: True)
        monkeypatch.setattr(serf, "read_members", lambda _: {})
        monkeypatch.setattr(remote_commands, "ask_node", lambda *_, **__: [])
        monkeypatch.setattr(enable, "is_layer_current", lambda *_: True)
        monkeypatch.setattr(pacemaker, "read_engine_report", lambda *_: report.encode())
        monkeypatch.setattr(run, "run_status", lambda *_, **__: (0, "\n".join(lines).encode(), b""))
        monkeypatch.setattr(health, "_CHECKS", {"failover": health._CHECKS["failover"]})


def check(root: Path) -> list[str]:
    return [problem.text for problem in health.check_cluster(configuration.load_cluster(root))]


@pytest.mark.parametrize(
    ("engine", "warnings"),
    [
        (Engine(), []),
        (Engine(device=""), []),
        (Engine(device="A,NV,NMW"), ["the witness does not vote", LAST]),
        (Engine(device="NA,NV,NMW"), ["the witness does not vote", LAST]),
        (Engine(second=""), ["the HA stack is not running on node 2", NO_SUCCESSOR, LAST]),
        (Engine(second='online="true" standby="true"'), [NO_SUCCESSOR]),
        (Engine(second='online="true" maintenance="true"'), [NO_SUCCESSOR]),
        (Engine(more=BAN), [NO_SUCCESSOR]),
        (Engine(more='<ban id="power-2-elsewhere" resource="power-2" node="node2"/>'), []),
        (Engine(more=UNMANAGED), [MAINTENANCE]),
        (Engine(more='<resource id="disk" role="Stopped"/>'), ["Pacemaker cannot reserve the root disk"]),
        (Engine(more='<summary><cluster_options maintenance-mode="true"/></summary>'), [MAINTENANCE]),
        (Engine(more='<fence_event target="node2" status="pending"/>'), [FENCING]),
        (Engine(more='<fence_event target="node2" status="success"/>'), []),
    ],
)
def test_monitoring_gets_the_warnings_of_the_status(
    engine: Engine,
    warnings: list[str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    engine.run_on(tmp_path, monkeypatch)
    assert check(tmp_path) == warnings
    assert run_command("ssi-failover", [], monkeypatch) == 0
    assert capsys.readouterr().err.splitlines() == [f"warning: {line}" for line in warnings]


@pytest.mark.parametrize("user", [0, 1000])
def test_the_screen_has_the_warnings_for_who_may_ask_the_engine(
    user: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    Engine(device="A,NV,NMW").run_on(tmp_path, monkeypatch)
    monkeypatch.setattr("os.geteuid", lambda: user)
    run_command("ssi-status", [], monkeypatch)
    assert ("failover: the witness does not vote" in capsys.readouterr().out) == (user == 0)


def test_the_screen_does_not_wait_for_an_engine_that_hangs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    clusters.make_members(tmp_path)
    (tmp_path / failover_settings.SETTINGS).write_text(FailoverSettings("UUID=1").text)
    monkeypatch.setattr(failover_settings, "is_member", lambda _: True)
    files.write_file(tmp_path / "in-layer", "#!/bin/sh\nexec sleep 60\n", mode=0o755)
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr(serf, "read_members", lambda _: {})
    monkeypatch.setattr(pacemaker, "IN_LAYER", str(tmp_path / "in-layer"))
    monkeypatch.setattr(failover_checks, "_TIMEOUT_S", 0.1)
    assert run_command("ssi-status", [], monkeypatch) == 1
    assert "failover: not checked" in capsys.readouterr().out


@pytest.mark.parametrize(("question", "node"), [("disk", 2), ("filesystems", 1), ("copy", 1)])
def test_monitoring_does_not_wait_for_a_member_that_hangs(
    question: str, node: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ask_node, run_status = remote_commands.ask_node, run.run_status
    Engine().run_on(tmp_path, monkeypatch)
    votes = quorum.query_votes(1)
    monkeypatch.setattr(quorum, "query_votes", lambda _: votes)
    monkeypatch.setattr(remote_commands, "ask_node", ask_node)
    monkeypatch.setattr(run, "run_status", run_status)
    files.write_file(tmp_path / "onnode", "#!/bin/sh\nexec sleep 60\n", mode=0o755)
    monkeypatch.setattr(remote_commands, "ONNODE", str(tmp_path / "onnode"))
    monkeypatch.setattr(failover_checks, "_TIMEOUT_S", 0.1)
    if question == "filesystems":
        files.write_file(tmp_path / fstab.MOVED_LIST, "UUID=1 / ext4 rw\n")
    if question == "copy":
        copies = tuple(Copy(number, f"PARTUUID={number}", "internal") for number in (1, 2))
        files.write_file(tmp_path / failover_settings.SETTINGS, FailoverSettings("UUID=1", copies=copies).text)
    assert check(tmp_path)[-1].startswith(f"not checked: node {node}: ")


def test_monitoring_asks_the_next_server_for_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Engine().run_on(tmp_path, monkeypatch)
    monkeypatch.setattr(remote_commands, "ask_node", lambda _, argv, timeout: [f"no disk has {argv[-1]}"])
    assert check(tmp_path) == ["node 2: no disk has UUID=1"]


def test_a_server_without_the_init_role_is_a_warning(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Engine().run_on(tmp_path, monkeypatch)
    files.write_file(tmp_path / configuration.INITNODE, "2\n")
    assert check(tmp_path)[0].startswith("node 1 serves the root, but is not the init node")


def test_an_engine_that_is_silent_or_not_started_is_a_warning(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Engine().run_on(tmp_path, monkeypatch)
    monkeypatch.setattr(run, "run_status", lambda *_, **__: (1, b"", b""))
    assert "does not report its votes" in check(tmp_path)[0]
    monkeypatch.setattr(failover_settings, "is_member", lambda _: False)
    assert check(tmp_path) == ["root failover begins with the next restart of the cluster"]


@pytest.mark.parametrize(
    ("engine", "votes"), [(Engine(), True), (Engine("A,NV,NMW"), False), (Engine("NR", second_device="A,V,NMW"), False)]
)
def test_a_fence_is_tried_only_while_the_witness_votes(
    engine: Engine, votes: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    engine.run_on(tmp_path, monkeypatch)
    assert run_command("ssi-failover", ["--json"], monkeypatch) == 0
    assert json.loads(capsys.readouterr().out)["witness-votes"] is votes
    assert run_command("ssi-failover", ["test", "2", "--dry-run"], monkeypatch) == (0 if votes else 1)
    assert ("would reset" if votes else "1 of 3 votes would be left") in "".join(capsys.readouterr())


def test_a_node_that_alone_has_lost_the_witness_is_named_and_may_go(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    Engine(second_device="NR").run_on(tmp_path, monkeypatch)
    assert "the witness does not vote for node 2" in check(tmp_path)
    assert run_command("ssi-failover", ["test", "2", "--dry-run"], monkeypatch) == 0


def test_an_engine_that_runs_after_off_is_a_warning(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Engine().run_on(tmp_path, monkeypatch)
    (tmp_path / failover_settings.SETTINGS).unlink()
    assert check(tmp_path) == ["root failover ends with the next restart of the cluster"]


@pytest.mark.parametrize(
    ("words", "says"), [("status", "ends with the next restart"), ("unstandby 2 --dry-run", "node 2 may serve")]
)
def test_an_engine_that_runs_after_off_is_not_taken_for_gone(
    words: str, says: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    Engine().run_on(tmp_path, monkeypatch)
    (tmp_path / failover_settings.SETTINGS).unlink()
    assert run_command("ssi-failover", words.split(), monkeypatch) == 0
    assert says in capsys.readouterr().out


@pytest.mark.parametrize("order", ["move", "move 2", "standby 1"])
def test_an_order_fails_if_the_root_comes_back_and_leaves_it_there(
    order: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    Engine().run_on(tmp_path, monkeypatch)
    words: list[str] = []
    monkeypatch.setattr(run, "run", lambda argv, **_: words.extend(argv))
    assert run_command("ssi-failover", order.split(), monkeypatch) == 1
    assert "node 2: has not taken the root; node 1 serves it" in capsys.readouterr().err
    assert words[-3:] == ["--clear", "--node", "node2"] and "standby" not in words


@pytest.mark.parametrize("order", ["move", "move 2", "standby 1"])
def test_the_root_does_not_move_to_a_node_that_the_administrator_has_banned(
    order: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    Engine(more=BAN).run_on(tmp_path, monkeypatch)
    assert run_command("ssi-failover", [*order.split(), "--dry-run"], monkeypatch) == 1
    assert "banned" in capsys.readouterr().err
    assert run_command("ssi-failover", [], monkeypatch) == 0
    assert "node 2: banned" in capsys.readouterr().out
