"""migrate: which node it asks, and which nodes take a job; and what loadlevel has to do with it."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from support.cluster.commands import run_command

from openssi.cluster.loadlevel import moves, placement
from openssi.cluster.processes import pid_ranges
from openssi.cluster.remote import remote_commands
from openssi.core.errors import Error
from openssi.migrate import client, targets

MOVE = moves.Move(0, 40000, "a\x1b[2Jb", 1000, 1, 1, 2, "asked for by alice")


@pytest.mark.parametrize(
    ("words", "found", "forwarded"),
    [
        ("earth 70000", None, (2, ["migrate", "earth", "70000"])),
        ("--json --why 70000", None, (2, ["migrate", "--json", "--why", "70000"])),
        ("best 40000", client.Job(70001, 2, 1), (2, ["migrate", "best", "70001"])),
        ("--from earth", None, (2, ["migrate", "--from", "2"])),
    ],
)
def test_a_request_goes_to_the_node_of_the_number_or_the_job_s_home(cluster_tree, monkeypatch, words, found, forwarded):
    def find_job(pid, own):
        if not found:
            raise FileNotFoundError
        return found

    calls = []
    (cluster_tree / pid_ranges.FILE).touch()
    monkeypatch.setattr(client, "find_job", find_job)
    monkeypatch.setattr(remote_commands, "forward_command", lambda *call: calls.append(call) or 255)
    assert run_command("migrate", words.split(), monkeypatch) == 1
    assert calls == [forwarded]


def test_a_node_that_refuses_takes_only_its_own_jobs_back_and_one_that_is_down_none(cluster_tree):
    assert targets.choose_target(cluster_tree, "earth", 1, 1) == 2
    placement.write_loadlevel_settings(cluster_tree, placement.LoadlevelSettings(refuse=(1, 2)))
    assert targets.choose_target(cluster_tree, "home", 2, 1) == 1
    with pytest.raises(Error, match=r"node 2 refuses programs of other nodes \(loadlevel -w 2 accept\)"):
        targets.choose_target(cluster_tree, "2", 1, 1)
    with pytest.raises(Error, match="no other node is UP and accepts"):
        targets.choose_target(cluster_tree, "best", 1, 1)
    (cluster_tree / "run/ssi/members.json").write_text('{"members": [{"status": "failed", "tags": {"node": "2"}}]}')
    with pytest.raises(Error, match=r"node 2 is (UCLEANUP|DOWN)"):
        targets.choose_target(cluster_tree, "2", 1, 1)


def test_loadlevel_enables_migration_only_with_the_package_and_leaves_no_trace_afterwards(
    cluster_tree, monkeypatch, capsys
):
    assert run_command("loadlevel", ["migrate"], monkeypatch) == 1
    assert "apt install openssi-migrate" in capsys.readouterr().err
    (cluster_tree / moves.COMMAND).parent.mkdir(exist_ok=True)
    (cluster_tree / moves.COMMAND).touch()
    (cluster_tree / placement.SETTINGS).write_text("migrate-after-s = 5\n")
    assert run_command("loadlevel", ["migrate"], monkeypatch) == 0
    assert "running programs move, too, after 5 s" in capsys.readouterr().out
    assert run_command("loadlevel", ["no-migrate"], monkeypatch) == 0
    assert placement.read_loadlevel_settings(cluster_tree) == placement.LoadlevelSettings(migrate_after_s=5)


def test_loadlevel_shows_the_last_moves_of_all_homes_in_order_and_names_as_text(cluster_tree, monkeypatch, capsys):
    for second in range(60):
        moves.record_move(cluster_tree, replace(MOVE, when=second, pid=second, home=1 + second % 2))
    (cluster_tree / "var/lib/openssi/moves/3.json").write_text("[{")
    assert run_command("loadlevel", [], monkeypatch) == 0
    shown = [line.split(" ", 2)[2] for line in capsys.readouterr().out.splitlines()[2:]]
    assert shown == [f"a?[2Jb ({pid}) moved from node 1 to 2: asked for by alice" for pid in range(50, 60)]
    (cluster_tree / moves.COMMAND).parent.mkdir(exist_ok=True)
    (cluster_tree / moves.COMMAND).touch()
    assert run_command("loadlevel", ["--json"], monkeypatch) == 0
    assert [len(node["moves"]) for node in json.loads(capsys.readouterr().out)] == [60, 0]
