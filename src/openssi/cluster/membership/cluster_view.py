"""The cluster at one moment: its table of nodes with what the members, the history and the loads say of them."""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.serf import Transition
from openssi.core.errors import Error

_SILENT_S = 30  # longer than a failover


@dataclass(frozen=True)
class ClusterView:
    """The cluster at one moment: its table, the state and role of each node, history and loads.

    ``silent`` has the seconds for which a node that is UP has sent no load. That is how a root that does not respond shows: the membership
    agent needs no file and goes on, while the exchange of loads hangs like every other program, since even a path to /proc leads through the root.
    """

    cluster: configuration.Cluster
    states: dict[int, str]
    roles: dict[int, str]
    history: list[Transition]
    loads: dict[int, load_figures.Load]
    silent: dict[int, int] = field(default_factory=dict)


def observe_cluster(root: Path) -> ClusterView:
    """Return the cluster as this node sees it; Error when there is none, or membership does not run."""
    cluster = configuration.load_cluster(root)
    members = serf.read_members(root)
    history = serf.read_history(root)
    states = serf.node_states((node.number for node in cluster.nodes), members, serf.latest_transitions(history))
    roles = {node.number: members[node.number].role if node.number in members else "-" for node in cluster.nodes}
    loads = load_figures.read_loads(root)
    is_listening = configuration.this_node_number(root) in loads
    missing = [number for number, state in states.items() if is_listening and state == serf.UP and number not in loads]
    return ClusterView(cluster, states, roles, history, loads, _measure_silence(root, missing, history))


def _measure_silence(root: Path, numbers: list[int], history: list[Transition]) -> dict[int, int]:
    """Return the seconds since the last load of each of ``numbers``, or since it could first have come, if they are too many."""
    if not numbers or not (root / load_figures.STARTED).exists():
        return {}
    since = dict.fromkeys(numbers, (root / load_figures.STARTED).stat().st_mtime)
    last_loads, transitions = load_figures.read_last_loads(root), serf.latest_transitions(history)
    for number in numbers:
        if number in last_loads:
            since[number] = max(since[number], last_loads[number].when)
        with suppress(KeyError, ValueError):
            since[number] = max(since[number], datetime.fromisoformat(transitions[number].when).timestamp())
    now = time.time()
    return {number: int(now - when) for number, when in since.items() if now - when >= _SILENT_S}


def acting_init_node(root: Path) -> int:
    """Return the number of the node that has the root now, else the one in /etc/openssi/initnode."""
    for number, member in serf.read_members(root).items():
        if member.role == "init" and member.state in serf.LIVING:
            return number
    try:
        return int((root / configuration.INITNODE).read_text())
    except (FileNotFoundError, ValueError):
        raise Error(f"/{configuration.INITNODE}: no number", hint="not a cluster yet: run ssi-create") from None
