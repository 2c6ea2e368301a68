"""What the user has chosen to see: order, filter and selection."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from openssi.top.process_scan import BusyProcess
from openssi.top.snapshot import NodeRow, Snapshot

PROCESS_ORDERS: dict[str, Callable[[BusyProcess], Any]] = {
    "cpu": lambda process: -process.cpu,
    "memory": lambda process: -process.memory_kib,
    "node": lambda process: process.node,
    "pid": lambda process: process.pid,
    "user": lambda process: process.user,
}
NODE_ORDERS: dict[str, Callable[[NodeRow], Any]] = {
    "node": lambda node: node.number,
    "cpu": lambda node: -(node.parts[0] or 0),
    "memory": lambda node: -(node.parts[1] or 0),
    "pressure": lambda node: -(node.parts[2] or 0),
}


@dataclass
class Choices:
    """The selection is a ``node``, or a ``process`` by home and PID: it stays with it when the order changes, or the job moves.

    ``prompt`` is a question in the last line, and ``message`` a result there.
    """

    process_order: str = "cpu"
    node_order: str = "node"
    filter: str = ""
    node: int | None = None
    process: tuple[int, int] | None = None
    prompt: str = ""
    message: str = ""
    shows_help: bool = False

    def list_nodes(self, snapshot: Snapshot) -> list[NodeRow]:
        """Return the nodes in the chosen order."""
        return sorted(snapshot.nodes, key=NODE_ORDERS[self.node_order])

    def list_processes(self, snapshot: Snapshot) -> list[BusyProcess]:
        """Return the processes in the chosen order that match each word of the filter.

        A number is a node or a PID; another word is part of the user, the command line or the node's name, in any case.
        """
        processes, names = snapshot.processes, {node.number: node.name for node in snapshot.nodes}
        for word in self.filter.casefold().split():
            if word.isdecimal():
                processes = [p for p in processes if word in (str(p.node), str(p.pid))]
            else:
                processes = [p for p in processes if word in f"{p.user} {p.command} {names[p.node]}".casefold()]
        return sorted(processes, key=PROCESS_ORDERS[self.process_order])
