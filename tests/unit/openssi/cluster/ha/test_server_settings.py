"""The keys of failover.toml for the NFS server: nfs-threads, stop-s and hang-s."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest
from support.ha.played_engine import SETTINGS
from support.tools import HA_DATA

from openssi.cluster.config import configuration
from openssi.cluster.ha import engine_members, failover_settings, pacemaker
from openssi.cluster.ha.failover_settings import CIB, LAYER_SETTINGS, MEMBERS
from openssi.core import run
from openssi.core.errors import Error


@pytest.fixture
def root(failover_cluster: configuration.Cluster) -> Path:
    return failover_cluster.root


def make_files(root: Path, lines: str) -> dict[str, str]:
    """Return the configuration of the HA runtime, from a failover.toml of an earlier release with further ``lines``."""
    (root / failover_settings.SETTINGS).write_text(f'device = "{SETTINGS.device}"\nwitnesses = [3]\n{lines}\n')
    settings = failover_settings.read_failover_settings(root)
    assert settings
    return failover_settings.engine_files(configuration.load_cluster(root), settings, HA_DATA / "templates")


@pytest.mark.parametrize(
    ("line", "before", "after"),
    [
        ("nfs-threads = 64", "nfs_threads=16", "nfs_threads=64"),
        ("stop-s = 900", "stop=300", "stop=900"),
        ("hang-s = 45", "hang=120", "hang=45"),
    ],
)
def test_a_key_reaches_the_runtime_by_a_restart(root: Path, line: str, before: str, after: str) -> None:
    old, new = (texts[MEMBERS] + texts[LAYER_SETTINGS] for texts in (make_files(root, ""), make_files(root, line)))
    assert before in old.splitlines() and after in new.splitlines()
    assert "other settings" in engine_members.find_restart_reason(*map(engine_members.parse_engine_view, (old, new)))


@pytest.mark.parametrize("line", ["nfs-threads = 0", "stop-s = 59", "hang-s = 3601"])
def test_a_value_out_of_range_is_refused(root: Path, line: str) -> None:
    key, value = line.split(" = ")
    with pytest.raises(Error, match=rf"failover\.toml: .*key '{key}': {value}: expected \d+ to \d+"):
        make_files(root, line)


def test_the_keys_are_written_as_they_are_read(root: Path) -> None:
    settings = replace(SETTINGS, nfs_threads=64, stop_s=900, hang_s=45)
    (root / failover_settings.SETTINGS).write_text(settings.text)
    assert failover_settings.read_failover_settings(root) == settings


def test_pacemaker_and_who_waits_for_it_allow_a_long_stop(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    texts = make_files(root, "stop-s = 900")
    assert [op.get("timeout") for op in ElementTree.fromstring(texts[CIB]).iterfind(".//op[@name='stop']")] == ["900s"]
    (root / LAYER_SETTINGS).write_text(texts[LAYER_SETTINGS])
    calls: list[tuple[str, float]] = []
    monkeypatch.setattr(pacemaker, "find_layer_root", lambda _: root)
    monkeypatch.setattr(run, "run", lambda argv, timeout: calls.append((argv[-1], timeout)))
    pacemaker.set_standby([1, 2], configuration.load_cluster(root).node(2), standby=False)
    assert 900 < int(calls[-1][0]) < calls[-1][1]
