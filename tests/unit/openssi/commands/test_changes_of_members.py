"""ssi-addnode, ssi-chnode and ssi-rmnode with root failover: what the running engine is told, in which order, and what is refused."""

from __future__ import annotations

import sys
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.ha.played_engine import SETTINGS, Engine, call

from openssi.cluster.boot import localboot
from openssi.cluster.config import configuration
from openssi.cluster.failover import enable, failover_update
from openssi.cluster.ha import engine_members, failover_settings
from openssi.cluster.ha.engine_members import RELOAD
from openssi.cluster.ha.failover_settings import Copy
from openssi.core import run
from openssi.core.errors import Error

ADD = "ssi-addnode --yes --failover --mac 52:54:00:00:00:05"
JOIN = "ssi-chnode 4 --failover --device UUID=4"


@pytest.mark.parametrize(
    ("line", "says"),
    [
        ("ssi-rmnode 2 --force", "one node can serve the root"),
        ("ssi-rmnode 2 --dry-run", "one node can serve the root"),
        ("ssi-rmnode 3,4 --force", "runs with quorum"),
        ("ssi-chnode 2 --no-failover", "one node can serve the root"),
        ("ssi-chnode 2 --ip 10.0.0.22", "Corosync knows it as 10.0.0.2"),
        ("ssi-chnode 3 --ip 10.0.0.33 --force", "Corosync knows it as 10.0.0.3"),
        ("ssi-chnode 3 --device none", "it starts the HA stack from its boot device"),
        (f"{JOIN} --ip 10.0.0.44 --force", "change its address first"),
    ],
)
def test_a_change_that_the_engine_cannot_follow_is_refused(
    line: str, says: str, engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    before = machine_tree.picture(engine.root)
    assert call(line, monkeypatch) == 1
    assert says in capsys.readouterr().err
    assert machine_tree.picture(engine.root) == before


def test_a_member_s_former_boot_device_is_named(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for uuid in ("aa", "bb", "bb"):
        assert call(f"ssi-chnode 2 --device UUID={uuid}", monkeypatch) == 0
    warnings = capsys.readouterr().err
    assert "if UUID=aa still exists, erase it" in warnings and "UUID=bb" not in warnings


def test_a_dry_run_names_the_boot_device_of_the_init_node(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call("ssi-chnode 1 --device UUID=aa --dry-run", monkeypatch) == 0
    assert "GRUB onto UUID=aa" in capsys.readouterr().out
    assert call("ssi-chnode 1 --device UUID=aa", monkeypatch) == 0 and engine.asked("boot device") == [1]


@pytest.mark.parametrize("leave", ["ssi-chnode 4 --no-failover", "ssi-rmnode 4 --force"])
def test_the_table_lets_a_node_serve_the_root_for_as_long_as_the_engine_may(
    leave: str, engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call(f"{JOIN} --dry-run", monkeypatch) == 0 and not engine.asked("cpio")
    assert call(JOIN, monkeypatch) == 0
    assert "onnode 4 reboot" in capsys.readouterr().out
    assert engine.asked("crm_resource --wait") == [1]  # for the fence of the new member
    assert (engine.asked("boot device"), engine.asked("cpio")) == ([1, 2, 3, 4], [2, 3, 1])
    table = (engine.root / "etc/clustertab").read_text()
    assert {lines for order, lines in engine.orders if "in-layer cibadmin" in order} == {table}

    engine.start("node1 node2 node3 node4")
    engine.failing = RELOAD
    assert call(leave, monkeypatch) == 1
    assert (engine.root / "etc/clustertab").read_text() == table
    assert not (engine.root / engine_members.CHANGE).exists()
    assert engine.asked("failover/end") == [4]
    engine.failing = "no word"
    assert call(leave, monkeypatch) == 0
    assert engine.asked("--remove node4") == [1]
    assert [node.number for node in configuration.load_cluster(engine.root).nodes if node.initnode] == [1, 2]


@pytest.mark.parametrize(
    ("line", "online", "token_ms", "says"),
    [
        ("ssi-rmnode 3 --force", "node1 node2 node3", SETTINGS.token_ms, "2 of 4 HA nodes would vote"),
        ("ssi-rmnode 3 --force", "node1 node2 node3 node4", 4000, "runs with other settings"),
        ("ssi-chnode 1 --no-failover", "node1 node2 node3 node4", SETTINGS.token_ms, "init"),
    ],
)
def test_no_member_leaves_that_the_others_need(
    line: str,
    online: str,
    token_ms: int,
    says: str,
    engine: Engine,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert call(JOIN, monkeypatch) == 0
    engine.start(online)
    (engine.root / failover_settings.SETTINGS).write_text(replace(SETTINGS, token_ms=token_ms).text)
    assert call(line, monkeypatch) == 1
    assert says in capsys.readouterr().err and not engine.asked("boot device")


def test_two_new_members_join_when_both_have_a_boot_device(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    assert call(ADD, monkeypatch) == 0
    assert call(JOIN, monkeypatch) == 0 and not engine.asked("corosync-cfgtool")
    assert call("ssi-chnode 5 --device UUID=5", monkeypatch) == 0 and engine.asked("corosync-cfgtool")


def test_no_member_leaves_before_the_engine_has_started(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    engine.view = ""
    assert call("ssi-rmnode 3 --force", monkeypatch) == 1 and not engine.asked("boot device")


def test_a_witness_is_replaced_and_then_removed(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    assert call("ssi-chnode 4 --device UUID=4", monkeypatch) == 0
    assert call("ssi-failover on --witness 4", monkeypatch) == 0
    assert (engine.asked("boot device"), engine.asked("failover/end")) == ([4, 1, 2, 4, 3], [3])
    assert call("ssi-rmnode 3 --force", monkeypatch) == 0


def test_no_witness_is_replaced_while_the_engine_waits_for_a_restart(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call("ssi-chnode 4 --device UUID=4", monkeypatch) == 0
    (engine.root / failover_settings.SETTINGS).write_text(replace(SETTINGS, token_ms=4000).text)
    assert call("ssi-failover on --witness 4", monkeypatch) == 1
    assert "node 3: cannot leave root failover now" in capsys.readouterr().err
    assert engine.asked("boot device") == [4]
    # One that is lost for good would hold up each update, and so the restart.
    engine.view = engine.view.replace("node3", "")
    assert call("ssi-failover on --witness 4", monkeypatch) == 0
    assert "node 3: its boot device still has the HA runtime" in capsys.readouterr().err


def test_a_witness_that_is_replaced_before_the_first_start_loses_the_engine(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.view = ""
    monkeypatch.setattr(enable, "keep_card", lambda _: None)
    assert call("ssi-chnode 4 --device UUID=4", monkeypatch) == 0
    assert call("ssi-failover on --witness 4", monkeypatch) == 0
    assert engine.asked("boot device") == [4, 4, 1, 2, 3]


def test_a_join_that_has_failed_is_finished_when_it_is_repeated(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    engine.failing = "boot device"
    assert call(JOIN, monkeypatch) == 1
    assert "node 1, 2, 3, 4: the boot device is not up to date" in capsys.readouterr().err
    engine.failing = "no word"
    assert call(JOIN, monkeypatch) == 0 and engine.asked("corosync-cfgtool") == [1]
    engine.start("node1 node2 node3")
    assert call(JOIN, monkeypatch) == 0 and engine.asked("boot device") == [4]


@pytest.mark.parametrize(("voters", "reloads"), [("node1 node2 node3", []), ("node1 node2 node3 node4", [1])])
def test_a_join_that_was_interrupted_is_undone_in_each_part_of_the_engine(
    voters: str, reloads: list[int], engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.failing = "--wait"
    assert call(JOIN, monkeypatch) == 1
    engine.failing, engine.view = "no word", f"corosync={voters}\npacemaker=node1 node2 node3 node4\n{engine.view}"
    engine.orders.clear()
    assert call("ssi-chnode 4 --no-failover", monkeypatch) == 0
    assert (engine.asked("corosync-cfgtool"), engine.asked("--remove node4")) == (reloads, [1])
    assert engine.asked("boot device") == [1, 2, 3, 4]


def test_a_node_without_the_engine_asks_it_whether_a_member_has_left(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call(JOIN, monkeypatch) == 0
    engine.start("node1 node2 node3 node4")
    engine.failing = "boot device"
    assert call("ssi-rmnode 3 --force", monkeypatch) == 1
    assert call("ssi-rmnode 3 --force", monkeypatch) == 1
    assert "the HA stack would still count on it" in capsys.readouterr().err


@pytest.mark.parametrize(
    "line", [JOIN, "ssi-rmnode 3 --force", "ssi-failover update", "ssi-ksync", "ssi-kernel set --arguments quiet"]
)
def test_no_other_command_changes_the_members_while_one_plans_that(
    line: str, failover_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def plan(*_: object, **__: object) -> None:
        script = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'a'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
        raise Error(run.run_status([sys.executable, "-c", script, failover_tree / failover_settings.LOCK])[2].decode())

    monkeypatch.setattr(localboot, "stable_device_name", lambda *words: words[-1])
    monkeypatch.setattr(failover_update, "plan_failover_update", plan)
    monkeypatch.setattr(localboot, "update_boot_devices", plan)
    assert call(line, monkeypatch) == 1
    assert "BlockingIOError" in capsys.readouterr().err


@pytest.mark.usefixtures("failover_tree")
def test_what_the_engine_does_not_know_can_be_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    for line in (
        "ssi-chnode 2 --mac 52:54:00:00:00:22 --nodename moon",
        "ssi-chnode 4 --failover --ip 10.0.0.44 --force",
        "ssi-rmnode 4 --force",
    ):
        assert call(line, monkeypatch) == 0, line


@pytest.mark.parametrize("line", [ADD, "ssi-chnode 4 --failover"])
@pytest.mark.usefixtures("failover_tree")
def test_a_node_that_may_take_the_root_is_told_what_must_follow(
    line: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call(line, monkeypatch) == 0
    assert "needs a local boot device" in capsys.readouterr().out


@pytest.mark.parametrize("line", [ADD, "ssi-chnode 4 --failover"])
def test_no_third_node_may_take_a_root_that_has_two_copies(
    line: str, failover_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    copies = tuple(Copy(number, "PARTUUID=a", "PARTUUID=b") for number in (1, 2))
    (failover_tree / failover_settings.SETTINGS).write_text(replace(SETTINGS, copies=copies).text)
    assert call(line, monkeypatch) == 1
    assert "has no replica" in capsys.readouterr().err
