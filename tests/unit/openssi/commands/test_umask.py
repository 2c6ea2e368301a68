"""What commands make has the same modes under any umask; the programs that they start for a user keep his."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.commands import run_command
from support.releases.named_releases import RECORDS, read_named_releases
from support.releases.recorded_clusters import make_machine, restore_cluster

from openssi.commands import call_main


@contextmanager
def umask(mask: int) -> Iterator[None]:
    before = os.umask(mask)
    try:
        yield
    finally:
        os.umask(before)


def test_a_cluster_has_the_same_modes_under_any_umask(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    make_machine(tmp_path / "recorded")
    lines = restore_cluster(RECORDS / f"{list(read_named_releases())[-1]}.json", tmp_path / "recorded")
    modes = {}
    for mask in (0o022, 0o077, 0):
        root = tmp_path / f"{mask:o}"
        make_machine(root)
        monkeypatch.setenv("OPENSSI_ROOT", str(root))
        with umask(mask):
            for command, *words in map(str.split, lines):
                assert run_command(command, words, monkeypatch) == 0
        modes[mask] = {name: mode for name, (_, mode, _) in machine_tree.picture(root).items()}
    assert "cluster/node2/etc" in modes[0o022]
    assert modes[0o077] == modes[0o022] == modes[0]


@pytest.mark.parametrize("name", ["fast", "onall"])
def test_a_program_that_is_started_for_a_user_keeps_his_umask(name: str) -> None:
    with umask(0o027):
        assert call_main(lambda _: os.umask(0o027), name) == 0o027
