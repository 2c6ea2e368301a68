"""The cluster at one moment: its table of nodes with what the members, the history and the loads say of them."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from openssi.cluster import configuration, ending_nodes, load_figures, membership
from openssi.cluster.clustertab import Node
from openssi.cluster.membership import DOWN, GOINGDOWN, NEVERUP, SHUTDOWN, UCLEANUP, Transition
from openssi.core.errors import Error

_RUNNING = "still running"  # after its agent has left
_GOING = (SHUTDOWN, GOINGDOWN, UCLEANUP, _RUNNING)
_PATIENCE_S = 30.0  # a node that has stopped answering is DOWN after 7 to 15 seconds, and the hooks have their time


@dataclass(frozen=True)
class ClusterView:
    """The cluster at one moment: its table, the state and role of each node, history and loads."""

    cluster: configuration.Cluster
    states: dict[int, str]
    roles: dict[int, str]
    history: list[Transition]
    loads: dict[int, load_figures.Load]


def observe_cluster(root: Path) -> ClusterView:
    """Return the cluster as this node sees it; Error when there is none, or membership does not run."""
    cluster = configuration.load_cluster(root)
    members = membership.read_members(root)
    history = membership.read_history(root)
    states = membership.node_states(
        (node.number for node in cluster.nodes), members, membership.latest_transitions(history)
    )
    roles = {node.number: members[node.number].role if node.number in members else "-" for node in cluster.nodes}
    return ClusterView(cluster, states, roles, history, load_figures.read_loads(root))


def acting_init_node(root: Path) -> int:
    """Return the number of the node that has the root now, else the one in /etc/openssi/initnode."""
    for number, member in membership.read_members(root).items():
        if member.role == "init" and member.state in membership.LIVING:
            return number
    try:
        return int((root / configuration.INITNODE).read_text())
    except (FileNotFoundError, ValueError):
        raise Error(f"/{configuration.INITNODE}: no number", hint="not a cluster yet: run ssi-create") from None


def require_down(cluster: configuration.Cluster, node: Node, say: Callable[[str], None]) -> None:
    """Wait for ``node`` if it is going down; raise Error unless it is down or was never up."""
    label = f"node {node.number} ({cluster.name_of(node.number)})"
    end = time.monotonic() + _PATIENCE_S
    announced = False
    while (word := _read_state(cluster, node, label)) not in (DOWN, NEVERUP):
        if word not in _GOING or time.monotonic() >= end:
            remedy = f"{node.ip} answers: switch it off" if word == _RUNNING else f"ssi-shutdown -h -n {node.number}"
            raise Error(f"{label} is {word}", hint=f"{remedy} first, or --force")
        if not announced:
            say(f"{label} is {word}: waiting for it to be {DOWN}")
            announced = True
        time.sleep(0.5)


def _read_state(cluster: configuration.Cluster, node: Node, label: str) -> str:
    try:
        members = membership.read_members(cluster.root)
    except Error as problem:
        hint = "if it is switched off: --force"
        raise Error(f"{label}: its state is unknown: {problem.message}", hint=hint) from None
    if ending_nodes.has_left(cluster.root, node.number) and ending_nodes.is_answering(node.ip):
        return _RUNNING
    recorded = membership.latest_transitions(membership.read_history(cluster.root))
    return membership.node_states([node.number], members, recorded)[node.number]
