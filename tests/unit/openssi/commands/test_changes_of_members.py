"""ssi-addnode, ssi-chnode and ssi-rmnode with root failover: what the running engine is told, in which order, and what is refused."""

from __future__ import annotations

import re
import shutil
import signal
import sys
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
from support import clusters, machine_tree
from support.commands import run_command
from support.tools import ROOT

from openssi.cluster import (
    configuration,
    engine_members,
    failover,
    failover_members,
    failover_settings,
    failover_update,
    localboot,
    nodes,
    obstacles,
    remote_commands,
)
from openssi.cluster.failover_settings import Copy, FailoverSettings
from openssi.cluster.node_requests import NodeRequest
from openssi.commands import refresh
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.initrd import cpio, failover_layer

SETTINGS = FailoverSettings("UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a", (3,))
MEMBERS = b"1 10.0.0.1 1\n2 10.0.0.2 1\n3 10.0.0.3 0\n"
ADD = "ssi-addnode --yes --failover --mac 52:54:00:00:00:05"
JOIN = "ssi-chnode 4 --failover --device UUID=4"
LAYER = "var/lib/openssi/failover.img"


@pytest.fixture
def tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Root failover is on: nodes 1 and 2 may serve the root, node 3 votes, and node 4 is no member."""
    cluster = clusters.make_members(tmp_path)
    table = "".join(replace(node, bootdev=f"UUID={node.number}").line for node in cluster.nodes)
    (tmp_path / "etc/clustertab").write_text(table)
    nodes.add_node(tmp_path, NodeRequest(4, "52:54:00:00:00:04", "10.0.0.4", "P", "venus"))
    (tmp_path / failover_settings.SETTINGS).write_text(SETTINGS.text)
    (tmp_path / failover_settings.LOCK).touch(0o600)
    files.write_file(tmp_path / LAYER, cpio.pack_cpio([cpio.file_entry("etc/failover.members", MEMBERS)], date=0))
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    monkeypatch.setattr(obstacles, "require_free_addresses", lambda *_: None)
    monkeypatch.setattr(remote_commands, "ask_node", lambda *_: MEMBERS.decode().splitlines())
    return tmp_path


def call(line: str, monkeypatch: pytest.MonkeyPatch) -> int:
    command, *words = line.split()
    return run_command(command, words, monkeypatch)


@dataclass
class Engine:
    """The members as they answer: the engine's ``view``, and each order that they got, with the table's lines at that time."""

    root: Path
    view: str = ""
    failing: str = "no word"
    orders: list[tuple[str, str]] = field(default_factory=list)

    def start(self, online: str) -> None:
        settings = failover_settings.read_failover_settings(self.root)
        assert settings
        texts = failover_settings.engine_files(
            configuration.load_cluster(self.root), settings, ROOT / "failover/templates"
        )
        self.view = f"{texts[failover_settings.MEMBERS]}{texts[failover_settings.LAYER_SETTINGS]}{online} "
        self.orders.clear()

    def answer(self, number: int, argv: list[str], **_: str) -> list[str]:
        if self.failing in argv:
            raise Error("lost")
        self.orders.append((f"{number}: {' '.join(argv)}", (self.root / "etc/clustertab").read_text()))
        if "mv" in argv and (target := failover_members.read_next_view(self.root)):
            lines = [f"{node} {ip} {int(able)}\n" for node, (ip, able) in target.members.items()]
            self.view = "".join(lines) + re.sub(r"(?m)^\d.*\n", "", self.view)
        return self.view.splitlines() if argv[-1].startswith("[ ! -e /run/ssi/failover ]") else []

    def asked(self, words: str) -> list[int]:
        return [int(order[0]) for order, _ in self.orders if words in order]


@pytest.fixture
def engine(tree: Path, monkeypatch: pytest.MonkeyPatch) -> Engine:
    """It runs on nodes 1 to 3. Images have the layer's texts alone."""

    def pack_layer(_: Path, texts: dict[str, str], **__: object) -> bytes:
        return cpio.pack_cpio([cpio.file_entry(name, text.encode()) for name, text in texts.items()], date=0)

    shutil.copytree(ROOT / "failover", tree / failover_layer.DATA, ignore=shutil.ignore_patterns("layer", "system"))
    (tree / "etc/fstab").touch()
    engine = Engine(tree)
    engine.start("node1 node2 node3")
    monkeypatch.setattr(remote_commands, "ask_node", engine.answer)
    monkeypatch.setattr(failover_layer, "pack_layer", pack_layer)
    monkeypatch.setattr(failover, "make_images", lambda _: None)
    monkeypatch.setattr(localboot, "stable_device_name", lambda *words: words[-1])
    monkeypatch.setattr(localboot, "install_boot_device", lambda _, node: engine.answer(node.number, ["boot device"]))
    return engine


