"""Commands on sets of nodes, with an onnode that runs the command here."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from support.cluster.commands import invoke
from support.waiting import PATIENCE_S

from openssi.cluster.config import configuration
from openssi.cluster.membership import ending_nodes, node_sets, serf
from openssi.cluster.membership.serf import History
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.commands import cluster, onall, record_transitions, ssi_chnode, ssi_rmnode, ssi_shutdown
from openssi.core.errors import Error

ONNODE = '#!/bin/sh\nNODE=$1\nexport NODE\nshift\ncase $* in *systemctl* | busctl*) exit 0 ;; esac\nexec "$@"\n'


@pytest.fixture
def tree(cluster_tree: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Nodes 1 (sun) and 2 (earth) are UP; so says 9, which is not in the table. Node 3 was never seen."""
    with (cluster_tree / configuration.TABLE).open("a") as table:
        table.write("3\t10.0.0.3\t52:54:00:00:00:03\tP\t0\t-\n")
    path = cluster_tree / serf.MEMBERS
    members = json.loads(path.read_text())
    members["members"].append({"status": "alive", "tags": {"node": "9"}})
    path.write_text(json.dumps(members))
    (tmp_path / "onnode").write_text(ONNODE)
    (tmp_path / "onnode").chmod(0o755)
    monkeypatch.setattr(remote_commands, "ONNODE", str(tmp_path / "onnode"))
    return cluster_tree


@pytest.mark.parametrize(
    ("text", "numbers"),
    [
        ("2", [2]),
        ("1-3", [1, 2, 3]),
        ("1,3", [1, 3]),
        ("1-3!2", [1, 3]),
        ("earth, Sun", [1, 2]),
        ("node[2-3]", [2, 3]),
        ("10.0.0.3", [3]),
        ("@up", [1, 2]),
        ("@neverup,@init", [1, 3]),
        ("@all!@self", [2, 3]),
        ("@down", []),
    ],
)
def test_a_set_is_written_as_in_clustershell(tree: Path, text: str, numbers: list[int]) -> None:
    assert node_sets.find_nodes(configuration.load_cluster(tree), text) == numbers


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("2-4", "node 4: not in /etc/clustertab"),
        ("mars", "node mars: not in this cluster"),
        ("@dwon", r"nodes '@dwon': no group @dwon \(there are @all, @init"),
        ("[2-", r"nodes '\[2-': missing bracket"),
    ],
)
def test_what_is_in_no_cluster_is_named(tree: Path, text: str, message: str) -> None:
    with pytest.raises(Error, match=message):
        node_sets.find_nodes(configuration.load_cluster(tree), text)


def test_onall_prints_each_line_after_its_node_and_errors_apart(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    assert invoke(monkeypatch, onall, "sh", "-c", "echo 50%hosts $NODE; echo oops >&2") == 0
    printed = capfd.readouterr()
    assert sorted(printed.out.splitlines()) == ["1: 50%hosts 1", "2: 50%hosts 2"]
    assert sorted(printed.err.splitlines()) == ["1: oops", "2: oops"]


def test_onall_folds_on_request_and_names_the_first_failure(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    assert invoke(monkeypatch, onall, "-b", "-w", "1-3", "sh", "-c", "echo same; exit $((NODE - 1))") == 2
    printed = capfd.readouterr()
    assert printed.out == "--- nodes 1-2\nsame\n"
    assert printed.err.splitlines() == [
        "onall: exit status 1: 2",
        "onall: not reached, stopped, or exit status 255: 3",
    ]
    assert invoke(monkeypatch, onall, "--json", "-x", "earth", "echo", "here") == 0
    assert json.loads(capfd.readouterr().out) == [{"number": 1, "status": 0, "output": "here\n", "errors": ""}]


@pytest.mark.parametrize(
    ("line", "output"),
    [
        ("-x echo", "2: \n"),
        ("-x echo echo", "2: echo\n"),
        ("-x /bin/echo 1", "2: 1\n"),
        ("-t 600 -x -- echo a", "2: a\n"),
        ("-pxt600 echo a", "2: a\n"),
        ("-x earth echo -x a", "1: -x a\n"),
        ("-x2 echo a", "1: a\n"),
        ("-x 3 -x echo a", "2: a\n"),
    ],
)
def test_x_of_onall_excludes_the_set_of_nodes_that_follows_it_and_else_this_node(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str], line: str, output: str
) -> None:
    assert invoke(monkeypatch, onall, *line.split()) == 0
    assert capfd.readouterr().out == output


@pytest.mark.parametrize("nodes", ["2-4", "node4", "earth,mars", "@dwon"])
def test_a_wrong_set_after_x_is_not_run_as_a_command(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str], nodes: str
) -> None:
    assert invoke(monkeypatch, onall, "-x", nodes, "echo") == 1
    assert capfd.readouterr().err.startswith("command: error: node")


def test_a_line_is_passed_on_before_the_command_ends(tree: Path, tmp_path: Path) -> None:
    heard = tmp_path / "heard"
    # node 2 ends only when somebody has heard node 1
    line = f'echo "$NODE"; [ "$NODE" = 1 ] || until [ -e {heard} ]; do sleep 0.1; done'

    def hear(number: int, text: bytes, is_error: bool) -> None:
        if text == b"2":
            heard.touch()

    results = parallel_commands.run_on_nodes([2, 1], ["sh", "-c", line], timeout=PATIENCE_S, hear=hear)
    assert [(result.number, result.status, result.output) for result in results] == [(1, 0, b"1\n"), (2, 0, b"2\n")]


def test_a_node_that_does_not_end_is_stopped(tree: Path) -> None:
    (result,) = parallel_commands.run_on_nodes([2], ["sleep", "7200"], timeout=0.1)
    assert result.status == remote_commands.UNREACHED


