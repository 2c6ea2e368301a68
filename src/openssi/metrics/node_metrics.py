"""Metrics of the nodes: the table, their states, and their loads."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.cluster_view import observe_cluster
from openssi.core.errors import Error
from openssi.metrics.exposition import Gauge, Sample

_INFO = Gauge("openssi_node_info", "Name and address of a node; always 1.")
_SERVES = Gauge("openssi_node_serves_root", "1 for the node that serves the root filesystem.")
_STATE = Gauge("openssi_node_state", "1 for the state that the node is in.")
_LOST = Gauge("openssi_node_lost", "1 if the node is down without having been shut down.")
_SILENT = Gauge("openssi_node_silent", "1 if the node is up but sends no load, as when its root filesystem hangs.")
_PRESSURE = Gauge("openssi_node_cpu_pressure_ratio", "Part of the last 10 seconds in which a task waited for a CPU.")
_LOAD = Gauge("openssi_node_load_ratio", "Load average of one minute, divided by the number of CPUs.")
_CPUS = Gauge("openssi_node_cpus", "CPUs that are online.")
_MEMORY = Gauge("openssi_node_memory_bytes", "Memory of the node.")
_AVAILABLE = Gauge("openssi_node_memory_available_bytes", "Memory that is available without swapping.")
_GONE = (serf.UCLEANUP, serf.DOWN)
_MIB = 2**20


def sample_table(root: Path) -> Iterator[Sample]:
    """Yield each node of the table, and whether it serves the root; Error if the configuration is faulty."""
    cluster = configuration.load_cluster(root)
    for node in cluster.nodes:
        yield _INFO.sample(1, node=node.number, name=cluster.name_of(node.number), address=node.ip)
        yield _SERVES.sample(node == cluster.init_node, node=node.number)


def sample_membership(root: Path) -> Iterator[Sample]:
    """Yield the state of each node; Error if membership does not run."""
    numbers = [node.number for node in configuration.load_cluster(root).nodes]
    members, recorded = serf.read_members(root), serf.latest_transitions(serf.read_history(root))
    # An agent that has just started knows few members; until the record is settled, no other one counts as lost.
    causes = {number: last.cause for number, last in recorded.items() if last.new in _GONE}
    causes |= {number: member.cause for number, member in members.items() if member.state in _GONE}
    for number, state in serf.node_states(numbers, members, recorded).items():
        for known in (serf.NEVERUP, *serf.LIVING, *_GONE):
            yield _STATE.sample(state == known, node=number, state=known)
        yield _LOST.sample(state in _GONE and causes.get(number, serf.LEFT) != serf.LEFT, node=number)


def sample_silence(root: Path) -> Iterator[Sample]:
    """Yield whether each node is silent; that takes both the members and the loads."""
    view = observe_cluster(root)
    yield from (_SILENT.sample(number in view.silent, node=number) for number in view.states)


def sample_loads(root: Path) -> Iterator[Sample]:
    """Yield the figures of each node that sends them; Error if there are none, not even this node's."""
    loads = load_figures.read_loads(root)
    if not loads:
        raise Error(f"/{load_figures.FILE}: no load is known", hint="systemctl status openssi-loads")
    for number, load in loads.items():
        if load.pressure is not None:
            yield _PRESSURE.sample(load.pressure, node=number)
        yield _LOAD.sample(load.load, node=number)
        yield _CPUS.sample(load.cpus, node=number)
        yield _MEMORY.sample(load.memory_mib * _MIB, node=number)
        yield _AVAILABLE.sample(load.free_mib * _MIB, node=number)