@pytest.mark.parametrize(
    ("line", "says"),
    [
        ("ssi-rmnode 2 --force", "one node can serve the root"),
        ("ssi-rmnode 2 --dry-run", "one node can serve the root"),
        ("ssi-rmnode 3,4 --force", "runs with a majority"),
        ("ssi-chnode 2 --no-failover", "one node can serve the root"),
        ("ssi-chnode 2 --ip 10.0.0.22", "the engine knows it as 10.0.0.2"),
        ("ssi-chnode 3 --ip 10.0.0.33 --force", "the engine knows it as 10.0.0.3"),
        ("ssi-chnode 3 --device none", "it starts the engine from its boot device"),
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


def test_a_separate_boot_filesystem_is_refused(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (engine.root / "etc/fstab").write_text("UUID=1 /boot/efi vfat x-ssi.node=1\n")
    assert call("ssi-failover update --dry-run", monkeypatch) == 0
    (engine.root / "etc/fstab").write_text("UUID=1 /boot ext2 x-ssi.node=1\n")
    assert call("ssi-failover update --dry-run", monkeypatch) == 1
    (engine.root / "etc/fstab").write_text("")
    monkeypatch.setattr(Path, "is_mount", lambda path: path.name == "boot")
    assert call("ssi-failover update --dry-run", monkeypatch) == 1
    assert capsys.readouterr().err.count("/boot: a separate filesystem") == 2


def test_a_member_s_former_boot_device_is_named(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for uuid in ("aa", "bb", "bb"):
        assert call(f"ssi-chnode 2 --device UUID={uuid}", monkeypatch) == 0
    warnings = capsys.readouterr().err
    assert "if UUID=aa still exists, erase it" in warnings and "UUID=bb" not in warnings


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
    engine.failing = "corosync-cfgtool"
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
        ("ssi-rmnode 3 --force", "node1 node2 node3", SETTINGS.token_ms, "2 of 4 members would vote"),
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


def test_an_update_leaves_its_quorum_to_a_node_that_serves_alone(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.start("node1")
    assert call("ssi-failover update", monkeypatch) == 0
    assert engine.asked("in-layer cibadmin") and not engine.asked("corosync-cfgtool")


def test_the_engine_is_told_nothing_while_one_member_runs_with_other_settings(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def answer(number: int, argv: list[str], **_: str) -> list[str]:
        return engine.answer(number, argv) + ["fixed=old"] * (number == 3)

    monkeypatch.setattr(remote_commands, "ask_node", answer)
    assert call("ssi-failover update", monkeypatch) == 0
    assert "ssi-shutdown -r" in capsys.readouterr().out and not engine.asked("in-layer cibadmin")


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
    assert "node 3: its boot device still has the engine" in capsys.readouterr().err


def test_a_witness_that_is_replaced_before_the_first_start_loses_the_engine(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.view = ""
    monkeypatch.setattr(failover, "keep_card", lambda _: None)
    assert call("ssi-chnode 4 --device UUID=4", monkeypatch) == 0
    assert call("ssi-failover on --witness 4", monkeypatch) == 0
    assert engine.asked("boot device") == [4, 1, 2, 4, 3]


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
    assert "the engine would still count on it" in capsys.readouterr().err


@pytest.mark.parametrize(
    "line", [JOIN, "ssi-rmnode 3 --force", "ssi-failover update", "ssi-ksync", "ssi-kernel set --arguments quiet"]
)
def test_no_other_command_changes_the_members_while_one_plans_that(
    line: str, tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def plan(*_: object, **__: object) -> None:
        script = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'a'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
        raise Error(run.run_status([sys.executable, "-c", script, tree / failover_settings.LOCK])[2].decode())

    monkeypatch.setattr(localboot, "stable_device_name", lambda *words: words[-1])
    monkeypatch.setattr(failover_update, "plan_failover_update", plan)
    monkeypatch.setattr(localboot, "update_boot_devices", plan)
    assert call(line, monkeypatch) == 1
    assert "BlockingIOError" in capsys.readouterr().err


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGTERM])
def test_root_failover_stays_off_when_the_login_is_lost(
    number: int, engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    failover.remove_configuration(engine.root)
    engine.view = ""
    monkeypatch.setattr(failover, "find_root_device", lambda: SETTINGS.device)
    monkeypatch.setattr(failover, "keep_card", lambda _: signal.raise_signal(number))
    monkeypatch.setattr("openssi.cluster.node_sets.living_nodes", lambda _: [1, 2])
    assert call("ssi-failover on --witness 3", monkeypatch) == 130
    assert failover_settings.read_failover_settings(engine.root) is None
    warnings = capsys.readouterr().err
    assert "UUID=1 may have the engine" in warnings and "node 3: its boot device still has the engine" in warnings


@pytest.mark.parametrize("line", ["ssi-failover on", "ssi-failover update"])
def test_copies_in_settings_that_were_saved_before_off_are_not_taken_for_equal(
    line: str, engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    failover.remove_configuration(engine.root)
    engine.view = ""
    copies = tuple(Copy(number, "PARTUUID=a", "PARTUUID=b") for number in (1, 2))
    (engine.root / failover_settings.SETTINGS).write_text(replace(SETTINGS, copies=copies).text)
    assert call(line, monkeypatch) == 1
    assert "the other copy is old" in capsys.readouterr().err and not engine.asked("boot device")


def test_a_member_is_free_when_the_cluster_has_restarted_without_root_failover(
    tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    failover.remove_configuration(tree)
    (tree / "run/ssi").mkdir(parents=True)
    (tree / "run/ssi/failover").touch()
    with monkeypatch.context() as patch:
        patch.setattr(run, "output", lambda *_, **__: MEMBERS)
        assert call("ssi-rmnode 2 --force", monkeypatch) == 1
    (tree / "run/ssi/failover").unlink()
    assert call("ssi-rmnode 2 --force", monkeypatch) == 0


@pytest.mark.usefixtures("tree")
def test_what_the_engine_does_not_know_can_be_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    for line in (
        "ssi-chnode 2 --mac 52:54:00:00:00:22 --nodename moon",
        "ssi-chnode 4 --failover --ip 10.0.0.44 --force",
        "ssi-rmnode 4 --force",
    ):
        assert call(line, monkeypatch) == 0, line


@pytest.mark.parametrize("line", [ADD, "ssi-chnode 4 --failover"])
@pytest.mark.usefixtures("tree")
def test_a_node_that_may_take_the_root_is_told_what_must_follow(
    line: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call(line, monkeypatch) == 0
    assert "needs a local boot device" in capsys.readouterr().out


@pytest.mark.parametrize("line", [ADD, "ssi-chnode 4 --failover"])
def test_no_third_node_may_take_a_root_that_has_two_copies(
    line: str, tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    copies = tuple(Copy(number, "PARTUUID=a", "PARTUUID=b") for number in (1, 2))
    (tree / failover_settings.SETTINGS).write_text(replace(SETTINGS, copies=copies).text)
    assert call(line, monkeypatch) == 1
    assert "has no copy of the root" in capsys.readouterr().err


@pytest.mark.parametrize("line", ["ssi-ksync", "ssi-kernel set --arguments quiet", "ssi-failover off"])
def test_a_command_fails_if_a_boot_device_is_not_written(
    line: str, engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("openssi.cluster.node_sets.living_nodes", lambda _: [2, 3])
    engine.failing = "boot device"
    assert call(line, monkeypatch) == 1
    assert "node 2-3: the boot device is not up to date" in capsys.readouterr().err


def test_off_leaves_what_a_takeover_needs_and_names_a_member_that_keeps_the_engine(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call("ssi-failover update", monkeypatch) == 0
    monkeypatch.setattr("openssi.cluster.node_sets.living_nodes", lambda _: [1, 3])
    monkeypatch.setattr(failover_settings, "is_member", lambda _: True)
    assert call("ssi-failover off", monkeypatch) == 0
    assert "node 2: its boot device still has the engine" in capsys.readouterr().err
    needed = [engine.root / "cluster/etc" / name for name in ("failover.fstab", "chrony-init.conf")]
    assert refresh.main([]) == 0
    assert all(path.exists() for path in needed)
    # The next boot, after a power cut.
    monkeypatch.setattr(failover_settings, "is_member", lambda _: False)
    assert refresh.main([]) == 0
    assert not any(path.exists() for path in needed)


def test_after_off_a_node_without_the_engine_takes_no_right_from_a_member(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call("ssi-failover update", monkeypatch) == 0
    failover.remove_configuration(engine.root)
    assert call("ssi-chnode 2 --no-failover", monkeypatch) == 1
    assert "needs a restart of the whole cluster" in capsys.readouterr().err
