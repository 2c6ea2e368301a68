"""ssi-addnode, ssi-chnode and ssi-rmnode with root failover: the engine knows its members from its boot image alone."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from support import clusters, machine_tree
from support.commands import run_command

from openssi.cluster import failover, failover_settings, nodes, obstacles
from openssi.cluster.failover_settings import Copy, FailoverSettings
from openssi.cluster.node_requests import NodeRequest
from openssi.core import files, run
from openssi.initrd import cpio

SETTINGS = FailoverSettings("UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a", (3,))
MEMBERS = b"1 10.0.0.1 1\n2 10.0.0.2 1\n3 10.0.0.3 0\n"
ADD = "ssi-addnode --yes --failover --mac 52:54:00:00:00:05"
LAYER = "var/lib/openssi/failover.img"


@pytest.fixture
def tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Root failover is on: nodes 1 and 2 may serve the root, node 3 votes, and node 4 is no member."""
    cluster = clusters.make_members(tmp_path)
    table = "".join(replace(node, bootdev=f"UUID={node.number}").line for node in cluster.nodes)
    (tmp_path / "etc/clustertab").write_text(table)
    nodes.add_node(tmp_path, NodeRequest(4, "52:54:00:00:00:04", "10.0.0.4", "P", "venus"))
    (tmp_path / failover_settings.SETTINGS).write_text(SETTINGS.text)
    files.write_file(tmp_path / LAYER, cpio.pack_cpio([cpio.file_entry("etc/failover.members", MEMBERS)], date=0))
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    monkeypatch.setattr(obstacles, "require_free_addresses", lambda *_: None)
    return tmp_path


def call(line: str, monkeypatch: pytest.MonkeyPatch) -> int:
    command, *words = line.split()
    return run_command(command, words, monkeypatch)


@pytest.mark.parametrize(
    "line",
    [
        "ssi-rmnode 2 --force",
        "ssi-rmnode 2 --dry-run",
        "ssi-rmnode 3,4 --force",
        "ssi-chnode 2 --no-failover",
        "ssi-chnode 2 --no-failover --dry-run",
        "ssi-chnode 2 --ip 10.0.0.22",
        "ssi-chnode 3 --ip 10.0.0.33 --force",
        "ssi-chnode 3 --device none",
    ],
)
def test_a_member_stays_as_the_engine_knows_it(
    line: str, tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    before = machine_tree.picture(tree)
    assert call(line, monkeypatch) == 1
    assert "a member of root failover" in (error := capsys.readouterr().err) and "ssi-failover off" in error
    assert machine_tree.picture(tree) == before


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
        "ssi-chnode 3 --failover",
        "ssi-chnode 3 --no-failover",
        "ssi-chnode 4 --failover --ip 10.0.0.44 --force",
        "ssi-rmnode 4 --force",
    ):
        assert call(line, monkeypatch) == 0, line


@pytest.mark.parametrize(
    ("line", "device"), [(ADD, True), ("ssi-chnode 4 --failover", True), ("ssi-chnode 3 --failover", False)]
)
@pytest.mark.parametrize("on", [True, False])
def test_a_node_that_may_take_the_root_is_told_what_must_follow(
    line: str, device: bool, on: bool, tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    if not on:
        failover.remove_configuration(tree)
    assert call(line, monkeypatch) == 0
    printed = capsys.readouterr().out
    assert ("needs a local boot device" in printed) == device
    assert ("ssi-failover update, then ssi-shutdown -r" in printed) == on


@pytest.mark.parametrize("line", [ADD, "ssi-chnode 4 --failover"])
def test_no_third_node_may_take_a_root_that_has_two_copies(
    line: str, tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    copies = tuple(Copy(number, "PARTUUID=a", "PARTUUID=b") for number in (1, 2))
    (tree / failover_settings.SETTINGS).write_text(replace(SETTINGS, copies=copies).text)
    assert call(line, monkeypatch) == 1
    assert "has no copy of the root" in capsys.readouterr().err
