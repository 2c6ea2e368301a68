"""Lists of nodes to add: a file of lines, or all machines that wait.

A line has up to four columns: number, MAC, address and name. ``-`` or nothing stands for the default.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from openssi.cluster.config.configuration import Cluster
from openssi.cluster.provision import node_requests
from openssi.cluster.provision.node_requests import NodeRequest
from openssi.core.errors import Error
from openssi.core.network.addresses import parse_macs
from openssi.netboot import dhcp

_COLUMNS = 4


@dataclass(frozen=True)
class ListedNode:
    """One line of a list: empty values are open; ``where`` is its place for errors."""

    where: str
    mac: str
    number: str = ""
    ip: str = ""
    nodename: str = ""


def read_node_list(path: Path) -> list[ListedNode]:
    """Return the nodes in the file ``path``; Error names the line that has no MAC or too many columns."""
    listed_nodes = []
    for line_number, line in enumerate(path.read_text(errors="replace").splitlines(), 1):
        words = ["" if word == "-" else word for word in line.partition("#")[0].split()]
        if not words:
            continue
        where = f"{path}: line {line_number}"
        if not 2 <= len(words) <= _COLUMNS or not words[1]:
            raise Error(
                f"{where}: expected number, MAC, address, name", hint="- stands for a default; only the MAC is needed"
            )
        number, mac, ip, name = [*words, "", ""][:_COLUMNS]
        listed_nodes.append(ListedNode(where, mac, number, ip, name))
    if not listed_nodes:
        raise Error(f"{path}: no node", hint="one a line: number, MAC, address, name")
    return listed_nodes


def list_waiting_nodes(cluster: Cluster) -> list[ListedNode]:
    """Return the machines that wait to be added, by MAC; Error when there is none."""
    macs = sorted({lease.mac for lease in dhcp.find_waiting_machines(cluster.root, cluster.nodes)})
    if not macs:
        raise Error("no machine is waiting to be added", hint="boot one from the network")
    return [ListedNode(f"machine {mac}", mac) for mac in macs]


def complete_requests(cluster: Cluster, listed: Sequence[ListedNode], protocol: str) -> list[NodeRequest]:
    """Return the requests for ``listed`` with a default for each open value; Error names the place of the first wrong one.

    Lines with a number come first, so that no default takes it.
    """
    requests = []
    for row in sorted(listed, key=lambda row: not row.number):
        try:
            number = (
                node_requests.check_free_number(cluster, row.number)
                if row.number
                else node_requests.default_node_number(cluster)
            )
            mac = parse_macs(row.mac)
            ip = row.ip or node_requests.default_node_address(cluster, number, mac)
            request = NodeRequest(number, mac, ip, protocol, row.nodename or f"node{number}")
            cluster = cluster.with_node(node_requests.check_request(cluster, request), request.nodename)
        except (Error, ValueError) as problem:
            raise Error(f"{row.where}: {problem}") from None
        requests.append(request)
    return requests
