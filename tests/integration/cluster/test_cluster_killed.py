"""Making, extending, serving and undoing a cluster, killed before every single change of the disk."""

from __future__ import annotations

import os
import shutil
from functools import partial
from itertools import count, takewhile
from pathlib import Path

import pytest
from support import killed
from support.cluster.clusters import EARTH, killed_add, killed_make, killed_remove, killed_undo, make_cluster
from support.images.tftp_trees import assert_tree_boots

from openssi.cluster.boot import boot_services
from openssi.cluster.config import configuration
from openssi.cluster.provision import nodes
from openssi.commands import call_main, ssi_ksync
from openssi.core.platforms import host_architecture

pytestmark = pytest.mark.integration


@pytest.fixture(autouse=True)
def no_waiting_for_other_disks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.sync", lambda: None)


@pytest.mark.exhaustive
def test_making_the_first_node_can_be_killed_anywhere(memory: Path) -> None:
    assert len(list(takewhile(partial(killed_make, memory), count(1)))) > 100


@pytest.mark.exhaustive
def test_undoing_can_be_killed_anywhere(memory: Path) -> None:
    assert len(list(takewhile(partial(killed_undo, memory), count(1)))) > 100


@pytest.mark.exhaustive
def test_adding_a_node_can_be_killed_anywhere(memory: Path) -> None:
    assert len(list(takewhile(partial(killed_add, memory), count(1)))) > 60


def test_removing_a_node_can_be_killed_anywhere(memory: Path) -> None:
    assert len(list(takewhile(partial(killed_remove, memory), count(1)))) > 30


def ksync() -> None:
    assert call_main(ssi_ksync.main, "ssi-ksync") == 0


def stale(root: Path) -> Path:
    """A cluster of two nodes that has a new kernel, other loaders, a foreign entry and an image that nothing names since long."""
    nodes.add_node(make_cluster(root), EARTH)
    for name in ("boot/vmlinuz-6.12.2-amd64", "boot/openssi-initrd.img-6.12.2-amd64"):
        (root / name).write_text(name)
    (root / "cluster/etc/kernels.toml").write_text('[all]\nkernel = "6.12.2-amd64"\n')
    for loader in host_architecture().loaders:
        (root / loader.path).write_text(f"{loader.name} 2")
    (root / "tftpboot/pxelinux.cfg/01-52-54-00-00-00-77").write_text("DEFAULT other\n")
    unnamed = root / "tftpboot/boot/vmlinuz-6.12.0-amd64-0123456789abcdef"
    unnamed.touch()
    os.utime(unnamed, (0, 0))
    return root


def killed_ksync(directory: Path, monkeypatch: pytest.MonkeyPatch, step: int) -> bool:
    """Kill ssi-ksync at ``step`` and run it again; return False when there was no such step."""
    root = directory / str(step)
    shutil.copytree(directory / "stale", root, symlinks=True)
    monkeypatch.setenv("OPENSSI_ROOT", str(root))
    died = killed.at(step, root, ksync)
    assert_tree_boots(root / "tftpboot")
    ksync()
    assert_tree_boots(root / "tftpboot")
    assert not boot_services.compare_boot_server(configuration.load_cluster(root)), f"step {step}"
    assert not list((root / "tftpboot").rglob(".*")), f"step {step}"
    return died


@pytest.mark.exhaustive
def test_ssi_ksync_can_be_killed_anywhere_and_what_nodes_boot_is_there(
    memory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stale(memory / "stale")
    monkeypatch.setattr("sys.argv", ["ssi-ksync"])
    assert len(list(takewhile(partial(killed_ksync, memory, monkeypatch), count(1)))) > 60
