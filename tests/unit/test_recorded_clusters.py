"""The files of a cluster that an earlier release has made open whole."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from support.cluster import clusters, machine_tree
from support.cluster.commands import run_command
from support.releases.named_releases import RECORDS, read_named_releases
from support.releases.recorded_clusters import make_machine, restore_cluster

from openssi.cluster.config import configuration
from openssi.cluster.etc import journal
from openssi.cluster.provision import nodes
from openssi.cluster.provision.node_requests import NodeRequest

RANDOM = r"cluster/etc/serf-key|cluster/node\d/etc/machine-id"
# What ssi-create writes for chrony is not a source: it says that changes are lost.
SOURCES = rf"{RANDOM}|etc/(clustertab|clustername|fstab|openssi/.*)|cluster/etc/(.*\.toml|pernode)|cluster/node\d/(?!etc/chrony/conf.d/openssi.conf).*"


def run_lines(root: Path, lines: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OPENSSI_ROOT", str(root))
    for command, *words in map(str.split, lines):
        assert run_command(command, words, monkeypatch) == 0, command


def read_meaning(root: Path) -> dict[str, tuple[str, int, bytes]]:
    """Return the picture of ``root`` without comments, the undo journal, locks, and what is random."""
    return {
        name: (kind, mode, re.sub(rb"(?m)^#.*\n| +# .*", b"", content))
        for name, (kind, mode, content) in machine_tree.picture(root).items()
        if not re.fullmatch(rf"{RANDOM}|{journal.DIRECTORY}/.*|.*lock", name)
    }


@pytest.mark.parametrize("release", read_named_releases())
def test_after_a_refresh_it_has_lost_nothing_and_is_the_cluster_that_this_release_makes(
    release: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    make_machine(old)
    make_machine(new)
    lines = restore_cluster(RECORDS / f"{release}.json", old)
    sources = {name: entry for name, entry in machine_tree.picture(old).items() if re.fullmatch(SOURCES, name)}
    run_lines(old, ["refresh"], monkeypatch)  # as openssi-tools does when it is configured, and each boot
    now = machine_tree.picture(old)
    assert {name: now.get(name) for name in sources} == sources
    run_lines(new, [*lines, "refresh"], monkeypatch)
    assert read_meaning(old) == read_meaning(new)


@pytest.mark.parametrize("release", read_named_releases())
def test_it_takes_a_node_and_is_undone(release: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    before = make_machine(tmp_path)
    restore_cluster(RECORDS / f"{release}.json", tmp_path)
    run_lines(tmp_path, ["refresh"], monkeypatch)
    venus = NodeRequest(4, "52:54:00:00:00:04", "10.0.0.4", "P", "venus")
    nodes.add_node(tmp_path, venus)
    clusters.assert_node_is_in(tmp_path, venus)
    run_lines(tmp_path, ["ssi-service reset cron", "ssi-create --undo --force --yes"], monkeypatch)
    after = machine_tree.picture(tmp_path)
    assert {name: after.get(name) for name in before} == before
    assert after.keys() - before.keys() <= {"etc/openssi", "etc/openssi/services"}


def test_a_semicolon_that_the_first_release_took_for_a_kernel_argument_is_read(tmp_path: Path) -> None:
    make_machine(tmp_path)
    restore_cluster(RECORDS / "d9b02a3.json", tmp_path)
    path = tmp_path / configuration.SETTINGS
    path.write_text(path.read_text().replace("console=", "dyndbg=a;b console="))
    clusters.recover_cluster(tmp_path)
    assert " dyndbg=a;b " in (tmp_path / "tftpboot/pxelinux.cfg/01-52-54-00-00-00-02").read_text()
