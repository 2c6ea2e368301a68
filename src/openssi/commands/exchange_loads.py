"""exchange-loads: the daemon that sends this node's load to the others and keeps theirs."""

from __future__ import annotations

import contextlib
import os
import select
import time
from collections.abc import Sequence
from pathlib import Path

from openssi.cluster import configuration, load_figures
from openssi.cluster.node_datagrams import NodeDatagrams
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import files
from openssi.core.errors import Error

_RELOAD_S = 60.0


def _parser() -> Parser:
    return make_parser("exchange-loads", "Send this node's load to the others and keep theirs, until stopped.")


def main(argv: Sequence[str]) -> int:
    """Run until stopped. The table of nodes is read again each minute, so that an added node is heard."""
    _parser().parse_args(argv)
    root = root_directory()
    number = configuration.require_node_number(root)
    cluster = configuration.load_cluster(root)
    while True:
        root_moves = sum(node.initnode for node in cluster.nodes) > 1
        with NodeDatagrams(cluster, number) as datagrams:
            exchange_loads(root, datagrams, number, seconds=_RELOAD_S, root_moves=root_moves)
        try:
            cluster = configuration.load_cluster(root)
        except Error as problem:
            print(problem, flush=True)  # until it is corrected, the last good table counts


def exchange_loads(root: Path, datagrams: NodeDatagrams, number: int, *, seconds: float, root_moves: bool) -> None:
    """Send this node's load each two seconds and receive those of the others, for ``seconds``; if the ``root_moves``, renew its lease."""
    last_loads = load_figures.read_loads(root)
    end = time.monotonic() + seconds
    due = time.monotonic()
    while (now := time.monotonic()) < end:
        if now >= due:
            due = now + load_figures.PERIOD_S
            if root_moves:
                _renew_lease(root)
            own_load = load_figures.measure_load(root, number)
            last_loads[number] = load_figures.decode_load(load_figures.encode_load(own_load), time.time())
            datagrams.send(load_figures.encode_load(own_load))
            fresh = time.time() - load_figures.STALE_S
            last_loads = {key: load for key, load in last_loads.items() if load.when >= fresh}
            files.write_file(root / load_figures.FILE, load_figures.format_loads(last_loads), durable=False)
        if select.select([datagrams], [], [], max(0.0, due - time.monotonic()))[0]:
            _receive(datagrams, last_loads)


def _renew_lease(root: Path) -> None:
    """Call the root's server. An idle kernel lets two thirds of its lease pass, and after a takeover all nodes would wait for it."""
    with contextlib.suppress(OSError):
        os.statvfs(root)


def _receive(datagrams: NodeDatagrams, last_loads: dict[int, load_figures.Load]) -> None:
    """Receive one datagram; ignore it unless it is the load of the node that sent it."""
    if (received := datagrams.receive()) is None:
        return
    sender, datagram = received
    try:
        load = load_figures.decode_load(datagram, time.time())
    except ValueError:
        return
    if load.number == sender:
        last_loads[sender] = load
