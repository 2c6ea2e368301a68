"""A cluster of two nodes as a tree, made once and copied for each test; played machines, and a played engine."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.clusters import EARTH, create_cluster
from support.cluster.played_machines import Machines, play_machines
from support.ha.played_engine import Engine, make_failover_tree, play_engine

from openssi.cluster.provision import nodes
from openssi.core import run

MEMBERS = {
    "members": [
        {"status": "alive", "tags": {"node": "1", "role": "init"}},
        {"status": "alive", "tags": {"node": "2"}},
    ]
}


@pytest.fixture(scope="session")
def made_cluster(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("cluster") / "root"
    root.mkdir()
    nodes.add_node(create_cluster(machine_tree.bootable(machine_tree.make(root))), EARTH)
    (root / "run/ssi").mkdir(parents=True)
    (root / "run/ssi/nodenum").write_text("1\n")
    (root / "run/ssi/members.json").write_text(json.dumps(MEMBERS))
    (root / "etc/motd").write_text("hello\n")
    return root


@pytest.fixture
def cluster_tree(made_cluster: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The tree of node 1, the init node, with node 2, earth: both are UP. It is the root of the commands."""
    root = tmp_path / "root"
    run.run(["cp", "--archive", made_cluster, root])
    monkeypatch.setenv("OPENSSI_ROOT", str(root))
    return root


@pytest.fixture
def machines(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> Machines:
    return play_machines(cluster_tree, monkeypatch)


@pytest.fixture
def failover_tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    return make_failover_tree(tmp_path, monkeypatch)


@pytest.fixture
def engine(failover_tree: Path, monkeypatch: pytest.MonkeyPatch) -> Engine:
    return play_engine(failover_tree, monkeypatch)
