"""The terminals' network: the interface that the administrator names, who else serves there, and the addresses to lease."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from ipaddress import IPv4Address, IPv4Network
from itertools import groupby

from openssi.cluster.config import interfaces
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.config.interfaces import Interface
from openssi.core.errors import Error
from openssi.core.network import link_probes, network_links
from openssi.core.network.addresses import parse_interface, parse_ipv4

_POOL = 250  # at most so many addresses are chosen without being asked for
_OFFER_S = 8.0  # a server may ping an address before it offers that: dnsmasq does for three seconds


def choose_card(cluster: Cluster, name: str) -> Interface:
    """Return this node's interface ``name``; Error unless it is connected to a network of its own, other than the interconnect."""
    links = {link.name: link for link in network_links.list_links()}
    cards = interfaces.list_interfaces()
    inside = {card.name for card in cards if card.network.overlaps(cluster.interconnect)}
    others = ", ".join(dict.fromkeys(card.name for card in cards if card.name not in inside))
    hint = f"name one of: {others}" if others else "this node needs another interface, with an address"
    if parse_interface(name) not in links:
        raise Error(f"interface {name}: this node has none of that name", hint=hint)
    if name in inside:
        raise Error(f"interface {name}: the interconnect, where a terminal could reach the root filesystem", hint=hint)
    own = [card for card in cards if card.name == name]
    if not own:
        raise Error(f"interface {name}: expected Ethernet with an IPv4 address", hint=f"give it one, or {hint}" if others else "give it one")  # fmt: skip
    if not links[name].connected:
        raise Error(f"interface {name}: no link", hint="connect its cable, and bring it up")
    cvip = cluster.settings.cvip
    return next((card for card in own if cvip and IPv4Address(cvip) in card.network), own[0])


def check_dhcp_servers(cluster: Cluster, card: Interface, *, proxy: bool, say: Callable[[str], None]) -> None:
    """Ask for DHCP servers at ``card``; Error if one answers unless we are a ``proxy``, and if the interconnect's does."""
    servers = link_probes.find_dhcp_servers(card.name, card.mac, seconds=_OFFER_S)
    if any(IPv4Address(address) in cluster.interconnect for address in servers):
        raise Error(
            f"interface {card.name}: on the same switch as the interconnect, whose DHCP server answers there",
            hint="give the terminals a switch or VLAN of their own",
        )
    if servers and not proxy:
        address, mac = min(servers.items())
        raise Error(f"interface {card.name}: {address} ({mac}) is a DHCP server there", hint="add --proxy-dhcp to work beside it")  # fmt: skip
    if proxy and not servers:
        say(f"warning: no DHCP server answers on {card.name}: terminals boot only if one gives them an address")


def parse_pool(text: str, card: Interface, cvip: str) -> tuple[str, str]:
    """Return first and last address of ``text``, FIRST-LAST; Error unless they are in ``card``'s network and spare ours."""
    where, network = f"--range {text}", card.network
    try:
        first, last = (IPv4Address(parse_ipv4(word.strip())) for word in text.split("-"))
    except ValueError:
        example = f"{network[network.num_addresses // 2]}-{network[-2]}"
        raise Error(f"{where}: expected FIRST-LAST, such as {example}") from None
    if not network[0] < first <= last < network[-1]:
        raise Error(f"{where}: expected addresses from {network[1]} to {network[-2]}, the lower one first")
    for address, owner in ((card.ip, f"the address of {card.name}"), (cvip, "the CVIP")):
        if first <= IPv4Address(address) <= last:
            raise Error(f"{where}: contains {address}, {owner}", hint="choose a range without it")
    return str(first), str(last)


def list_candidates(network: IPv4Network) -> list[str]:
    """Return the addresses from which a range is chosen: the end of the upper half of ``network``."""
    size = network.num_addresses
    return [str(network[index]) for index in range(max(size // 2, size - 1 - _POOL), size - 1)]


def choose_pool(card: Interface, cvip: str, leased: Collection[str]) -> tuple[str, str]:
    """Return the longest run of candidates that no machine answers for, apart from those to which we have ``leased`` them."""
    candidates = list_candidates(card.network)
    owners = link_probes.find_owners(card.name, card.mac, [one for one in candidates if one not in leased])
    if not (free := _longest_run(candidates, {card.ip, cvip, *owners})):
        raise Error(f"interface {card.name}: no free address in the upper half of {card.network}", hint="add --range FIRST-LAST")  # fmt: skip
    return free[0], free[-1]


def _longest_run(addresses: Sequence[str], taken: Collection[str]) -> list[str]:
    runs = (list(run) for is_taken, run in groupby(addresses, taken.__contains__) if not is_taken)
    return max(runs, key=len, default=[])
