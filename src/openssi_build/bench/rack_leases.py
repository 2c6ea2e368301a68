"""A rack that is switched on at once: the initrd's DHCP client for each machine, against dnsmasq as the init node runs it."""

from __future__ import annotations

import random
import statistics
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path

from openssi.cluster.config.clustertab import HIGHEST, Node
from openssi.core import run
from openssi.netboot import dhcp
from openssi.netboot.dhcp import DhcpLease
from openssi.netboot.network import derive_network
from openssi_build.bench.measure import PATIENCE_S, BenchRow
from openssi_build.lab.isolated_server import TAP, BootServer

MACHINES = HIGHEST - 1
KNOWN = Node(2, "10.9.0.2", "52:54:00:09:00:02")
# The pool that ssi-create gives a /24.
_NETWORK = replace(derive_network(TAP, "10.9.0.254/24", http=False), first="10.9.0.128", last="10.9.0.253")
# The arguments are the MAC addresses, the known node's last. All clients wait for the lock, and the known node is last in the queue.
# The ports are isolated: here all clients share the server's processors, and each would wake up for the broadcasts of all others.
_CLIENTS = """
ip link add switch type bridge
ip link set "$CARD" master switch
ip link set switch up
for number in $(seq $#); do
    echo "link add m$number address ${!number} type veth peer name port$number"
    echo "link set port$number master switch up"
    echo "link set port$number type bridge_slave isolated on"
    echo "link set m$number up"
done | ip -batch -
ask() { busybox udhcpc -i "m$1" -f -q -t 4 -T 2 -A 1 -V openssi -s /bin/true "${@:2}"; }
ask $# 2>/dev/null # the server listens and the switch forwards
exec 3>"$GATE"
flock 3
for number in $(seq $(($# - 1))); do
    mac=${!number}
    (flock -s "$GATE" true; ask "$number" -x "hostname:code-7f3a-${mac//:/-}" 2>/dev/null; echo "lease $EPOCHREALTIME") 3>&- &
done
(flock -s "$GATE" true; ask $# 2>&1 | while read -r line; do
    case $line in *discover*) echo "discover $EPOCHREALTIME" ;; *select*) echo "offer $EPOCHREALTIME" ;; esac
done) 3>&- &
echo "start $EPOCHREALTIME"
flock -u 3
wait
echo "pings $(awk '/^Icmp:/ && !at { for (at = 1; $at != "OutEchos"; at++); next } /^Icmp:/ { print $at }' /proc/net/snmp)"
"""


@dataclass(frozen=True)
class RackStart:
    """The seconds until the last new machine has a lease and from the known node's request to its offer, and the leases."""

    all_leased_s: float
    known_offer_s: float
    leases: list[DhcpLease]
    pings: int  # by the server; it answers no client while it waits for a reply


def list_macs(seed: int | None = None) -> list[str]:
    """Return the MAC addresses of a rack: consecutive ones, or random ones of ``seed``."""
    numbers = range(MACHINES) if seed is None else random.Random(seed).sample(range(2**24), MACHINES)  # noqa: S311  # no secret
    return [f"3c:ec:ef:{number.to_bytes(3).hex(':')}" for number in numbers]


def start_rack(directory: Path, macs: list[str]) -> RackStart:
    """Let the new machines ``macs`` and one known node ask at once; the server's files go into ``directory``."""
    server = BootServer(_NETWORK, directory, directory)
    server.prepare([KNOWN])
    words = ["env", f"GATE={directory / 'gate'}", "bash", "-ec", _CLIENTS, "rack", *macs, KNOWN.mac]
    times: dict[str, list[float]] = {}
    for line in run.output(server.cable_command(words), timeout=PATIENCE_S).decode().splitlines():
        event, when = line.split()
        times.setdefault(event, []).append(float(when))
    [start] = times["start"]
    offer_s = times["offer"][0] - times["discover"][0]
    return RackStart(max(times["lease"]) - start, offer_s, dhcp.read_leases(server.leases), int(times["pings"][0]))


def measure_rack(times: int = 3) -> list[BenchRow]:
    """Return the rows of the two times, each the median of ``times`` racks.

    dnsmasq picks an address by a hash of the MAC address and reserves no offer. Of random ones some get the same offer: all but the
    first are refused, and ask again after udhcpc's pause of 3 s.
    """
    rows = []
    for kind, seeds in (("consecutive", [None] * times), ("random", range(times))):
        starts = []
        for seed in seeds:
            with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name:
                starts.append(start_rack(Path(name), list_macs(seed)))
        title = f"{MACHINES} new machines at once, {kind} MACs"
        rows += [
            BenchRow.alone(f"{title}: the last lease", statistics.median(one.all_leased_s for one in starts), "s"),
            BenchRow.alone(f"{title}: a node's offer", statistics.median(one.known_offer_s for one in starts), "s"),
        ]
    return rows
