"""A question may stand for hours: what a command has checked before it, it checks again before it writes."""

from __future__ import annotations

import io
import json
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster.clusters import EARTH
from support.cluster.commands import invoke

from openssi.cluster.config import configuration
from openssi.cluster.ha import failover_settings
from openssi.cluster.provision import first_node, nodes
from openssi.cluster.remote import remote_commands
from openssi.commands import ssi_chnode, ssi_create, ssi_swap
from openssi.core import prompt

ANSWERS = (
    "--node-number 1 --interconnect eth1,52:54:00:00:00:01,10.0.0.1/24 --boot-protocol P --cvip= --clustername galaxy"
)


def answer_after(change: Callable[[], object], text: str, patch: pytest.MonkeyPatch) -> None:
    """Type the lines of ``text`` at the console, the last one after ``change``."""

    class Keyboard(io.StringIO):
        def readline(self, size: int = -1, /) -> str:  # type: ignore[override]
            line = super().readline(size)
            if self.tell() == len(text):
                change()
            return line

    patch.setattr(prompt, "at_console", lambda: True)
    patch.setattr("sys.stdin", Keyboard(text))


@pytest.mark.usefixtures("cluster_tree")
@pytest.mark.parametrize("filesystem", [None, "ext4"])
def test_a_partition_becomes_swap_only_if_it_is_still_empty(
    filesystem: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    partition = {"path": "/dev/sdb1", "type": "part", "fstype": None}
    lines = []

    def play_node(number: int, argv: list[str], **_: object) -> remote_commands.NodeResult:
        lines.append(argv[-1])
        output = json.dumps({"blockdevices": [partition]}) if "lsblk" in argv[-1] else "TYPE=swap\nUUID=1-2\n"
        return remote_commands.NodeResult(number, 0, output.encode())

    monkeypatch.setattr(remote_commands, "run_on_node", play_node)
    answer_after(lambda: partition.update(fstype=filesystem), "\n", monkeypatch)
    status = invoke(monkeypatch, ssi_swap, "2", "/dev/sdb1")
    assert (status, "mkswap /dev/sdb1" in lines) == ((1, False) if filesystem else (0, True))


def test_a_cluster_that_has_got_a_node_is_not_undone(
    cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    nodes.remove_node(cluster_tree, 2)
    answer_after(lambda: nodes.add_node(cluster_tree, EARTH), "y\n", monkeypatch)
    assert invoke(monkeypatch, ssi_create, "--undo") == 1
    assert "has other nodes: 2" in capsys.readouterr().err
    assert configuration.cluster_exists(cluster_tree)


@pytest.mark.parametrize("line", ["--undo --force", f"{ANSWERS} --root-failover no --service-address 10.0.0.100"])
def test_a_cluster_that_has_got_root_failover_keeps_its_settings(
    line: str, cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    before = configuration.load_cluster(cluster_tree).settings
    path = cluster_tree / failover_settings.SETTINGS
    answer_after(lambda: path.write_text('device = "UUID=1-2"\n'), "y\n", monkeypatch)
    assert invoke(monkeypatch, ssi_create, *line.split()) == 1
    assert "root failover is enabled" in capsys.readouterr().err
    assert configuration.load_cluster(cluster_tree).settings == before


@pytest.mark.parametrize(
    ("line", "says"),
    [
        ("--undo", "has other nodes: 2"),
        ("--undo --force", "root failover is enabled"),
        (f"{ANSWERS} --root-failover no --service-address 10.0.0.100", "root failover is enabled"),
    ],
)
def test_a_cluster_is_checked_again_when_the_lock_was_taken(
    line: str, says: str, cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    lock_creation = first_node.lock_creation

    def lock_after_another_command(root: Path) -> AbstractContextManager[None]:
        nodes.add_node(root, EARTH)
        if "failover" in says:
            (root / failover_settings.SETTINGS).write_text('device = "UUID=1-2"\n')
        return lock_creation(root)

    nodes.remove_node(cluster_tree, 2)
    before = configuration.load_cluster(cluster_tree).settings
    monkeypatch.setattr(first_node, "lock_creation", lock_after_another_command)
    assert invoke(monkeypatch, ssi_create, "--yes", *line.split()) == 1
    assert says in capsys.readouterr().err
    assert configuration.load_cluster(cluster_tree).settings == before


def test_an_old_default_does_not_remove_a_new_boot_device(
    cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    node = configuration.load_cluster(cluster_tree).node(2)
    changed = replace(node, bootdev="UUID=1-2")
    answer_after(lambda: nodes.change_node(cluster_tree, node, changed, None, print), "2\n\n", monkeypatch)
    assert invoke(monkeypatch, ssi_chnode) == 1
    assert "has changed it meanwhile" in capsys.readouterr().err
    assert configuration.load_cluster(cluster_tree).node(2) == changed
