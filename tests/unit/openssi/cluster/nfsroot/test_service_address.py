"""Where the service address has to be."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from support.cluster.clusters import make_cluster

from openssi.cluster.config import configuration
from openssi.cluster.nfsroot import service_address
from openssi.core import run


def listing(**addresses: list[str]) -> bytes:
    """Return the output of ``ip -json address`` for cards with these addresses."""
    return json.dumps(
        [
            {
                "ifname": card,
                "addr_info": [
                    {"family": "inet", "local": text.split("/")[0], "prefixlen": int(text.split("/")[1])}
                    for text in texts
                ]
                + [{}],
            }
            for card, texts in addresses.items()
        ]
    ).encode()


@pytest.mark.parametrize(
    ("cards", "card", "there"),
    [
        ({"eth1": ["10.0.0.1/24", "10.0.0.254/32"]}, "eth1", True),
        ({"eth1": ["192.0.2.1/24", "10.0.0.254/32", "10.0.0.1/24"]}, "eth1", True),
        ({"eth1": ["10.0.0.1/24"]}, "eth1", False),
        ({"eth0": ["10.0.0.254/32"], "eth1": ["10.0.0.1/24"]}, "eth1", False),
        ({"eth1": ["10.0.0.254/32"]}, None, False),
        ({}, None, False),
    ],
)
def test_the_service_address_belongs_on_the_card_of_the_interconnect(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cards: dict[str, list[str]], card: str | None, there: bool
) -> None:
    cluster = configuration.load_cluster(make_cluster(tmp_path))
    monkeypatch.setattr(run, "output", lambda *_, **__: listing(**cards))
    addresses = service_address.list_addresses(cluster)
    assert service_address.interconnect_card(cluster, addresses) == card
    assert service_address.has_service_address(cluster, addresses) is there
