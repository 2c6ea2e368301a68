"""The ports at which this machine accepts connections, from the kernel's table of sockets (sock_diag(7)).

Not by ss(8): a look takes a tenth of a millisecond instead of a new process, so that it can be repeated often.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from openssi.core.errors import Error

# linux/netlink.h, linux/sock_diag.h, linux/inet_diag.h
_SOCK_DIAG, _BY_FAMILY, _DUMP = 4, 20, 0x301
_NLMSG_ERROR, _NLMSG_DONE = 2, 3
_SKV6ONLY = 11
_HEADER = struct.Struct("=IHHII")
_REQUEST = struct.Struct("=BBBxI48x")
_MESSAGE = 72  # bytes of struct inet_diag_msg before its attributes
# A server's socket: TCP in the state LISTEN, UDP bound but not connected.
_STATES = {"tcp": 1 << 10, "udp": 1 << 7}
PROTOCOLS = {"tcp": socket.IPPROTO_TCP, "udp": socket.IPPROTO_UDP}
_CLIENT_PORTS = Path("/proc/sys/net/ipv4/ip_local_port_range")


@dataclass(frozen=True, order=True)
class Port:
    """A port of a protocol, ``tcp`` or ``udp``."""

    protocol: str
    number: int

    def __str__(self) -> str:
        return f"{self.protocol}/{self.number}"


def first_client_port() -> int:
    """Return the lowest port that the kernel gives to clients."""
    return int(_CLIENT_PORTS.read_text().split()[0])


def list_open_ports(address: str, protocol: str) -> frozenset[Port]:
    """Return the ports of ``protocol`` at which programs accept what is sent to ``address``: bound to it, or to all addresses.

    Nothing tells a UDP server from a client that sends without a connection, whose port is first_client_port() or higher.
    """
    ports, packed = set(), socket.inet_aton(address)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _SOCK_DIAG) as kernel:
        for family in (socket.AF_INET, socket.AF_INET6):
            for message in _dump(kernel, protocol, family):
                if number := _accepting_port(message, family, packed):
                    ports.add(Port(protocol, number))
    return frozenset(ports)


def _dump(kernel: socket.socket, protocol: str, family: int) -> Iterator[bytes]:
    """Yield an inet_diag_msg, with its attributes, for each server's socket."""
    request = _REQUEST.pack(family, PROTOCOLS[protocol], 0, _STATES[protocol])
    kernel.send(_HEADER.pack(_HEADER.size + len(request), _BY_FAMILY, _DUMP, 0, 0) + request)
    while True:
        data = kernel.recv(1 << 17)
        while data:
            length, kind, *_ = _HEADER.unpack_from(data)
            if kind == _NLMSG_DONE:
                return
            if kind == _NLMSG_ERROR:
                number = -struct.unpack_from("=i", data, _HEADER.size)[0]
                hint = "the kernel's modules tcp_diag and udp_diag are needed" if number == errno.ENOENT else ""
                raise Error(f"sock_diag: {protocol}: {os.strerror(number)}", hint=hint)
            yield data[_HEADER.size : length]
            data = data[(length + 3) & ~3 :]


def _accepting_port(message: bytes, family: int, address: bytes) -> int:
    """Return the port of a socket that accepts what is sent to the IPv4 ``address``; 0 for any other."""
    port = int.from_bytes(message[4:6], "big")
    bound = message[8:24]
    if family == socket.AF_INET:
        return port if bound[:4] in (bytes(4), address) else 0
    if bound == bytes(10) + b"\xff\xff" + address:
        return port
    return port if bound == bytes(16) and not _only_ipv6(message) else 0


def _only_ipv6(message: bytes) -> bool:
    at = _MESSAGE
    while at + 4 <= len(message):
        length, kind = struct.unpack_from("=HH", message, at)
        if kind == _SKV6ONLY:
            return message[at + 4] != 0
        at += max(4, (length + 3) & ~3)
    return False
