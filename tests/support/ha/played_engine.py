"""A cluster with root failover as a tree, and an engine that answers the commands as its members would."""

from __future__ import annotations

import re
import shutil
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from openssi.cluster.boot import localboot
from openssi.cluster.checks import preflight
from openssi.cluster.config import configuration
from openssi.cluster.failover import enable
from openssi.cluster.ha import failover_members, failover_settings
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.cluster.provision import nodes
from openssi.cluster.provision.node_requests import NodeRequest
from openssi.cluster.remote import remote_commands
from openssi.core import files
from openssi.core.errors import Error
from openssi.initrd import failover_layer
from openssi.initrd.formats import cpio
from support.cluster import clusters
from support.cluster.commands import run_command
from support.tools import HA_DATA

SETTINGS = FailoverSettings("UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a", (3,))
MEMBERS = b"1 10.0.0.1 1\n2 10.0.0.2 1\n3 10.0.0.3 0\n"
LAYER = "var/lib/openssi/failover.img"


def make_failover_tree(tree: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Root failover is on: nodes 1 and 2 may serve the root, node 3 votes, and node 4 is no member."""
    clusters.make_members(tree)
    nodes.add_node(tree, NodeRequest(4, "52:54:00:00:00:04", "10.0.0.4", "P", "venus"))
    (tree / failover_settings.SETTINGS).write_text(SETTINGS.text)
    (tree / failover_settings.LOCK).touch(0o600)
    layer = [cpio.file_entry("etc/failover.members", MEMBERS), cpio.file_entry("etc/failover.conf", b"watchdog=5\n")]
    files.write_file(tree / LAYER, cpio.pack_cpio(layer, date=0))
    monkeypatch.setenv("OPENSSI_ROOT", str(tree))
    monkeypatch.setattr(preflight, "require_free_addresses", lambda *_: None)
    monkeypatch.setattr(remote_commands, "ask_node", lambda *_: MEMBERS.decode().splitlines())
    return tree


def call(line: str, monkeypatch: pytest.MonkeyPatch) -> int:
    """Run the command ``line``; return its exit status."""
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
        texts = failover_settings.engine_files(configuration.load_cluster(self.root), settings, HA_DATA / "templates")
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


def play_engine(tree: Path, monkeypatch: pytest.MonkeyPatch) -> Engine:
    """It runs on nodes 1 to 3. Images have the layer's texts alone."""

    def pack_layer(_: Path, texts: dict[str, str], **__: object) -> bytes:
        return cpio.pack_cpio([cpio.file_entry(name, text.encode()) for name, text in texts.items()], date=0)

    shutil.copytree(HA_DATA, tree / failover_layer.DATA, ignore=shutil.ignore_patterns("layer"))
    (tree / "etc/fstab").touch()
    engine = Engine(tree)
    engine.start("node1 node2 node3")
    monkeypatch.setattr(remote_commands, "ask_node", engine.answer)
    monkeypatch.setattr(failover_layer, "pack_layer", pack_layer)
    monkeypatch.setattr(enable, "make_images", lambda _: None)
    monkeypatch.setattr(localboot, "stable_device_name", lambda *words: words[-1])
    monkeypatch.setattr(localboot, "install_boot_device", lambda _, node: engine.answer(node.number, ["boot device"]))
    return engine
