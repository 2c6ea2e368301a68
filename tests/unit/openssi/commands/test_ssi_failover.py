"""ssi-failover --dry-run: each action says what it would do, and neither writes a file nor tells the engine."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from support import clusters, machine_tree
from support.commands import run_command

from openssi.cluster import failover, failover_engine, failover_settings, remote_commands
from openssi.cluster.failover_engine import EngineMember
from openssi.cluster.failover_settings import FailoverSettings
from openssi.core import run

DISK = "UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a"
IMAGES = "! node 1, 2, 3: boot image with the HA layer and i6300esb, onto their boot devices"


@pytest.mark.parametrize(
    ("words", "line"),
    [
        ("on --witness 3", IMAGES),
        ("update", IMAGES),
        ("off", "! nodes boot without the HA layer, the init node from the root's disk"),
        ("move", "would move the root to node 2"),
        ("standby 1", "would be: node 1 does not serve the root until ssi-failover unstandby"),
        ("unstandby 2", "would be: node 2 may serve the root"),
        ("test 2", "would reset node 2"),
    ],
)
def test_a_dry_run_changes_nothing(
    words: str, line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster = clusters.make_members(tmp_path)
    table = "".join(replace(node, bootdev=f"UUID={node.number}").line for node in cluster.nodes)
    (tmp_path / "etc/clustertab").write_text(table)
    if not words.startswith("on"):
        (tmp_path / failover_settings.SETTINGS).write_text(FailoverSettings(DISK, (3,), reserve_disk=True).text)
    members = [EngineMember(number, online=True, serves=number == 1) for number in (1, 2, 3)]
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    monkeypatch.setattr(failover, "find_root_device", lambda: DISK)
    monkeypatch.setattr(failover, "require_reservations", lambda *_: pytest.fail("wrote a key to the disk"))
    monkeypatch.setattr(failover_engine, "query_engine", lambda: members)
    monkeypatch.setattr(remote_commands, "ask_node", lambda *_: ["i6300esb"])
    monkeypatch.setattr(run, "run", lambda argv, **_: pytest.fail(f"ran {argv}"))
    before = machine_tree.picture(tmp_path)
    assert run_command("ssi-failover", [*words.split(), "--dry-run"], monkeypatch) == 0
    assert capsys.readouterr().out == f"{line}\n"
    assert machine_tree.picture(tmp_path) == before
