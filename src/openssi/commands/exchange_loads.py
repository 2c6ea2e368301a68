"""exchange-loads: the daemon that sends this node's load to the others and keeps theirs; for ssi-top also the busiest processes."""

from __future__ import annotations

import contextlib
import os
import select
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from threading import Event

from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.membership import load_figures
from openssi.cluster.membership.node_datagrams import NodeDatagrams
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import files
from openssi.core.errors import Error
from openssi.top.process_exchange import ProcessExchange

_RELOAD_S = 60.0
_BACKLOG = 500  # datagrams: four rounds of the largest cluster


def _parser() -> Parser:
    return make_parser("exchange-loads", "Send this node's load to the others and keep theirs, until stopped.")


def main(argv: Sequence[str]) -> int:
    """Run until stopped. The table of nodes is read again each minute, so that an added node is heard.

    What waits for the root's server has a thread of its own: while that is busy, the others need this node's load most.
    """
    _parser().parse_args(argv)
    root = root_directory()
    number = configuration.require_node_number(root)
    cluster = configuration.load_cluster(root)
    files.write_file(root / load_figures.STARTED, "", durable=False)
    ended = Event()
    reader = ThreadPoolExecutor(1)
    meter = load_figures.ProcessorMeter(root)
    try:
        with ProcessExchange(root, number, partial(print, flush=True)) as processes:
            while True:
                reading = reader.submit(await_next_table, cluster, ended)
                with NodeDatagrams(cluster, number) as datagrams:
                    exchange_loads(root, datagrams, number, until=reading.done, meter=meter, processes=processes)
                cluster = reading.result()
    finally:
        ended.set()  # or an error would wait for the minute
        reader.shutdown()


def await_next_table(cluster: Cluster, ended: Event) -> Cluster:
    """Return the cluster as it is after a minute, or when the daemon has ``ended``. If its root can move, renew this node's lease meanwhile."""
    end = time.monotonic() + _RELOAD_S
    while time.monotonic() < end and not ended.is_set():
        if sum(node.initnode for node in cluster.nodes) > 1:
            _renew_lease(cluster.root)
        ended.wait(load_figures.PERIOD_S)
    try:
        return configuration.load_cluster(cluster.root)
    except Error as problem:
        print(problem, flush=True)
        return cluster  # until it is corrected, the last good table counts


def exchange_loads(
    root: Path,
    datagrams: NodeDatagrams,
    number: int,
    *,
    until: Callable[[], bool],
    meter: load_figures.ProcessorMeter | None = None,
    processes: ProcessExchange | None = None,
) -> None:
    """Send this node's load each two seconds and receive those of the others, ``until`` that returns True.

    ``meter`` is that of an earlier call; ``processes`` shares the ``datagrams``.
    """
    meter = meter or load_figures.ProcessorMeter(root)
    if processes:
        processes.send = datagrams.send
    last_loads = load_figures.read_last_loads(root)
    while not until():
        due = time.monotonic() + load_figures.PERIOD_S
        own_load = replace(load_figures.measure_load(root, number), busy=meter.measure_busy())
        last_loads[number] = load_figures.decode_load(load_figures.encode_load(own_load), time.time())
        datagrams.send(load_figures.encode_load(own_load))
        # On a busy node this round may take all its time: the others are not given up while their datagrams wait.
        for _ in range(_BACKLOG):
            if not select.select([datagrams], [], [], 0)[0]:
                break
            _receive(datagrams, last_loads, processes)
        files.write_file(root / load_figures.FILE, load_figures.format_loads(last_loads), durable=False)
        while (rest := due - time.monotonic()) > 0 and select.select([datagrams], [], [], rest)[0]:
            _receive(datagrams, last_loads, processes)


def _renew_lease(root: Path) -> None:
    """Call the root's server. An idle kernel lets two thirds of its lease pass, and after a takeover all nodes would wait for it."""
    with contextlib.suppress(OSError):
        os.statvfs(root)


def _receive(
    datagrams: NodeDatagrams, last_loads: dict[int, load_figures.Load], processes: ProcessExchange | None
) -> None:
    """Receive one datagram; ignore it unless it is the load of the node that sent it, or for ``processes``."""
    if (received := datagrams.receive()) is None:
        return
    sender, datagram = received
    if processes and processes.take(sender, datagram):
        return
    try:
        load = load_figures.decode_load(datagram, time.time())
    except ValueError:
        return
    if load.number == sender:
        last_loads[sender] = load
