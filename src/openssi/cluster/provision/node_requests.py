"""Requests to add or change a node: the checks of each value against the cluster, and the defaults to offer."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path

from openssi.cluster.config import clustertab, configuration
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc import blocks, derived_files
from openssi.cluster.ha import failover_members, failover_settings
from openssi.cluster.provision.answers import check_hostname
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.network.addresses import find_mac, parse_ipv4, parse_macs
from openssi.netboot import dhcp


@dataclass(frozen=True)
class NodeRequest:
    """The values of a node to add, unchecked."""

    number: int
    mac: str
    ip: str
    protocol: str
    nodename: str
    failover: bool = False


def check_request(cluster: Cluster, request: NodeRequest) -> Node:
    """Return the table's line for ``request``; Error when a value is taken or does not fit."""
    try:
        number = check_free_number(cluster, str(request.number))
        mac = check_free_mac(cluster, request.mac)
        ip = check_free_address(cluster, request.ip, mac)
        check_free_name(cluster, request.nodename, ip, number)
        clustertab.check_boot_protocol(request.protocol)
    except ValueError as problem:
        raise Error(str(problem)) from None
    node = Node(number, ip, mac, request.protocol, initnode=request.failover)
    if request.failover:
        cluster.require_root_failover(f"node {number}")
        failover_members.require_able_to_serve(cluster.root, node)
    return node


def check_requests(cluster: Cluster, requests: Iterable[NodeRequest]) -> list[Node]:
    """Return the table's lines for ``requests``; Error when one does not fit the cluster with those before it."""
    nodes = []
    for request in requests:
        node = check_request(cluster, request)
        cluster = cluster.with_node(node, request.nodename)
        nodes.append(node)
    return nodes


def check_changed_node(cluster: Cluster, node: Node, nodename: str | None) -> None:
    """Raise Error when ``node`` can't replace the line of its number, or when ``nodename`` (if not None) is taken."""
    number = node.number
    old = cluster.node(number)
    try:
        check_free_mac(cluster, node.mac, but=number)
        check_free_address(cluster, node.ip, node.mac, but=number)
        if nodename is not None:
            check_free_name(cluster, nodename, node.ip, but=number)
    except ValueError as problem:
        raise Error(str(problem)) from None
    failover_members.check_member_change(cluster.root, old, node)
    if old != cluster.init_node:
        return
    if not node.initnode:
        raise Error(f"node {number}: is the init node; its init flag must be 1")
    if (old.ip, old.mac) != (node.ip, node.mac):
        raise Error(
            f"node {number}: is the init node; address and MAC must be those of its NIC: {old.ip}, {old.mac}",
            hint="ssi-failover move first"
            if failover_settings.uses_failover(cluster.root)
            else "configure the interface, then run ssi-create again, which reads both from it",
        )


def replace_node_fields(node: Node, **values: object) -> Node:
    """Return ``node`` with those of ``values`` that are not None; Error when one is invalid."""
    new_values = {name: value for name, value in values.items() if value is not None}
    try:
        for name, parse in (("mac", parse_macs), ("ip", parse_ipv4)):
            if name in new_values:
                new_values[name] = parse(str(new_values[name]))
        return dataclasses.replace(node, **new_values)  # type: ignore[arg-type]
    except ValueError as problem:
        raise Error(str(problem)) from None


def check_free_number(cluster: Cluster, text: str) -> int:
    """Return ``text`` as a number that no node has; ValueError otherwise."""
    number = clustertab.parse_node_number(text)
    if any(node.number == number for node in cluster.nodes):
        raise ValueError(f"node {number}: taken by {cluster.name_of(number)}; expected another number")
    return number


def check_free_mac(cluster: Cluster, text: str, but: int = 0) -> str:
    """Return ``text`` as MACs, separated by commas, that no node except node ``but`` has; ValueError otherwise."""
    macs = parse_macs(text)
    for node in cluster.nodes:
        for mac in set(macs.split(",")).intersection(node.mac.split(",")):
            if node.number != but:
                raise ValueError(f"MAC {mac}: node {node.number} has it; expected an unused MAC")
    return macs


