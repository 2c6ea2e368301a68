"""Simulated nodes for `inv bench top`, as a program in a network namespace of its own: ``top_nodes.py TREE COMMAND...``.

It becomes COMMAND, the daemon of node 1. A child sends what the other nodes of TREE would: loads, and processes while they are asked.
"""

from __future__ import annotations

import os
import select
import socket
import sys
import time
from pathlib import Path
from typing import NoReturn

from openssi.cluster.config import configuration
from openssi.cluster.membership import load_figures, node_datagrams
from openssi.core import run
from openssi.top import process_reports, process_scan

_LEASE_S = 6.0


def make_datagrams(number: int, turn: int) -> tuple[bytes, bytes]:
    """Return the load and a full report of node ``number``; all figures differ from those of the ``turn`` before."""
    part = (number * 37 + turn * 13) % 100 / 100
    load = load_figures.Load(
        number, part, 4, 4, 4000, int(4000 * part), 60, "6.12", 50, pressure=part / 2, has_pid_range=True, busy=part
    )
    processes = [
        process_scan.BusyProcess(
            number * 32768 + place, number, number, "alice", "R", round(part / place, 3), 9000 * place, "solve " * 20
        )
        for place in range(1, 1 + process_scan.BY_CPU + process_scan.BY_MEMORY)
    ]
    return load_figures.encode_load(load), process_reports.encode_report(processes, hidden=False)


def simulate_nodes(cluster: configuration.Cluster, parent: int) -> NoReturn:
    """Send for each node but the first, one after the other in each period, until the process ``parent`` has ended."""
    target = (str(cluster.interconnect.broadcast_address), node_datagrams.PORT)
    senders = {node.number: socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for node in cluster.nodes[1:]}
    for number, sender in senders.items():
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        sender.bind((cluster.node(number).ip, node_datagrams.PORT))
    wanted_until, turn = 0.0, 0
    with node_datagrams.NodeDatagrams(cluster, 1) as listener:
        while os.getppid() == parent:
            turn += 1
            for number, sender in senders.items():
                while select.select([listener], [], [], 0)[0]:
                    if listener.receive() == (1, process_reports.REQUEST):
                        wanted_until = time.monotonic() + _LEASE_S
                load, report = make_datagrams(number, turn)
                sender.sendto(load, target)
                if time.monotonic() < wanted_until:
                    sender.sendto(report, target)
                time.sleep(load_figures.PERIOD_S / len(senders))
    os._exit(0)


def main(tree: Path, command: list[str]) -> NoReturn:
    """Give the loopback interface the addresses of all nodes, start the others, and become ``command``."""
    cluster, parent = configuration.load_cluster(tree), os.getpid()
    lines = [f"address add {node.ip}/{cluster.interconnect.prefixlen} brd + dev lo\n" for node in cluster.nodes]
    run.run(["ip", "-batch", "-"], input="".join(["link set lo up\n", *lines]).encode(), timeout=run.PATIENCE_S)
    if os.fork() == 0:
        simulate_nodes(cluster, parent)
    os.execv(command[0], command)  # noqa: S606 - the bench reads the processor time of this very process


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:])
