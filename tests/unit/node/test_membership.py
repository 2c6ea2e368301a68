"""The members with OpenSSI's states, and their history."""

import json
import time
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.load_figures import Load
from openssi.cluster.membership.serf import COMINGUP, DOWN, GOINGDOWN, NEVERUP, UCLEANUP, UP, History, Member
from openssi.cluster.nfsroot import kept_files
from openssi.commands import cluster, record_transitions
from openssi.core.errors import Error


def serf_report(*members: tuple[int, str, str, str]) -> str:
    """Return serf's report of (number, status, state tag, boot id)."""
    return json.dumps(
        {
            "members": [
                {
                    "name": f"node{number}",
                    "addr": f"10.0.0.{number}:7946",
                    "status": status,
                    "tags": {
                        "node": str(number),
                        "role": "init" if number == 1 else "node",
                        "state": tag,
                        "boot": boot,
                    },
                }
                for number, status, tag, boot in members
            ]
        }
    )


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    for directory in ("etc/openssi/nodeup.d", "etc/openssi/nodedown.d", "cluster/etc", "run/ssi", "dev"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "etc/clustertab").write_text(
        "".join(f"{n}\t10.0.0.{n}\t52:54:00:00:00:0{n}\tP\t{int(n == 1)}\t-\n" for n in (1, 2, 3))
    )
    (tmp_path / "etc/clustername").write_text("farm\n")
    (tmp_path / "cluster/etc/cluster.toml").write_text('interconnect = "10.0.0.0/24"\nservice-address = "10.0.0.100"\n')
    (tmp_path / "dev/console").touch()
    return tmp_path


def see(root: Path, *members: tuple[int, str, str, str], settled: bool = False) -> list[tuple[int, str, str]]:
    """Let the agent see ``members``; return the transitions that were recorded."""
    before = len(serf.read_history(root))
    (root / serf.MEMBERS).write_text(serf_report(*members))
    record_transitions.record_transitions(root, settled=settled)
    return [(transition.node, transition.old, transition.new) for transition in serf.read_history(root)[before:]]


def console(root: Path) -> str:
    return (root / "dev/console").read_text().strip()


def test_the_words_are_openssi_s() -> None:
    seen = serf.parse_members(
        serf_report((1, "alive", "UP", ""), (2, "alive", "COMINGUP", ""), (3, "failed", "UP", ""), (4, "left", "UP", ""),
             (5, "leaving", "UP", ""), (6, "alive", "nonsense", ""))
    )  # fmt: skip
    assert [member.state for member in seen.values()] == [UP, COMINGUP, DOWN, DOWN, GOINGDOWN, UP]
    assert (seen[3].cause, seen[4].cause) == ("not reachable", "left the cluster")


def test_a_lost_init_node_is_an_ordinary_one_as_soon_as_another_has_the_root() -> None:
    report = serf_report((1, "failed", "UP", ""), (2, "alive", "UP", ""))
    assert [member.role for member in serf.parse_members(report).values()] == ["init", "node"]
    taken = report.replace('"node": "2", "role": "node"', '"node": "2", "role": "init"')
    assert [member.role for member in serf.parse_members(taken).values()] == ["node", "init"]


def test_a_node_comes_up_and_goes(tree: Path) -> None:
    assert see(tree, (1, "alive", "UP", "a"), (2, "alive", "COMINGUP", "b")) == [
        (1, NEVERUP, UP),
        (2, NEVERUP, COMINGUP),
    ]
    assert see(tree, (1, "alive", "UP", "a"), (2, "alive", "UP", "b")) == [(2, COMINGUP, UP)]
    assert console(tree) == "nodeup 2 (node2, 10.0.0.2)"
    assert see(tree, (1, "alive", "UP", "a"), (2, "failed", "UP", "b")) == [(2, UP, UCLEANUP), (2, UCLEANUP, DOWN)]
    assert console(tree) == "nodedown 2 (node2, 10.0.0.2): not reachable"
    assert see(tree, (1, "alive", "UP", "a"), (2, "failed", "UP", "b")) == []


def test_ids_count_on_over_everything(tree: Path) -> None:
    see(tree, (1, "alive", "UP", "a"))
    see(tree, (1, "alive", "UP", "a"), (2, "alive", "UP", "b"))
    assert [transition.id for transition in serf.read_history(tree)] == [1, 2]


def test_a_boot_that_was_too_quick_to_be_missed_is_seen(tree: Path) -> None:
    see(tree, (2, "alive", "UP", "old"))
    assert see(tree, (2, "alive", "UP", "new")) == [(2, UP, UCLEANUP), (2, UCLEANUP, DOWN), (2, DOWN, UP)]


def test_silence_counts_only_when_all_had_time_to_speak(tree: Path) -> None:
    see(tree, (1, "alive", "UP", "a"), (2, "alive", "UP", "b"))
    assert see(tree, (1, "alive", "UP", "a")) == []
    assert see(tree, (1, "alive", "UP", "a"), settled=True) == [(2, UP, UCLEANUP), (2, UCLEANUP, DOWN)]


def test_a_stranger_to_the_table_is_not_reported(tree: Path) -> None:
    assert see(tree, (9, "alive", "UP", "a")) == []