def check_free_address(cluster: Cluster, text: str, mac: str = "", but: int = 0) -> str:
    """Return ``text`` as an address of the interconnect for the card ``mac``; ValueError when it is not free.

    The address that node ``but`` has, and one that DHCP leased to ``mac``, count as free.
    """
    address = configuration.check_node_address(cluster, text)
    for node in cluster.nodes:
        if node.ip == address and node.number != but:
            raise ValueError(f"address {address}: node {node.number} has it; expected an unused address")
    for lease in dhcp.find_pool_leases(cluster.root, cluster.nodes):
        if lease.ip == address and lease.mac not in map(find_mac, mac.split(",")):
            holder = "which waits to be added" if lease.boots else "another device"
            raise ValueError(f"address {address}: leased to {lease.mac}, {holder}; expected another")
    return address


def check_free_name(cluster: Cluster, text: str, ip: str = "", but: int = 0) -> str:
    """Return ``text`` as a nodename for the node ``but`` with the address ``ip``; ValueError when it is taken.

    A name is taken if another node or the cluster has it, or if /etc/hosts gives it another address.
    """
    name = check_hostname(text)
    lower = name.lower()  # names are the same in either case (RFC 4343)
    for number, names in _names_by_node(cluster).items():
        if number != but and lower in names:
            raise ValueError(f"nodename {name}: node {number} has it; expected another name")
    if lower in (cluster.name.lower(), f"{cluster.name.lower()}-root"):
        raise ValueError(f"nodename {name}: the name of the cluster; expected another name")
    numbered = re.fullmatch(r"node([0-9]+)", lower)
    if name.isdecimal() or (numbered and int(numbered[1]) != but):
        raise ValueError(f"nodename {name}: stands for another node's number; expected another name")
    for address in _administrators_addresses(cluster.root, name):
        if ip and address not in (ip, *(node.ip for node in cluster.nodes if node.number == but)):
            raise ValueError(f"nodename {name}: is {address} in /etc/hosts; expected {ip}, or another name")
    return name


def _names_by_node(cluster: Cluster) -> dict[int, set[str]]:
    """Return all names of each node in lower case, with those of its line in /etc/hosts, such as a full name."""
    names = {number: {name.lower(), f"node{number}"} for number, name in cluster.names.items()}
    numbers = {node.ip: node.number for node in cluster.nodes}
    for address, aliases in _parse_hosts(files.read_text_or_empty(cluster.root / derived_files.HOSTS)):
        if address in numbers:
            names[numbers[address]] |= aliases
    return names


def _administrators_addresses(root: Path, name: str) -> list[str]:
    """Return the addresses that lines of /etc/hosts outside our block give to ``name``."""
    hosts = files.read_text_or_empty(root / derived_files.HOSTS)
    lines = _parse_hosts(blocks.remove_block(hosts, f"/{derived_files.HOSTS}"))
    return [address for address, names in lines if name.lower() in names and not blocks.is_loopback_line(address)]


def _parse_hosts(text: str) -> list[tuple[str, set[str]]]:
    """Return the address and the names, in lower case, of each line of /etc/hosts."""
    lines = (line.partition("#")[0].lower().split() for line in text.splitlines())
    return [(words[0], set(words[1:])) for words in lines if words]


def default_node_number(cluster: Cluster) -> int:
    """Return the lowest number that no node has; Error when all are taken."""
    used_numbers = {node.number for node in cluster.nodes}
    for number in range(1, clustertab.HIGHEST + 1):
        if number not in used_numbers:
            return number
    raise Error(f"the cluster has all its {clustertab.HIGHEST} nodes")


def default_node_address(cluster: Cluster, number: int, mac: str = "") -> str:
    """Return an address to offer: the network's with the node's number, else the first free one outside the pool."""
    network = cluster.interconnect
    first = int(network.network_address)
    pool = [int(IPv4Address(end)) for end in cluster.settings.pool] or [0, 0]
    # A /8 has 16 million addresses; 125 nodes, the pool and a few are all that can be taken of the first 1,000.
    for value in (first + number, *range(first + 1, min(first + 1000, int(network.broadcast_address)))):
        if pool[0] <= value <= pool[1]:
            continue
        try:
            return check_free_address(cluster, str(IPv4Address(value)), mac)
        except ValueError:
            continue
    raise Error(f"interconnect {network}: no free address", hint="undo the cluster and create it on a wider network")
