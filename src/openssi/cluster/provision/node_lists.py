"""Lists of nodes to add: a table of machines, or all machines that wait."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from openssi.cluster.config import clustertab, machine_tables
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.provision import node_requests
from openssi.cluster.provision.node_requests import NodeRequest
from openssi.core.errors import Error
from openssi.core.network.addresses import parse_macs
from openssi.core.text.node_notation import find_node_number
from openssi.netboot import dhcp


@dataclass(frozen=True)
class ListedNode:
    """One line of a list: empty values are open; ``where`` is its place for errors."""

    where: str
    mac: str
    number: str = ""
    ip: str = ""
    nodename: str = ""
    protocol: str = ""
    failover: bool = False


def read_node_list(path: Path, say: Callable[[str], None] = lambda _: None) -> list[ListedNode]:
    """Return the nodes in the table ``path``, ``-`` for standard input; ``say`` gets a line for what is not taken from it.

    Error names the line that has no MAC, or a cell whose meaning is not clear.
    """
    listed_nodes = []
    for row in machine_tables.read_machine_table(path, say):
        where = f"{machine_tables.name_table(path)}: line {row.line}"
        if row.init not in ("", "0", "1"):
            raise Error(f"{where}: init flag '{row.init}': expected 1 or 0")
        if row.device:
            say(f"{where}: {row.device!r} is not set up as its boot device (ssi-chnode does that, once the node is up)")
        listed_nodes.append(
            ListedNode(where, row.mac, row.number, row.ip, row.nodename, row.protocol.upper(), row.init == "1")
        )
    return listed_nodes


def list_waiting_nodes(cluster: Cluster) -> list[ListedNode]:
    """Return the machines that wait to be added, by MAC; Error when there is none."""
    macs = sorted({lease.mac for lease in dhcp.find_waiting_machines(cluster.root, cluster.nodes)})
    if not macs:
        raise Error("no machine is waiting to be added", hint="boot one from the network")
    return [ListedNode(f"machine {mac}", mac) for mac in macs]


def complete_requests(cluster: Cluster, listed: Sequence[ListedNode], protocol: str) -> list[NodeRequest]:
    """Return the requests for ``listed`` with a default for each open value; Error names the place of the first wrong one.

    No default takes a number or an address that another line gives.
    """
    requests = []
    for row in sorted(_number_rows(cluster, listed), key=lambda row: not row.ip):
        try:
            number, mac = node_requests.check_free_number(cluster, row.number), parse_macs(row.mac)
            ip = row.ip or node_requests.default_node_address(cluster, number, mac)
            name = row.nodename or f"node{number}"
            request = NodeRequest(number, mac, ip, row.protocol or protocol, name, row.failover)
            cluster = cluster.with_node(node_requests.check_request(cluster, request), request.nodename)
        except (Error, ValueError) as problem:
            raise Error(f"{row.where}: {problem}") from None
        requests.append(request)
    return sorted(requests, key=lambda request: request.number)


def _number_rows(cluster: Cluster, listed: Sequence[ListedNode]) -> list[ListedNode]:
    """Return ``listed`` with a number in each line: its own, that of a name such as node7, or the lowest free one."""
    rows = [replace(row, number=row.number or str(find_node_number(row.nodename) or "")) for row in listed]
    taken = {*(str(node.number) for node in cluster.nodes), *(row.number for row in rows)}
    free = (number for number in map(str, range(1, clustertab.HIGHEST + 1)) if number not in taken)
    for at, row in enumerate(rows):
        rows[at] = replace(row, number=row.number or next(free, ""))
        if not rows[at].number:
            raise Error(f"{row.where}: the cluster has all its {clustertab.HIGHEST} nodes")
    return rows
