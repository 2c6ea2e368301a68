"""The cluster at one moment: its table of nodes with what the members, the history and the loads say of them."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.serf import Transition
from openssi.core.errors import Error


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
    members = serf.read_members(root)
    history = serf.read_history(root)
    states = serf.node_states((node.number for node in cluster.nodes), members, serf.latest_transitions(history))
    roles = {node.number: members[node.number].role if node.number in members else "-" for node in cluster.nodes}
    return ClusterView(cluster, states, roles, history, load_figures.read_loads(root))


def acting_init_node(root: Path) -> int:
    """Return the number of the node that has the root now, else the one in /etc/openssi/initnode."""
    for number, member in serf.read_members(root).items():
        if member.role == "init" and member.state in serf.LIVING:
            return number
    try:
        return int((root / configuration.INITNODE).read_text())
    except (FileNotFoundError, ValueError):
        raise Error(f"/{configuration.INITNODE}: no number", hint="not a cluster yet: run ssi-create") from None