def test_cluster_prints_a_set(tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    assert invoke(monkeypatch, cluster) == invoke(monkeypatch, cluster, "-w", "@neverup") == 0
    assert capsys.readouterr().out == "1 2\n3\n"
    assert invoke(monkeypatch, cluster, "-v", "-x", "1-2") == 0
    assert capsys.readouterr().out == "3: NEVERUP node3 10.0.0.3 -\n"


def test_a_node_that_was_removed_and_lives_on_is_not_waited_for(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert invoke(monkeypatch, ssi_shutdown, "-h", "--dry-run") == 0
    assert capsys.readouterr().out == "poweroff 2\npoweroff 1\n"


def test_a_node_that_hangs_keeps_the_others_up_only_without_force(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(ssi_shutdown, "_STATE", "true")
    monkeypatch.setattr(ending_nodes, "is_answering", lambda _: True)
    assert invoke(monkeypatch, ssi_shutdown, "-h", "--timeout", "0.1") == 1
    printed = capsys.readouterr()
    assert "node 1: poweroff" not in printed.out
    assert "node 2: not down after 0 s" in printed.err
    assert invoke(monkeypatch, ssi_shutdown, "-h", "--timeout", "0.1", "--force") == 0
    assert capsys.readouterr().out.splitlines() == [
        "node 2: poweroff",
        "node 2: not down after 0 s: continuing without it",
        "node 1: poweroff",
    ]
    (tree / serf.MEMBERS).unlink()
    assert invoke(monkeypatch, ssi_shutdown, "-h", "--timeout", "0.1") == 1
    assert invoke(monkeypatch, ssi_shutdown, "-h", "--timeout", "0.1", "--force") == 0
    assert capsys.readouterr().out.splitlines()[-1] == "node 1: poweroff"


def test_a_node_that_is_up_keeps_its_address(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert invoke(monkeypatch, ssi_chnode, "2", "--ip", "10.0.0.7") == 1
    assert "node 2 (earth) is UP (ssi-shutdown -h -n 2 first, or --force)" in capsys.readouterr().err
    assert configuration.load_cluster(tree).node(2).ip == "10.0.0.22"
    assert invoke(monkeypatch, ssi_chnode, "3", "--ip", "10.0.0.7") == 0
    assert configuration.load_cluster(tree).node(3).ip == "10.0.0.7"


def test_a_node_that_is_up_keeps_its_root_whatever_the_table_says(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tree / serf.MEMBERS
    members = json.loads(path.read_text())
    for member in members["members"]:
        member["addr"] = f"10.0.0.{member['tags']['node'].replace('2', '22')}:7946"
    path.write_text(json.dumps(members))
    exports = tree / "etc/exports.d/openssi.exports"
    assert invoke(monkeypatch, ssi_chnode, "2", "--ip", "10.0.0.8", "--force") == 0
    assert " 10.0.0.8(rw" in exports.read_text() and " 10.0.0.22(rw" in exports.read_text()
    assert "10.0.0.9" not in exports.read_text()  # up, but not in the table
    calls: list[list[str]] = []
    monkeypatch.setattr("openssi.core.run.run", lambda argv, **_: calls.append(argv))
    (tree / "run/systemd/system").mkdir(parents=True)
    (tree / "run/ssi/record-due").touch()
    assert invoke(monkeypatch, record_transitions) == 0
    assert calls == []
    assert not (tree / "run/ssi/record-due").exists()  # else member-event would start no other
    path.write_text(path.read_text().replace("10.0.0.22:", "10.0.0.8:"))  # it has booted
    assert invoke(monkeypatch, record_transitions) == 0
    assert [argv[-1] for argv in calls] == ["openssi-refresh.service"]
    path.write_text(path.read_text().replace("alive", "left"))
    assert invoke(monkeypatch, ssi_chnode, "3", "--boot-protocol", "E") == 0
    assert " 10.0.0.22(rw" not in exports.read_text()


def test_boot_images_are_made_again_once_for_a_new_kind_of_processor_even_if_that_fails(
    tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def boot_node_2() -> None:
        History(tree).append(2, serf.UP, serf.DOWN, "test")
        assert invoke(monkeypatch, record_transitions) == 0

    def run(argv: list[Path], **_: object) -> None:
        calls.append(argv)
        assert (tree / "run/ssi/images.lock").read_text()  # names its holder
        if len(calls) == 1:
            boot_node_2()

    calls: list[list[Path]] = []
    monkeypatch.setattr("openssi.core.run.run", run)
    monkeypatch.setattr("openssi.initrd.installed_images.has_current_microcode", lambda _: False)
    boot_node_2()
    assert calls == [[tree / "usr/lib/openssi/renew-initrds"]]
    (tree / "cluster/node2/processor").write_text("cpu family : 6\nmodel : 143\nstepping : 8\n")
    assert invoke(monkeypatch, record_transitions) == 0  # no node has come up since
    assert len(calls) == 1
    boot_node_2()
    assert len(calls) == 2


def test_a_set_of_nodes_is_removed(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert invoke(monkeypatch, ssi_rmnode, "@neverup", "--yes") == 0
    assert [node.number for node in configuration.load_cluster(tree).nodes] == [1, 2]


@pytest.mark.usefixtures("tree")
def test_a_warning_is_no_part_of_an_answer_but_the_reason_of_a_failure_is_told() -> None:
    script = "echo ControlSocket already exists >&2; printf ahci"  # of ssh, when two calls open a connection at once
    assert remote_commands.ask_node(2, ["sh", "-c", script]) == ["ahci"]
    with pytest.raises(Error, match=r"^node 2: no disk$"):
        remote_commands.ask_node(2, ["sh", "-c", f"{script}; echo no disk >&2; false"])