def test_hooks_run_in_order_with_what_happened_and_a_bad_one_stops_nothing(tree: Path) -> None:
    for name, body in {
        "10-bad": "exit 3",
        "20-good.sh": f'echo "$1 $OPENSSI_EVENT $OPENSSI_ADDRESS" >>{tree}/said',
    }.items():
        hook = tree / "etc/openssi/nodeup.d" / name
        hook.write_text(f"#!/bin/sh\n{body}\n")
        hook.chmod(0o755)
    for name in ("20-good.sh~", "20-good.sh.dpkg-old", ".20-good.sh.swp", "#20-good.sh#", "20-good.sh.bak"):
        left = tree / "etc/openssi/nodeup.d" / name
        left.write_text(f"#!/bin/sh\ntouch {tree}/wrong\n")
        left.chmod(0o755)
    see(tree, (2, "alive", "UP", "b"))
    assert (tree / "said").read_text() == "2 nodeup 10.0.0.2\n"
    assert not (tree / "wrong").exists()


def test_a_nodedown_that_was_interrupted_is_finished(tree: Path) -> None:
    hook = tree / "etc/openssi/nodedown.d/say"
    hook.write_text(f'#!/bin/sh\necho "$1 $OPENSSI_TRANSITION" >>{tree}/said\n')
    hook.chmod(0o755)
    see(tree, (2, "alive", "UP", "b"))
    begin = History(tree).append(2, UP, UCLEANUP, "failed")
    assert see(tree, (2, "failed", "UP", "b")) == [(2, UCLEANUP, DOWN)]
    assert see(tree, (2, "failed", "UP", "b")) == []
    assert (tree / "said").read_text() == f"2 {begin.id}\n"


def test_a_torn_line_is_skipped_and_ended(tree: Path) -> None:
    see(tree, (2, "alive", "UP", "b"))
    with (tree / serf.HISTORY).open("a") as stream:
        stream.write("2\t2026-01-01T00:0")
    assert [transition.id for transition in serf.read_history(tree)] == [1]
    see(tree, (2, "failed", "UP", "b"))
    assert [transition.new for transition in serf.read_history(tree)] == [UP, UCLEANUP, DOWN]


def test_the_history_does_not_grow_for_ever(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(serf, "_KEPT", 10)
    for _ in range(25):
        History(tree).append(2, DOWN, UP, "test")
    transitions = serf.read_history(tree)
    assert len(transitions) <= 10
    assert transitions[-1].id == 25


def test_states_know_the_nodes_that_nobody_sees() -> None:
    recorded = {2: serf.Transition(1, "", 2, NEVERUP, UP, "")}
    seen = {1: Member(1, UP, "", "init", "")}
    assert serf.node_states([1, 2, 3], seen, recorded) == {1: UP, 2: DOWN, 3: NEVERUP}


@given(st.text())
def test_any_text_is_a_history_or_none(text: str) -> None:
    assert serf._parse_transition(text) is None or text.count("\t") == 5


def test_without_an_agent_the_error_says_what_to_look_at(tree: Path) -> None:
    with pytest.raises(Error, match="systemctl status openssi-membership"):
        serf.read_members(tree)


def test_cluster_v_lists_number_state_name_address_and_role(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("OPENSSI_ROOT", str(tree))
    see(tree, (1, "alive", "UP", "a"), (2, "failed", "UP", "b"))
    assert cluster.main(["-v"]) == 0
    assert capsys.readouterr().out.splitlines() == [
        "1: UP      node1 10.0.0.1 init",
        "2: DOWN    node2 10.0.0.2 node",
        "3: NEVERUP node3 10.0.0.3 -",
    ]
    cluster.main([])
    assert capsys.readouterr().out == "1\n"
    cluster.main(["-V", "node1"])
    lines = capsys.readouterr().out.splitlines()
    assert lines[:3] == ["Node 1:", "State: UP", "Previous state: NEVERUP"]
    assert "Number of CPUs: -" in lines
    cluster.main(["--json"])
    assert [node["state"] for node in json.loads(capsys.readouterr().out)["nodes"]] == [UP, DOWN, NEVERUP]


@pytest.mark.parametrize("reports", [True, False])
def test_the_last_reboot_frees_the_replaced_files_once_the_node_reports_its_uptime(tree, monkeypatch, reports):
    kept = tree / kept_files.KEPT / "4711"
    kept.parent.mkdir()
    kept.touch()
    clock = [kept.stat().st_ctime + 600]
    (tree / serf.MEMBERS).write_text(serf_report((2, "alive", "UP", "b")))

    def sleep(seconds):
        clock[0] += seconds
        if reports:  # as on a real node, not before it is UP
            load = Load(2, 0.0, 1, 1, 512, 256, 30, "6.12", 80, when=clock[0])
            (tree / load_figures.FILE).write_text(load_figures.format_loads({2: load}))

    gmtime = time.gmtime
    monkeypatch.setattr(time, "gmtime", lambda *_: gmtime(clock[0]))
    monkeypatch.setattr(time, "time", lambda: clock[0])
    monkeypatch.setattr(time, "sleep", sleep)
    monkeypatch.setenv("OPENSSI_ROOT", str(tree))
    assert record_transitions.main([]) == 0
    assert kept.exists() is not reports
    assert (tree / kept_files.REPLACED).read_text() == ("" if reports else "4711\n")
