"""Network cards with an address: the candidates for the interconnect."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv4Network

from openssi.core.network.addresses import ETHERNET_MTU, parse_mac
from openssi.core.network.network_links import NetworkLink, list_links


@dataclass(frozen=True)
class Interface:
    """A card with one of its addresses and the prefix; ``dynamic`` is True if the address came from DHCP."""

    name: str
    mac: str
    address: IPv4Interface
    dynamic: bool = False
    mtu: int = ETHERNET_MTU

    @property
    def network(self) -> IPv4Network:
        """The network of the card's address."""
        return self.address.network

    @property
    def ip(self) -> str:
        """The address without the prefix."""
        return str(self.address.ip)

    def __str__(self) -> str:
        """The card as a line of a menu."""
        return f"{self.name}  {self.address}  {self.mac}{'  (address from DHCP)' if self.dynamic else ''}"


def list_interfaces() -> list[Interface]:
    """Return this machine's Ethernet cards, once for each global IPv4 address that leaves room for others."""
    return [card for link in list_links() for card in _cards(link)]


def _cards(link: NetworkLink) -> Iterator[Interface]:
    if link.kind != "ether":
        return
    for entry in link.addresses:
        if entry.scope != "global" or not 1 <= entry.interface.network.prefixlen <= 30:
            continue
        try:
            mac = parse_mac(link.mac)
        except ValueError:
            return
        yield Interface(link.name, mac, entry.interface, entry.dynamic, link.mtu)


def find_card_on(network: IPv4Network) -> Interface | None:
    """Return the first of this machine's cards whose address is in ``network``, with the same prefix; None without one."""
    return next((card for card in list_interfaces() if card.network == network), None)
