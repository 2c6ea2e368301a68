"""What has happened to the cluster: nodes that came and went, jobs that moved, takeovers of the root filesystem."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from typing import NamedTuple

from openssi.cluster.loadlevel.moves import Move
from openssi.cluster.membership import serf

KEPT = 50
NODEUP, NODEDOWN, MOVE, TAKEOVER = "nodeup", "nodedown", "move", "takeover"


class Event(NamedTuple):
    """``when`` is Unix time; ``node`` is the one that came, went, or got the job or the root."""

    when: float
    kind: str
    node: int
    text: str


def list_node_events(history: Sequence[serf.Transition], names: Mapping[int, str]) -> list[Event]:
    """Return the last nodeups and nodedowns of ``history``, oldest first, as record-transitions announces them."""
    events: list[Event] = []
    for change in reversed(history):
        node = f"node {change.node} ({names[change.node]})" if change.node in names else f"node {change.node}"
        if change.new == serf.UP and change.old not in (serf.SHUTDOWN, serf.GOINGDOWN):
            kind, text = NODEUP, f"{node} is up"
        elif change.new in (serf.UCLEANUP, serf.DOWN) and change.old in serf.LIVING:
            kind, text = NODEDOWN, f"{node} is down: {change.cause}"
        else:
            continue
        with suppress(ValueError):
            events.append(Event(datetime.fromisoformat(change.when).timestamp(), kind, change.node, text))
        if len(events) == KEPT:
            break
    return events[::-1]


def describe_move(move: Move) -> Event:
    """Return the event of ``move``."""
    text = f"{move.name} ({move.pid}) from node {move.source} to {move.target}: {move.why}"
    return Event(move.when, MOVE, move.target, text)


def describe_takeover(when: float, server: int, former: int | None) -> Event:
    """Return the event that node ``server`` has begun to serve the root, after ``former`` if that is known."""
    after = "" if former is None else f" in place of node {former}"
    return Event(when, TAKEOVER, server, f"node {server} serves the root filesystem{after}")
