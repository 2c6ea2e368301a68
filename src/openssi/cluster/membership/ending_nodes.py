"""Nodes that shut down: they are DOWN when their agent has left, but need the root as long as their kernel runs."""

from __future__ import annotations

import errno
import itertools
import socket
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.config.clustertab import Node
from openssi.cluster.membership import serf
from openssi.cluster.membership.serf import DOWN, GOINGDOWN, NEVERUP, SHUTDOWN, UCLEANUP
from openssi.cluster.remote import parallel_commands
from openssi.core.errors import Error

_RUNNING = "still running"  # after its agent has left
_GOING = (SHUTDOWN, GOINGDOWN, UCLEANUP, _RUNNING)
_PATIENCE_S = 30.0  # a node that has stopped answering is DOWN after 7 to 15 seconds, and the hooks have their time
_INHIBITED = (
    "busctl get-property org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager BlockInhibited"
)


def require_no_inhibitor(numbers: Sequence[int], timeout: float) -> None:
    """Raise Error if a program, such as apt, keeps one of the nodes from shutting down; not for one that is silent for ``timeout`` seconds."""
    for answer in parallel_commands.run_on_nodes(numbers, _INHIBITED.split(), timeout=timeout):
        if answer.status == 0 and b"shutdown" in answer.output:
            raise Error(
                f"node {answer.number}: a program inhibits its shutdown",
                hint=f"onnode {answer.number} systemd-inhibit --list; --force overrides",
            )


def list_ending_nodes(root: Path) -> set[int]:
    """Return the nodes that have begun to shut down, and have not started anew; Error without membership."""
    members = serf.read_members(root).values()
    return {m.number for m in members if m.state in (SHUTDOWN, GOINGDOWN) or m.cause == serf.LEFT}


def wait_for_kernels(root: Path, nodes: Sequence[Node], end: float) -> list[int]:
    """Wait until each of ``nodes`` is silent or has started anew; return those that still run when time.monotonic() is ``end``."""

    def is_late(node: Node) -> bool:
        while is_answering(node.ip):
            with suppress(Error, KeyError):
                if serf.read_members(root)[node.number].state in (serf.COMINGUP, serf.UP):
                    return False
            if time.monotonic() >= end:
                return True
            time.sleep(0.5)
        return False

    with ThreadPoolExecutor(len(nodes) or 1) as pool:
        return [node.number for node in itertools.compress(nodes, pool.map(is_late, nodes))]


def is_answering(address: str) -> bool:
    """Return True if a kernel has ``address``: it accepts or refuses a connection to the port of ssh, which no node's firewall closes."""
    with socket.socket() as probe:
        probe.settimeout(2.5)  # TCP tries again after a second
        return probe.connect_ex((address, 22)) in (0, errno.ECONNREFUSED)


def require_down(cluster: configuration.Cluster, node: Node, say: Callable[[str], None]) -> None:
    """Wait for ``node`` if it is going down; raise Error unless it is down or was never up."""
    label = f"node {node.number} ({cluster.name_of(node.number)})"
    end = time.monotonic() + _PATIENCE_S
    announced = False
    while (word := _read_state(cluster, node, label)) not in (DOWN, NEVERUP):
        if word not in _GOING or time.monotonic() >= end:
            remedy = f"{node.ip} answers: power it off" if word == _RUNNING else f"ssi-shutdown -h -n {node.number}"
            raise Error(f"{label} is {word}", hint=f"{remedy} first, or --force")
        if not announced:
            say(f"{label} is {word}: waiting for it to be {DOWN}")
            announced = True
        time.sleep(0.5)


def _read_state(cluster: configuration.Cluster, node: Node, label: str) -> str:
    try:
        members = serf.read_members(cluster.root)
    except Error as problem:
        hint = "if it is powered off: --force"
        raise Error(f"{label}: its state is unknown: {problem.message}", hint=hint) from None
    if node.number in members and members[node.number].cause == serf.LEFT and is_answering(node.ip):
        return _RUNNING
    recorded = serf.latest_transitions(serf.read_history(cluster.root))
    return serf.node_states([node.number], members, recorded)[node.number]
