"""Which nodes serve which port of the CVIP, known on every node: /run/ssi/cvip.json."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from openssi.cluster.config.configuration import SETTINGS, Cluster, load_cluster
from openssi.cluster.membership.load_figures import Load
from openssi.core.errors import Error
from openssi.core.network.listening_sockets import Port
from openssi.cvip.open_ports import OpenPorts
from openssi.cvip.port_weights import CvipSettings

FILE = "run/ssi/cvip.json"
Pools = dict[Port, dict[int, int]]  # the weight of each node that listens; 0: it gets no new connections
_MOST_RESERVED = 200  # times the places of those that serve: the kernel tries 4093 places at random before it gives up


@dataclass(frozen=True)
class CvipState:
    """The CVIP at this moment: its address, the number of the director, the pools."""

    address: str
    director: int
    pools: Pools = field(default_factory=dict)


@dataclass(frozen=True)
class Share:
    """What a server is to have: ``weight`` for new connections; while that is 0, the places in the kernel's table that ``reserved`` gives."""

    weight: int
    reserved: int


Shares = Mapping[Port, Mapping[str, Share]]  # by the server's address


def director_number(cluster: Cluster) -> int:
    """Return the number of the node that has the CVIP and distributes its connections: the one with the root."""
    return cluster.init_node.number


def plan_pools(
    settings: CvipSettings,
    reported: Mapping[int, OpenPorts],
    leaving: Collection[int],
    silent: Collection[int] = (),
    loads: Mapping[int, Load] | None = None,
) -> Pools:
    """Return the pool of each balanced port that a node has ``reported``; nodes that are ``leaving`` are drained.

    So are ``silent`` ones, but for a pool that would have nobody left. A node of which ``loads`` has nothing counts as busy.
    """
    pools: Pools = {}
    for node, ports in sorted(reported.items()):
        drained = node in leaving or node in settings.drained
        for port in ports:
            if weight := settings.weight(port.number, node):
                pools.setdefault(port, {})[node] = 0 if drained else weight
    for port, pool in pools.items():
        if any(weight for node, weight in pool.items() if node not in silent):
            pool.update({node: 0 for node in pool if node in silent})
        if loads and port.protocol == "tcp":  # UDP: each packet goes by the weights of its moment
            surplus = _compare_loads([node for node, weight in pool.items() if weight], loads)
            pool.update({node: settings.weight(port.number, node, load) for node, load in surplus.items()})
    return dict(sorted(pools.items()))


def _compare_loads(nodes: Collection[int], loads: Mapping[int, Load]) -> dict[int, float]:
    """Return how much busier than the quietest of ``nodes`` each with a load is: 1 is a task per processor, or twice as many if that is more."""
    least = min((loads[node].load if node in loads else 0.0 for node in nodes), default=0.0)
    return {node: (loads[node].load - least) / max(1.0, least) for node in nodes if node in loads}


def plan_shares(settings: CvipSettings, pools: Pools, addresses: Mapping[int, str]) -> Shares:
    """Return the shares in the kernel's table of the nodes with ``addresses``, by their numbers: also of those that don't serve now."""
    shares = {}
    for port, pool in pools.items():
        reserved = {node: weight for node in sorted(addresses) if (weight := settings.weight(port.number, node))}
        if sum(reserved.values()) > _MOST_RESERVED * sum(pool.values()) > 0:
            reserved = {node: weight for node, weight in reserved.items() if node in pool}
        shares[port] = {addresses[node]: Share(pool.get(node, 0), weight) for node, weight in reserved.items()}
    return shares


def format_state(state: CvipState) -> str:
    """Return the text of /run/ssi/cvip.json for ``state``."""
    return json.dumps(state_record(state)) + "\n"


def state_record(state: CvipState) -> dict[str, object]:
    """Return ``state`` as programs get it."""
    services = [
        {"protocol": port.protocol, "port": port.number, "nodes": {str(node): pool[node] for node in pool}}
        for port, pool in state.pools.items()
    ]
    return {"address": state.address, "director": state.director, "services": services}


def read_cvip_state(root: Path) -> CvipState | None:
    """Return the state that this node's daemon wrote last; None where none runs."""
    try:
        record = json.loads((root / FILE).read_text())
        pools = {
            Port(service["protocol"], service["port"]): {int(node): weight for node, weight in service["nodes"].items()}
            for service in record["services"]
        }
        return CvipState(record["address"], record["director"], pools)
    except (FileNotFoundError, ValueError):
        return None


def load_cvip_state(root: Path) -> CvipState:
    """Return the state as read_cvip_state() does; Error where there is none, with the reason."""
    if (cvip := read_cvip_state(root)) is not None:
        return cvip
    if load_cluster(root).settings.cvip is None:
        raise Error(f"/{SETTINGS}: no cvip: the cluster has no virtual address", hint="see README.CVIP")
    raise Error(f"/{FILE}: no such file: the CVIP is not served here", hint="systemctl status openssi-cvip")


def state_lines(state: CvipState) -> list[str]:
    """Return the lines that tell an administrator of the CVIP: its director, then each port with its nodes."""
    lines = [f"CVIP {state.address}: node {state.director} distributes"]
    for port, pool in state.pools.items():
        nodes = ", ".join(f"{node}{_remark(weight, pool)}" for node, weight in pool.items())
        lines.append(f"  {port!s:<10} node {nodes}")
    if not state.pools:
        return [
            f"{lines[0]} nothing: no node with an interface in its network listens on a load-balanced port (setport_weight)"
        ]
    return lines


def _remark(weight: int, pool: Mapping[int, int]) -> str:
    if weight == 0:
        return " (drained)"
    return f" (weight {weight})" if len({weight for weight in pool.values() if weight}) > 1 else ""
