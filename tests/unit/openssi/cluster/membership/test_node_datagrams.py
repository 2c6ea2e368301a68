"""Datagrams count only from root's port of a node's address."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest
from support.cluster.clusters import make_cluster

from openssi.cluster.config import configuration
from openssi.cluster.membership import node_datagrams
from openssi.cluster.membership.node_datagrams import PORT, NodeDatagrams


@pytest.mark.parametrize(
    ("sender", "received"),
    [(("10.0.0.1", PORT), (1, b"load")), (("10.0.0.1", 40000), None), (("10.0.0.99", PORT), None)],
    ids=["a node", "a user of a node", "another machine"],
)
def test_a_forged_datagram_is_dropped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, sender: tuple[str, int], received: tuple[int, bytes] | None
) -> None:
    monkeypatch.setattr(node_datagrams, "_bound_socket", lambda _: Mock(recvfrom=lambda _: (b"load", sender)))
    with NodeDatagrams(configuration.load_cluster(make_cluster(tmp_path)), 1) as datagrams:
        assert datagrams.receive() == received
    assert PORT < 1024
