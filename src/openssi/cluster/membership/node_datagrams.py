"""Datagrams from every node to all others: broadcast on the interconnect from and to a port that only root can use.

A datagram from another port or from an address that belongs to no node is dropped, so that no user can speak in a node's
name. Each program that listens gets every datagram, and ignores those that are not meant for it.
"""

from __future__ import annotations

import socket

from openssi.cluster.config.configuration import Cluster

PORT = 799  # UDP; below 1024, and not assigned by IANA (780-799)
_LARGEST = 65536
_IP_FREEBIND = 15  # linux/in.h


class NodeDatagrams:
    """The sockets of node ``number`` for such datagrams; a ``with`` block closes them."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        self._numbers = {node.ip: node.number for node in cluster.nodes}
        self._target = (str(cluster.interconnect.broadcast_address), PORT)
        # Bound to the broadcast address, so nothing else reaches it.
        self._receiver = _bound_socket(self._target[0])
        self._sender = _bound_socket(cluster.node(number).ip)

    def __enter__(self) -> NodeDatagrams:
        return self

    def __exit__(self, *_: object) -> None:
        self._receiver.close()
        self._sender.close()

    def fileno(self) -> int:
        """Return the descriptor that can be read when a datagram has come, for select()."""
        return self._receiver.fileno()

    def send(self, datagram: bytes) -> None:
        """Send ``datagram`` to all nodes."""
        try:
            self._sender.sendto(datagram, self._target)
        except OSError:
            pass  # a cable that is unplugged comes back; until then nobody could receive

    def receive(self) -> tuple[int, bytes] | None:
        """Wait for a datagram; return the number of the node that sent it and its content, None if no node did."""
        datagram, (address, port) = self._receiver.recvfrom(_LARGEST)
        number = self._numbers.get(address)
        return None if number is None or port != PORT else (number, datagram)


def _bound_socket(address: str) -> socket.socket:
    endpoint = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    endpoint.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    endpoint.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    # The card may have lost its address for a moment: a program that ended then would take a service along.
    endpoint.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
    endpoint.bind((address, PORT))
    return endpoint
