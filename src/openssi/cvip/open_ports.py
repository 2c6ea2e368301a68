"""The ports at which each node accepts connections to the CVIP, as it reports them to all others by node_datagrams.

A node reports when its ports change, and each second. It also reports when it has seen new settings, which the others' NFS clients
hide for a time. Whether it lives is for the membership to say; a node that has reported nothing for some seconds
gets no new connections.
"""

from __future__ import annotations

import json
import time
from collections.abc import Collection

from openssi.cluster.membership.node_datagrams import NodeDatagrams
from openssi.core.network.listening_sockets import PROTOCOLS, Port

PERIOD_S = 1.0
STALE_S = 8.0
_TIMES = 3  # that a change is reported, in case a datagram is lost
OpenPorts = frozenset[Port]


def encode_ports(ports: Collection[Port], settings: int = 0) -> bytes:
    """Return ``ports`` as a datagram, which is another one for each number of ``settings`` that the node has seen."""
    numbers = {protocol: sorted(port.number for port in ports if port.protocol == protocol) for protocol in PROTOCOLS}
    return json.dumps({**numbers, "settings": settings}).encode()


def decode_ports(datagram: bytes) -> OpenPorts:
    """Return the ports in ``datagram``; ValueError if it is something else, such as a node's load."""
    try:
        fields = json.loads(datagram)
    except RecursionError:
        raise ValueError("nested too deeply") from None
    if not isinstance(fields, dict) or not fields.keys() >= set(PROTOCOLS):
        raise ValueError("expected the ports by protocol")
    ports = {protocol: fields[protocol] for protocol in PROTOCOLS}  # a newer release may report others
    for numbers in ports.values():
        if not isinstance(numbers, list) or not all(type(number) is int and 0 < number < 65536 for number in numbers):
            raise ValueError("expected lists of ports")
    return frozenset(Port(protocol, number) for protocol, numbers in ports.items() for number in numbers)


class PortReports:
    """The last report of each node, seen from node ``own``."""

    def __init__(self, own: int) -> None:
        self._own = own
        self._reports: dict[int, tuple[bytes, OpenPorts]] = {}
        self._times: dict[int, float] = {}
        self._left = 0  # reports of the last change that are still to be sent
        self._due = 0.0

    def report_ports(self, datagrams: NodeDatagrams, ports: OpenPorts, settings: int) -> bool:
        """Take the ``ports`` of this node and the number of ``settings`` that it has seen, and return True for a change.

        Report that, or when a second has passed.
        """
        datagram = encode_ports(ports, settings)
        if changed := self._take(self._own, datagram):
            self._left = _TIMES
        if self._left or time.monotonic() >= self._due:
            self._left = max(0, self._left - 1)
            self._due = time.monotonic() + PERIOD_S
            datagrams.send(datagram)
        return changed

    def report_end(self, datagrams: NodeDatagrams) -> None:
        """Report that this node serves no port any more."""
        for _ in range(_TIMES):
            datagrams.send(encode_ports(()))

    def receive_report(self, datagrams: NodeDatagrams) -> bool:
        """Receive a datagram; return True if another node reports something else than before."""
        if (received := datagrams.receive()) is None or received[0] == self._own:
            return False
        try:
            return self._take(*received)
        except ValueError:
            return False  # a node's load

    def _take(self, node: int, datagram: bytes) -> bool:
        if changed := node not in self._reports or datagram != self._reports[node][0]:
            self._reports[node] = (datagram, decode_ports(datagram))
        self._times[node] = time.monotonic()
        return changed

    def forget_report(self, node: int) -> None:
        """Take ``node`` for silent until it reports again."""
        self._reports.pop(node, None)

    def recent_reports(self) -> dict[int, OpenPorts]:
        """Return the ports of each node that has reported them within some seconds."""
        limit = time.monotonic() - STALE_S
        return {node: ports for node, (_, ports) in self._reports.items() if self._times[node] >= limit}
