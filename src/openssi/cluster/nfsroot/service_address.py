"""The service address, at which the init node serves the root: always on the card that is on the interconnect.

The program that configures the card (ifupdown, systemd-networkd or NetworkManager) removes an address that it does not know when it starts
again, and nodes would wait for their root forever. hold_service_address() puts it back.
"""

from __future__ import annotations

import select
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from ipaddress import IPv4Interface

from openssi.cluster.config import interfaces
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.ha import failover_settings
from openssi.core import run
from openssi.core.errors import Error
from openssi.core.network import link_probes
from openssi.core.network.network_links import list_links

_RTMGRP_LINK, _RTMGRP_IPV4_IFADDR = 0x1, 0x10  # linux/rtnetlink.h
_SIGNALS_S = 1.0
CardAddress = tuple[str, IPv4Interface]


def list_addresses(cluster: Cluster) -> list[CardAddress]:
    """Return the addresses of this machine in the interconnect, each with the present name of its card."""
    links = list_links("show", "to", str(cluster.interconnect))
    return [(link.name, entry.interface) for link in links for entry in link.addresses]


def interconnect_card(cluster: Cluster, addresses: Sequence[CardAddress]) -> str | None:
    """Return the name of the card that is on the interconnect; None when there is none."""
    return next((card for card, address in addresses if address.network == cluster.interconnect), None)


def has_service_address(cluster: Cluster, addresses: Sequence[CardAddress]) -> bool:
    """Return True if the service address is on the card that is on the interconnect."""
    card = interconnect_card(cluster, addresses)
    return any((name, str(address.ip)) == (card, cluster.service_address) for name, address in addresses)


def address_command(action: str, address: str, card: str) -> list[str]:
    """Return the command for ``action``: replace (add it, though it may be there) or del."""
    # /32: the card's own address stays the one that connections start from, and its route the only one.
    return ["ip", "address", action, f"{address}/32", "dev", card]


def hold_service_address(cluster: Cluster, ready: Callable[[], None], say: Callable[[str], None]) -> None:
    """Keep the service address on the interconnect's card until an exception ends this; then remove it, unless root failover is on.

    It waits for a card that is not there yet. ``ready`` is called when the address is in place for the first time.
    """
    has_address = False
    with watch_addresses() as changes:
        try:
            while True:
                if put_service_address(cluster, say) and not has_address:
                    has_address = True
                    ready()
                    _name_other_owners(cluster, say)  # after it: nodes wait for their root
                wait_for_change(changes)
        finally:
            # Another node could take the root while it is still mounted here.
            if failover_settings.read_failover_settings(cluster.root) is None:
                _remove(cluster)


def watch_addresses() -> socket.socket:
    """Return the socket for wait_for_change(): changes of this machine's cards and addresses from now on."""
    changes = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    changes.bind((0, _RTMGRP_LINK | _RTMGRP_IPV4_IFADDR))
    return changes


def wait_for_change(changes: socket.socket) -> None:
    """Wait until a card or an address of this machine has changed."""
    # Python calls the handler of a signal that comes just before a wait only after it.
    while not select.select([changes], [], [], _SIGNALS_S)[0]:
        pass
    try:
        changes.recv(65536)
    except OSError:
        pass  # ENOBUFS: more changes than fit


def put_service_address(cluster: Cluster, say: Callable[[str], None]) -> bool:
    """Put the service address on the interconnect's card and announce it, unless it is there; False without such a card."""
    addresses = list_addresses(cluster)
    card = interconnect_card(cluster, addresses)
    if card is None:
        return False
    if not has_service_address(cluster, addresses):
        try:
            run.run(address_command("replace", cluster.service_address, card), timeout=run.PATIENCE_S)
        except Error as problem:
            say(f"{card}: {problem}")  # it was renamed or removed at this moment; that is the next change
            return False
        announce_address(card, cluster.service_address)
        say(f"{cluster.service_address} is on {card}")
    return True


def _name_other_owners(cluster: Cluster, say: Callable[[str], None]) -> None:
    """Report a machine on the interconnect that has the service address too."""
    card = interfaces.find_card_on(cluster.interconnect)
    if card is None:
        return
    try:
        owners = link_probes.find_owners(card.name, card.mac, [cluster.service_address])
    except OSError:
        return  # the card was renamed or removed at this moment
    for address, mac in owners.items():
        say(f"{mac} on {card.name} answers for {address}, too: give that machine another address")


def _remove(cluster: Cluster) -> None:
    for card, address in list_addresses(cluster):
        if str(address.ip) == cluster.service_address:
            run.run(address_command("del", cluster.service_address, card), timeout=run.PATIENCE_S)


def announce_address(card: str, address: str) -> None:
    """Announce by ARP that ``address`` is on ``card`` now, so that neighbours replace their cached entry.

    On a card that is down, gone or without a link, the announcement is lost like any packet.
    """
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(link_probes.ARP)) as out, suppress(OSError):
        out.bind((card, link_probes.ARP))
        out.send(link_probes.arp_request(out.getsockname()[4], address, address))
