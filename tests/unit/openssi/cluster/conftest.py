"""A cluster with root failover as a tree, made once for each file of tests and copied for each test."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.cluster import clusters

from openssi.cluster.config.configuration import Cluster, load_cluster
from openssi.core import run


@pytest.fixture(scope="module")
def made_members(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return clusters.make_members(tmp_path_factory.mktemp("members")).root


@pytest.fixture
def failover_cluster(made_members: Path, tmp_path: Path) -> Cluster:
    """The cluster in ``tmp_path``: nodes 1 and 2 may serve the root, node 3 may not."""
    run.run(["cp", "--archive", "--no-target-directory", made_members, tmp_path])
    return load_cluster(tmp_path)
