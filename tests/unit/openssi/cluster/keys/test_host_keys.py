"""New ssh host keys, made by the real ssh-keygen: what the nodes trust while each sshd reads them."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.cluster.clusters import make_cluster

from openssi.cluster.config import configuration
from openssi.cluster.etc import derived_files
from openssi.cluster.keys import host_keys
from openssi.cluster.membership import node_sets
from openssi.cluster.remote import parallel_commands
from openssi.cluster.remote.remote_commands import UNREACHED, NodeResult
from openssi.core import run


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """A cluster with host keys of two kinds."""
    root = make_cluster(tmp_path)
    for path in (root / "etc/ssh").glob("ssh_host_*"):
        path.unlink()  # no real keys
    for kind in ("ed25519", "ecdsa"):
        path = root / f"etc/ssh/ssh_host_{kind}_key"
        path.parent.mkdir(parents=True, exist_ok=True)
        run.run(["ssh-keygen", "-q", "-t", kind, "-N", "", "-f", path], timeout=600)
    return root


def public_keys(tree: Path) -> set[str]:
    return {path.read_text().split()[1] for path in (tree / "etc/ssh").glob("ssh_host_e*_key.pub")}


def trusted_keys(tree: Path) -> set[str]:
    lines = (tree / derived_files.KNOWN_HOSTS).read_text().splitlines()
    return {line.split()[2] for line in lines if not line.startswith("#")}


def test_old_and_new_keys_are_trusted_until_every_sshd_has_read_the_new_ones(
    tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reached = [0, UNREACHED]
    seen: list[set[str]] = []

    def reload(numbers: list[int], argv: list[str], **_: object) -> list[NodeResult]:
        seen.append(trusted_keys(tree))
        return [NodeResult(number, reached[number - 1], b"no route") for number in numbers]

    monkeypatch.setattr(node_sets, "living_nodes", lambda _: [1, 2])
    monkeypatch.setattr(parallel_commands, "run_on_nodes", reload)
    synced: list[set[str]] = []
    monkeypatch.setattr("os.sync", lambda: synced.append(public_keys(tree)))
    lines: list[str] = []
    old = public_keys(tree)
    (tree / "etc/ssh/.new-killed/etc/ssh").mkdir(parents=True)
    assert not host_keys.replace_host_keys(tree, lines.append)
    assert lines == ["node 2: sshd has the old keys: no route"]
    first = public_keys(tree)
    assert len(first) == 2
    assert not first & old
    assert seen == [old | first]
    assert synced == [old], "a power cut leaves whole keys"
    assert trusted_keys(tree) == old | first
    # the next call reaches node 2, which may have any of the keys until then
    reached[1] = 0
    assert host_keys.replace_host_keys(tree, lines.append)
    assert seen[1] == old | first | public_keys(tree)
    assert trusted_keys(tree) == public_keys(tree)
    assert len(list((tree / "etc/ssh").glob("ssh_host_*"))) == 4
    assert list((tree / "etc/ssh").glob(".new-*")) == []
    for path in host_keys.list_host_keys(tree):
        assert path.stat().st_mode & 0o777 == 0o600


def test_a_node_that_is_away_stays_trusted_after_a_call_that_died_while_it_removed_former_keys(
    tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_sets, "living_nodes", lambda _: [2])
    monkeypatch.setattr(parallel_commands, "run_on_nodes", lambda *_, **__: [NodeResult(2, UNREACHED, b"")])
    host_keys.replace_host_keys(tree, lambda _: None)
    away = public_keys(tree)  # which node 2 has read by then
    min((tree / "etc/ssh").glob("ssh_host_trusted-*")).unlink()
    host_keys.replace_host_keys(tree, lambda _: None)
    derived_files.refresh_derived_files(configuration.load_cluster(tree))
    assert away < trusted_keys(tree)
