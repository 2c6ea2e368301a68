"""Metrics of what the cluster does for its users: real servers, desktops, and moves. They name no user and no program."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.loadlevel import moves
from openssi.cvip import cvip_state, port_weights
from openssi.desktop import running
from openssi.metrics.exposition import Gauge, Sample

_SERVERS = Gauge("openssi_cvip_real_servers", "Nodes that get new connections to a load-balanced port.")
_WEIGHT = Gauge("openssi_cvip_real_server_weight", "Weight of a node that listens on a port; 0 if it is drained.")
_DESKTOPS = Gauge("openssi_desktops", "Desktops that run on a node.")
_SERVES = Gauge("openssi_desktop_server_up", "1 if xrdp serves on the node.")
_MOVES = Gauge("openssi_recent_moves", "Running jobs that moved in the last 10 minutes, at most 50 for each home node.")
_LAST_MOVE = Gauge("openssi_last_move_timestamp_seconds", "Time of the last move of a running job.")
_RECENT_S = 600


def sample_cvip(root: Path) -> Iterator[Sample]:
    """Yield the real servers of each port, if the cluster has a CVIP; Error if this node does not serve it."""
    cluster = configuration.load_cluster(root)
    if cluster.settings.cvip is None:
        return
    pools, settings = cvip_state.load_cvip_state(root).pools, port_weights.read_cvip_settings(root)
    # A port on which nobody listens has no pool. One that a rule names alone is meant to be served; not so each port of a range.
    named = {rule.first for rule in settings.ports if rule.first == rule.last}
    servers: dict[int, set[int]] = {
        port: set() for port in named if any(settings.weight(port, node.number) for node in cluster.nodes)
    }
    for port, pool in pools.items():
        servers.setdefault(port.number, set()).update(number for number, weight in pool.items() if weight)
        for number, weight in pool.items():
            yield _WEIGHT.sample(weight, protocol=port.protocol, port=port.number, node=number)
    yield from (_SERVERS.sample(len(numbers), port=port) for port, numbers in sorted(servers.items()))


def sample_desktops(root: Path) -> Iterator[Sample]:
    """Yield the desktops of each node, if they are enabled; ValueError if the reports are damaged."""
    with suppress(FileNotFoundError):
        json.loads((root / running.FILE).read_text())  # read_reports() takes a damaged file for none
    for number, report in running.read_reports(root).items():
        yield _DESKTOPS.sample(len(report.desktops), node=number)
        yield _SERVES.sample(report.serves, node=number)


def sample_moves(root: Path) -> Iterator[Sample]:
    """Yield the number of recent moves, and the time of the last one. Old moves are dropped, so there is no counter."""
    times, since = [move.when for move in moves.read_moves(root)], time.time() - _RECENT_S
    yield _MOVES.sample(sum(when >= since for when in times))
    if times:
        yield _LAST_MOVE.sample(times[-1])
