"""Which node a job moves to: the one that was asked for, the best one, or one that load levelling chooses."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from statistics import median_high, median_low

from openssi.cluster.config import configuration
from openssi.cluster.loadlevel import placement
from openssi.cluster.membership import load_figures, node_sets, serf
from openssi.cluster.membership.load_figures import Load
from openssi.core.errors import Error

HOME, BEST = "home", "best"
SAMPLES = 5  # of a node's load that levelling needs
_PRESSED = 0.5
_MIB = 2**20


def choose_target(root: Path, text: str, current: int, home: int) -> int:
    """Return the node that ``text`` means for a job of ``home`` that runs on ``current``; Error if it takes no job."""
    cluster = configuration.load_cluster(root)
    takers = list_takers(root)
    if text == BEST:
        loads = [load for load in load_figures.read_loads(root).values() if load.number in takers - {current}]
        if not loads:
            raise Error("no other node is UP and accepts programs", hint="see cluster -v and loadlevel")
        return min(loads, key=lambda load: (_burden(load), -load.free_mib, load.number)).number
    node = home if text == HOME else cluster.find(text).number
    if node in (current, home, *takers):
        return node
    if (state := node_sets.read_states(cluster)[node]) != serf.UP:
        raise Error(f"node {node} is {state}")
    raise Error(f"node {node} refuses programs of other nodes", hint=f"loadlevel -w {node} accept")


def list_takers(root: Path) -> set[int]:
    """Return the nodes that are UP and accept programs of others."""
    refusing = placement.read_loadlevel_settings(root).refuse
    return {number for number, member in serf.read_members(root).items() if member.state == serf.UP} - set(refusing)


def choose_relief(own: int, samples: Mapping[int, Sequence[Load]], takers: Collection[int], memory: int) -> int | None:
    """Return the node for a job of ``memory`` bytes, if ``own`` is under CPU pressure and that node is not.

    ``samples`` are the latest loads of each node, oldest first. The move must leave the other node no busier than this one, or
    the job could as well move back.
    """
    counts = {number: [load.running for load in loads if load.running is not None] for number, loads in samples.items()}
    known = {number: samples[number][-1] for number in counts if len(counts[number]) >= SAMPLES}
    if own not in known or (known[own].pressure or 0) < _PRESSED or median_low(counts[own]) <= known[own].cpus:
        return None
    left = (median_low(counts[own]) - 1) / known[own].cpus
    shares = {
        number: (median_high(counts[number]) + 1) / load.cpus
        for number, load in known.items()
        if number != own and number in takers and load.free_mib * _MIB > 2 * memory and (load.pressure or 0) < _PRESSED
    }
    best = min(shares, key=lambda number: (shares[number], number), default=None)
    return best if best is not None and shares[best] <= left else None


def _burden(load: Load) -> tuple[float, float]:
    return round(load.pressure or 0, 1), ((load.running or 0) + 1) / load.cpus
