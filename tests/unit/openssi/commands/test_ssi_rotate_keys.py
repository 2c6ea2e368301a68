"""ssi-rotate-keys with the real ssh-keygen: what it says; how the keys are replaced is tested beside host_keys and agent_key."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.commands import invoke

from openssi.cluster.config import configuration
from openssi.cluster.keys import agent_key
from openssi.cluster.membership import serf
from openssi.cluster.remote import parallel_commands
from openssi.cluster.remote.remote_commands import UNREACHED, NodeResult
from openssi.commands import ssi_rotate_keys
from openssi.core import run

KEY = "etc/ssh/ssh_host_ed25519_key"


@pytest.fixture
def tree(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A cluster whose agents take any key, and whose node 2 is not reached by ssh."""
    for path in (cluster_tree / "etc/ssh").glob("ssh_host_*"):
        path.unlink()  # no real keys
    run.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", cluster_tree / KEY], timeout=run.PATIENCE_S)
    results = {1: NodeResult(1, 0, b""), 2: NodeResult(2, UNREACHED, b"no route\n")}
    monkeypatch.setattr(
        agent_key, "replace_agent_key", lambda root: (root / configuration.SERF_KEY).write_text("new\n")
    )
    monkeypatch.setattr(parallel_commands, "run_on_nodes", lambda numbers, *_, **__: [results[n] for n in numbers])
    return cluster_tree


def test_the_new_fingerprint_is_printed_though_a_node_keeps_the_old_key(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert invoke(monkeypatch, ssi_rotate_keys) == 1
    printed = capsys.readouterr()
    assert (
        printed.out.splitlines()[-1] == run.output(["ssh-keygen", "-l", "-f", tree / KEY], timeout=600).decode().strip()
    )
    assert printed.err.splitlines() == [
        "node 2: sshd has the old keys: no route",
        "ssi-rotate-keys: run it again when these nodes are up or off",
    ]


def test_a_node_that_is_down_is_named_because_it_may_run_with_the_old_keys(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    members = json.loads((tree / serf.MEMBERS).read_text())
    members["members"][1]["status"] = "failed"
    (tree / serf.MEMBERS).write_text(json.dumps(members))
    assert invoke(monkeypatch, ssi_rotate_keys) == 0
    line = "down: 2 (restart any of them that runs all the same: it has the old keys)\n"
    assert capsys.readouterr().err == line


def test_a_dry_run_names_the_files_that_a_call_changes(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    invoke(monkeypatch, ssi_rotate_keys, "--dry-run")
    named = {line.split()[1] for line in capsys.readouterr().out.splitlines()}
    before = machine_tree.picture(tree)
    invoke(monkeypatch, ssi_rotate_keys)
    after = machine_tree.picture(tree)
    assert named == {f"/{path}" for path in before if before[path] != after[path]}
