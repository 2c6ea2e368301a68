"""How fast the director of the CVIP follows its servers, in a cluster of network namespaces (tests/support/programs/cvip_nodes.sh).

Run as a program on node 2 of it (see openssi_build.bench.cluster_speed): ``cvip_pools TIMES ROOT``, where ROOT has the director's
files. It prints the milliseconds that 99 of 100 changes need at most to reach the pools, as JSON.
"""

from __future__ import annotations

import json
import random
import socket
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error
from openssi.core.listening_sockets import Port
from openssi.cvip import cvip_state

# The shell of the namespaces: node 3 serves port 80 all the time, and the network can be reached from node 2.
SCRIPT = """
set -e
mount -t tmpfs tmpfs /run
. "$script"
ip netns attach network $$
printf '[[ports]]\\nfirst = 80\\nlast = 81\\n' >$nodes/shared/cluster/etc/cvip.toml
for number in 1 2 3; do serve $number; done
on 3 "$python" -c 'import signal, socket; server = socket.create_server(("", 80)); signal.pause()' &
exec ip netns exec node2 "$python" -m openssi_build.bench.cvip_pools "$times" "$nodes/1"
"""
_STEADY, _CHANGED = Port("tcp", 80), Port("tcp", 81)
_PATIENCE_S = 60.0


def wait_for_pool(root: Path, port: Port, nodes: dict[int, int]) -> None:
    """Return once the director's pool of ``port`` has the weights ``nodes``; raises Error after a minute."""
    end = time.monotonic() + _PATIENCE_S
    while time.monotonic() < end:
        if (state := cvip_state.read_cvip_state(root)) and state.pools.get(port, {}) == nodes:
            return
        time.sleep(0.001)
    raise Error(f"{port}: the pool was not {nodes} within {_PATIENCE_S:.0f} s")


def _set_link(state: str) -> None:
    run.run(["ip", "-n", "network", "link", "set", "port3", state], timeout=_PATIENCE_S)


def measure_pools(times: int, root: Path) -> dict[str, float]:
    """Return the slowest of 99 in 100 changes in milliseconds: a port that is opened, one that is closed, a node that dies."""
    waits: dict[str, list[float]] = {}

    def measure(name: str, change: Callable[[], object], port: Port, nodes: dict[int, int]) -> None:
        time.sleep(random.uniform(0, 0.1))  # noqa: S311  # at any moment between two looks of the daemons
        start_time = time.monotonic()
        change()
        wait_for_pool(root, port, nodes)
        waits.setdefault(name, []).append((time.monotonic() - start_time) * 1000)

    servers = [socket.create_server(("", _STEADY.number))]
    wait_for_pool(root, _STEADY, {2: 1, 3: 1})
    for _ in range(times):
        measure(
            "listen() to in the pool",
            lambda: servers.append(socket.create_server(("", _CHANGED.number))),
            _CHANGED,
            {2: 1},
        )
        measure("close() to out of the pool", lambda: servers.pop().close(), _CHANGED, {})
        measure("death to no new connections", lambda: _set_link("down"), _STEADY, {2: 1, 3: 0})
        _set_link("up")
        wait_for_pool(root, _STEADY, {2: 1, 3: 1})
        time.sleep(0.2)  # until it has answered a ping
    return {name: statistics.quantiles(values, n=100)[-1] for name, values in waits.items()}


def main(words: list[str]) -> None:
    """Print the result of measure_pools() as JSON; ``words`` are its arguments."""
    sys.stdout.write(json.dumps(measure_pools(int(words[0]), Path(words[1]))))


if __name__ == "__main__":
    main(sys.argv[1:])
