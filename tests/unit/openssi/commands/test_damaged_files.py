"""A damaged state file never ends a command in a traceback."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from support.cluster.commands import run_command

LINES = [
    "cluster -v",
    "clustername",
    "clusternode_num",
    "fastnode",
    "loads",
    "ssi-status",
    "ssi-ksync --check",
    "ssi-service",
    "ssi-kernel",
    "ssi-addnode --mac 52:54:00:00:00:03 --dry-run",
    "ssi-chnode 2 --boot-protocol E --dry-run",
    "ssi-rmnode 2 --force --dry-run",
    "ssi-shutdown -h --dry-run",
    "mklocalfile /etc/motd --dry-run",
    "mkglobalfile /etc/nodename --dry-run",
    "ssi-create --undo --dry-run",
]
FILES = [
    "etc/clustertab",
    "etc/clustername",
    "etc/fstab",
    "etc/hosts",
    "etc/openssi/initnode",
    "etc/openssi/services",
    "cluster/etc/cluster.toml",
    "cluster/etc/kernels.toml",
    "cluster/etc/pernode",
    "cluster/etc/lock",
    "cluster/node2/etc/nodename",
    "run/ssi/nodenum",
    "run/ssi/members.json",
    "run/ssi/loads.json",
    "run/ssi/role",
    "var/lib/openssi/transitions",
    "var/lib/openssi/undo/journal",
    "var/lib/openssi/dnsmasq.leases",
]


def remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def make_directory(path: Path) -> None:
    path.mkdir()


def make_binary(path: Path) -> None:
    path.write_bytes(b"\xff\xfe\x00\xc3\n\x80 \t x\n")


def make_words(path: Path) -> None:
    path.write_text("no such thing\n{]\n")


def make_loop(path: Path) -> None:
    path.symlink_to(path.name)


DAMAGES = [make_directory, make_binary, make_words, make_loop]


@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.parametrize("name", FILES)
def test_a_damaged_file_is_no_traceback(
    cluster_tree: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    name: str,
    damage: Callable[[Path], None],
) -> None:
    path = cluster_tree / name
    path.parent.mkdir(parents=True, exist_ok=True)
    remove(path)
    damage(path)
    for line in LINES:
        command, *words = line.split()
        status = run_command(command, words, monkeypatch)
        printed = capsys.readouterr()
        assert status in (0, 1), line
        assert len(printed.err.splitlines()) <= 1, (line, printed.err)
        assert status == 0 or printed.err or command == "ssi-status", line
