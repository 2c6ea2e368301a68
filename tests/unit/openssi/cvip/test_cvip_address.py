"""On which interface of a node the CVIP is."""

from __future__ import annotations

from ipaddress import IPv4Interface

from openssi.core.network.network_links import LinkAddress, NetworkLink
from openssi.cvip.cvip_address import find_outside_card, placing_commands

CVIP = "192.0.2.100"


def link(name: str, *addresses: str) -> NetworkLink:
    return NetworkLink(name, "", "", tuple(LinkAddress(IPv4Interface(text), "global", False) for text in addresses))


LO, INNER, OUTER = link("lo", "127.0.0.1/8"), link("eth0", "10.0.0.2/24"), link("eth1", "192.0.2.2/24")


def test_the_card_is_the_one_in_the_network_of_the_cvip() -> None:
    assert find_outside_card(CVIP, [LO, INNER, OUTER]) == "eth1"
    assert find_outside_card(CVIP, [link("lo", f"{CVIP}/32"), INNER]) is None


def test_the_address_moves_without_a_moment_on_no_interface() -> None:
    real_server = [link("lo", "127.0.0.1/8", f"{CVIP}/32"), OUTER]
    assert placing_commands(CVIP, "eth1", real_server) == [
        ["ip", "address", "replace", f"{CVIP}/32", "dev", "eth1"],
        ["ip", "address", "del", f"{CVIP}/32", "dev", "lo"],
        ["ip", "route", "replace", "local", f"{CVIP}/32", "dev", "eth1", "src", "192.0.2.2"],
    ]
    assert placing_commands(CVIP, "lo", real_server) == []
    assert placing_commands(CVIP, None, real_server) == [["ip", "address", "del", f"{CVIP}/32", "dev", "lo"]]
