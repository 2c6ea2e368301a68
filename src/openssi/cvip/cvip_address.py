"""The CVIP on the network cards: the director answers for it; the other nodes accept its packets and are silent about it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address
from pathlib import Path

from openssi.cluster.config.configuration import SETTINGS, Cluster
from openssi.cluster.nfsroot.service_address import address_command
from openssi.core.errors import Error
from openssi.core.network.network_links import NetworkLink

LOOPBACK = "lo"
# Answer ARP only for addresses of the asked card, and ask with the card's own: nobody else may claim the CVIP.
_ARP_OPTIONS = {"arp_ignore": "1", "arp_announce": "2"}
_HOST = 32  # the prefix of an address without a network


def check_cvip(cluster: Cluster) -> None:
    """Raise Error if the CVIP is the service address or a node's: the nodes that took it would lose the root, or that node."""
    owners = {node.ip: f"the address of node {node.number}" for node in cluster.nodes}
    owners[cluster.service_address] = "the service address"
    if owner := owners.get(cluster.settings.cvip or ""):
        raise Error(f"/{SETTINGS}: cvip {cluster.settings.cvip}: {owner}; expected one that no machine has")


def _list_cards(address: str, links: Sequence[NetworkLink]) -> Iterator[tuple[str, str]]:
    """Yield each card of this node in the network of the CVIP ``address``, with its own address there."""
    for link in links:
        for entry in link.addresses:
            network = entry.interface.network
            if link.name != LOOPBACK and network.prefixlen < _HOST and IPv4Address(address) in network:
                yield link.name, str(entry.interface.ip)


def find_outside_card(address: str, links: Sequence[NetworkLink]) -> str | None:
    """Return the name of the card in the network of the CVIP ``address``; None if this node has none there."""
    return next((card for card, _ in _list_cards(address, links)), None)


def placing_commands(address: str, card: str | None, links: Sequence[NetworkLink]) -> list[list[str]]:
    """Return the commands after which ``address`` is on ``card`` alone, or nowhere when that is None.

    The director's own connections to it are distributed, too. They get the card's own address as their source: to the CVIP a
    node would answer itself.
    """
    holders = [
        link.name for link in links if any(str(entry.interface) == f"{address}/{_HOST}" for entry in link.addresses)
    ]
    commands = [address_command("replace", address, card)] if card and card not in holders else []
    for holder in (holder for holder in holders if holder != card):
        if holder != LOOPBACK:
            commands.append(["ip", "route", "flush", "table", "local", f"{address}/{_HOST}", "dev", holder])
        commands.append(address_command("del", address, holder))
    if commands and card and (own := dict(_list_cards(address, links)).get(card)):
        commands.append(["ip", "route", "replace", "local", f"{address}/{_HOST}", "dev", card, "src", own])
    return commands


def accept_answers(root: Path, card: str) -> None:
    """Let the director's programs get the answers of other nodes, which come to ``card`` from the CVIP, an address of its own."""
    (root / "proc/sys/net/ipv4/conf" / card / "accept_local").write_text("1")


def set_arp_options(root: Path) -> None:
    """Set the options of the kernel without which several nodes can't have one address."""
    for name, value in _ARP_OPTIONS.items():
        (root / "proc/sys/net/ipv4/conf/all" / name).write_text(value)
