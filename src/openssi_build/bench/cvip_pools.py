"""Run in the machine of cvip_speed: how fast the director of the CVIP follows its servers.

pools TIMES  on node 2: print the milliseconds that 99 of 100 changes need at most to reach the table of the director's kernel, as JSON
move         on the client: print the milliseconds from the address on the card of node 2 until new connections are answered
"""

from __future__ import annotations

import json
import random
import socket
import statistics
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.membership import serf
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.network.listening_sockets import Port
from openssi.cvip import cvip_state, port_weights, virtual_server

_CVIP = "10.0.0.100"
_STEADY, _CHANGED, _DATAGRAMS = Port("tcp", 81), Port("tcp", 82), Port("udp", 82)
_SHARED, _DIRECTOR = Path("/nodes/shared"), Path("/nodes/1")
_PATIENCE_S = 60.0


def wait_for_pool(port: Port, nodes: set[int]) -> None:
    """Return once the director gives new connections to ``port`` to ``nodes``; raises Error after a minute."""
    table = Path("/proc", Path("/nodes/1.pid").read_text().strip(), "net/ip_vs")
    end = time.monotonic() + _PATIENCE_S
    while time.monotonic() < end:
        servers = virtual_server.parse_table(table.read_text(), _CVIP).get(port, {})
        if {address for address, server in servers.items() if server.weight} == {f"10.0.0.{node}" for node in nodes}:
            return
        time.sleep(0.01)
    raise Error(f"{port}: the pool was not {nodes} within {_PATIENCE_S:.0f} s")


def _set_link(state: str) -> None:
    run.run(["ip", "-n", "network", "link", "set", "port3", state], timeout=_PATIENCE_S)


def _bring_back() -> None:
    """Let the membership give node 3 up before it returns: to one that was only silent the director gives more time from then on."""
    path = _DIRECTOR / serf.MEMBERS
    living = path.read_text()
    files.write_file(path, '"failed"'.join(living.rsplit('"alive"', 1)))
    while (state := cvip_state.read_cvip_state(_DIRECTOR)) and 3 in state.pools[_STEADY]:
        time.sleep(0.05)
    time.sleep(0.1)  # for one ping without it
    _set_link("up")
    files.write_file(path, living)
    wait_for_pool(_STEADY, {1, 2, 3})


def measure_pools(times: int) -> dict[str, float]:
    """Return the slowest of 99 in 100 changes in milliseconds, by their kind. The caller is on node 2."""
    waits: dict[str, list[float]] = {}

    def measure(name: str, change: Callable[[], object], port: Port, nodes: set[int]) -> None:
        time.sleep(random.uniform(0, 0.2))  # noqa: S311  # at any moment between two looks of the daemons
        start_time = time.monotonic()
        change()
        wait_for_pool(port, nodes)
        waits.setdefault(name, []).append((time.monotonic() - start_time) * 1000)

    settings = port_weights.read_cvip_settings(_SHARED)
    write = partial(port_weights.write_cvip_settings, _SHARED)
    for _ in range(times):
        with socket.socket() as server:
            server.bind(("", _CHANGED.number))
            measure("listen() to in the pool", server.listen, _CHANGED, {2})
            measure("close() to out of the pool", server.close, _CHANGED, set())
        with socket.socket(type=socket.SOCK_DGRAM) as server:
            measure("UDP: bind() to in the pool", partial(server.bind, ("", _DATAGRAMS.number)), _DATAGRAMS, {2})
            measure("UDP: close() to out of the pool", server.close, _DATAGRAMS, set())
        measure("death to no new connections", partial(_set_link, "down"), _STEADY, {1, 2})
        _bring_back()
        measure(
            "drain to no new connections", partial(write, settings.with_drained([2], drained=True)), _STEADY, {1, 3}
        )
        write(settings)
        wait_for_pool(_STEADY, {1, 2, 3})
    return {name: statistics.quantiles(values, n=100)[-1] for name, values in waits.items()}


def measure_move() -> float:
    """Give node 2 the root; return the milliseconds from the last moment at which it lacked the CVIP until 20 new connections were answered."""
    files.write_file(_SHARED / configuration.INITNODE, "2\n")
    start_time = time.monotonic()
    while _CVIP not in run.output(["ip", "-n", "node2", "address", "show", "eth0"], timeout=_PATIENCE_S).decode():
        start_time = time.monotonic()
    for _ in range(20):
        with socket.create_connection((_CVIP, _STEADY.number), _PATIENCE_S) as connection:
            connection.send(b"?")
            connection.recv(1)
    return (time.monotonic() - start_time) * 1000


def main(words: list[str]) -> None:
    """Print the figures; ``words`` are the arguments."""
    sys.stdout.write(json.dumps(measure_move() if words == ["move"] else measure_pools(int(words[1]))))


if __name__ == "__main__":
    main(sys.argv[1:])
