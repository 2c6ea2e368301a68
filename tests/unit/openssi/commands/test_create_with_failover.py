"""ssi-create on a cluster whose root failover is on: it changes nothing that the engine or the way back rests on."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.clusters import make_members
from support.cluster.commands import invoke

from openssi.cluster.config import configuration
from openssi.cluster.ha import failover_settings
from openssi.commands import ssi_create

CARD = ["--interconnect", "eth1,52:54:00:00:00:01,10.0.0.1/24"]


@pytest.fixture(params=[failover_settings.SETTINGS, "run/ssi/failover"], ids=["on", "off at the next restart"])
def tree(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    make_members(tmp_path)
    (tmp_path / "run/ssi").mkdir(parents=True, exist_ok=True)
    (tmp_path / request.param).write_text('device = "UUID=1-2"\nwitnesses = [3]\n')
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    return tmp_path


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["--undo", "--force"], "root failover is enabled"),
        ([*CARD, "--root-failover", "no"], "--root-failover"),
        ([*CARD, "--service-address", "10.0.0.100"], "--service-address"),
        (["--interconnect", "eth1,52:54:00:00:00:01,10.0.0.9/24"], "--interconnect"),
        (["--interconnect", "eth1,52:54:00:00:00:01,10.0.0.1/16"], "--interconnect"),
        ([*CARD, "--node-number", "2"], "--node-number"),
    ],
)
def test_a_change_is_refused_with_the_way_to_it(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], words: list[str], said: str
) -> None:
    before = machine_tree.picture(tree)
    assert invoke(monkeypatch, ssi_create, "--yes", *words) == 1
    error = capsys.readouterr().err
    assert said in error and failover_settings.OFF_HINT in error
    assert machine_tree.picture(tree) == before


def test_a_node_that_has_taken_over_does_not_get_the_files_of_the_first_one(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tree / configuration.INITNODE).write_text("2\n")
    before = machine_tree.picture(tree)
    assert invoke(monkeypatch, ssi_create, "--yes", "--interconnect", "eth1,52:54:00:00:00:02,10.0.0.2/24") == 1
    assert "ssi-failover move 1" in capsys.readouterr().err
    assert machine_tree.picture(tree) == before


def test_other_answers_can_change(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    required = ["--node-number", "1", *CARD, "--boot-protocol", "P", "--clustername", "galaxy"]
    assert invoke(monkeypatch, ssi_create, "--yes", *required, "--pool", "10.0.0.150-10.0.0.160") == 0
    assert configuration.load_cluster(tree).settings.pool == ("10.0.0.150", "10.0.0.160")
