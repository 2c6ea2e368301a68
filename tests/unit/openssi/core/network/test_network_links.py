"""The links that ``ip`` lists."""

from __future__ import annotations

import json
from ipaddress import IPv6Address

import pytest

from openssi.cluster.config import interfaces
from openssi.core import run
from openssi.core.errors import Error
from openssi.core.network.network_links import parse_links


def _listing(mac: str = "52:54:00:00:00:01", **more: object) -> bytes:
    entries = [
        {"family": "inet", "local": "10.1.0.1", "prefixlen": 24, "scope": "global", **more},
        {"family": "inet6", "local": "fd00::1", "prefixlen": 64, "scope": "global"},
        {},
    ]
    return json.dumps([{}, {"ifname": "eth1", "link_type": "ether", "address": mac, "addr_info": entries}]).encode()


def test_a_card_has_the_mtu_of_its_link(monkeypatch: pytest.MonkeyPatch) -> None:
    listing = _listing().replace(b'"ifname"', b'"mtu": 9000, "ifname"')
    monkeypatch.setattr(run, "output", lambda *_, **__: listing)
    assert [card.mtu for card in interfaces.list_interfaces()] == [9000]


def test_a_link_has_its_addresses_of_both_families() -> None:
    (link,) = parse_links(_listing(dynamic=True))
    assert (link.name, link.kind, link.mac) == ("eth1", "ether", "52:54:00:00:00:01")
    ((address, scope, dynamic),) = [(entry.interface, entry.scope, entry.dynamic) for entry in link.addresses]
    assert (str(address), scope, dynamic) == ("10.1.0.1/24", "global", True)
    assert link.ipv6_addresses == (IPv6Address("fd00::1"),)
    assert parse_links(b"") == []


@pytest.mark.parametrize(
    "listing", [b"[", b"[1]", b'{"a": 1}', b'[{"ifname": "eth0", "addr_info": [{"family": "inet"}]}]']
)
def test_output_of_another_form_is_refused(listing: bytes) -> None:
    with pytest.raises(Error, match="unexpected output"):
        parse_links(listing)


@pytest.mark.parametrize(
    ("more", "count"), [({}, 1), ({"scope": "link"}, 0), ({"prefixlen": 32}, 0), ({"mac": "00:00:00:00:00:00"}, 0)]
)
def test_a_card_for_an_interconnect_has_a_global_address_with_room_for_others(
    monkeypatch: pytest.MonkeyPatch, more: dict[str, str], count: int
) -> None:
    monkeypatch.setattr(run, "output", lambda *_, **__: _listing(**more))
    assert len(interfaces.list_interfaces()) == count
