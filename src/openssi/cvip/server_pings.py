"""Which servers of the CVIP have fallen silent: the director pings them, and knows it seconds before the membership gives a node up.

The kernel answers a ping, so a busy node is not taken for a dead one. The membership alone ends a node's open connections.
"""

from __future__ import annotations

import contextlib
import socket
import struct
from collections.abc import Collection

_ECHO = bytes.fromhex("0800f7ff00000000")  # RFC 792: type, code, checksum, identifier, number
_RAW, _ICMP_FILTER = 255, 1  # linux/in.h, linux/icmp.h
_ALL_BUT_REPLIES = struct.pack("=I", 0xFFFFFFFE)
_MOST_REPLIES = 16  # read from one server at a time: forged ones may never end
_UNANSWERED = 3  # pings; they are counted, not timed, so that a director that was stopped blames nobody
_MOST_UNANSWERED = 24  # where a firewall lets only some pings pass: more than a second's
_STEADY = 200  # pings in a row that were answered at once: no firewall limits them


class ServerPings:
    """The pings to each address, and how many were not answered since the last answer."""

    def __init__(self) -> None:
        self._sockets: dict[str, socket.socket] = {}
        self._unanswered: dict[str, int] = {}
        self._allowed: dict[str, int] = {}  # of those that were taken for silent, and lived
        self._steady: dict[str, int] = {}

    def ping_servers(self, addresses: Collection[str]) -> frozenset[str]:
        """Ping ``addresses``; return those that answered once, and not the last pings. A firewall may keep others from answering.

        A server that reports no more is not among ``addresses``. So one that was silent and answers again has lived, and has
        twice as many pings the next time, until it answers steadily.
        """
        for address in list(self._sockets):
            if address not in addresses:
                self._sockets.pop(address).close()
            elif _read_replies(self._sockets[address]):
                if self._is_silent(address):
                    self._allowed[address] = min(2 * self._allowed.get(address, _UNANSWERED), _MOST_UNANSWERED)
                self._steady[address] = self._steady.get(address, 0) + 1 if self._unanswered.get(address) == 1 else 0
                if self._steady[address] >= _STEADY:
                    self._allowed.pop(address, None)
                self._unanswered[address] = 0
        silent = frozenset(address for address in addresses if self._is_silent(address))
        self._unanswered = {address: pings + 1 for address, pings in self._unanswered.items() if address in addresses}
        for address in addresses:
            with contextlib.suppress(OSError):  # no neighbour: it does not answer
                if address not in self._sockets:
                    self._sockets[address] = _open_socket(address)
                self._sockets[address].sendto(_ECHO, socket.MSG_DONTWAIT, (address, 0))
        return silent

    def _is_silent(self, address: str) -> bool:
        return self._unanswered.get(address, 0) >= self._allowed.get(address, _UNANSWERED)


def _open_socket(address: str) -> socket.socket:
    """Return a socket that gets the echo replies of ``address`` alone, so that others can't fill it; OSError without a route."""
    server = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
    try:
        server.setsockopt(_RAW, _ICMP_FILTER, _ALL_BUT_REPLIES)
        server.connect((address, 0))
    except OSError:
        server.close()
        raise
    _read_replies(server)  # of anyone, until it was connected
    return server


def _read_replies(server: socket.socket) -> int:
    """Read the replies that have arrived, and return their number."""
    for count in range(_MOST_REPLIES):
        try:
            server.recv(1, socket.MSG_DONTWAIT)
        except OSError:  # no more, or a firewall has rejected a ping
            return count
    return _MOST_REPLIES
