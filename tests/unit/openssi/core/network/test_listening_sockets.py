"""The open ports of this machine, by sockets of the test."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator

import pytest

from openssi.core.network.listening_sockets import Port, list_open_ports

HERE = "127.0.0.1"


@contextlib.contextmanager
def opened(kind: socket.SocketKind, address: str, *, family: socket.AddressFamily = socket.AF_INET) -> Iterator[int]:
    """Yield the port of a socket that is bound to ``address``, and listens if it is TCP."""
    with socket.socket(family, kind) as server:
        server.bind((address, 0))
        if kind == socket.SOCK_STREAM:
            server.listen()
        yield server.getsockname()[1]


@pytest.mark.parametrize(("address", "heard"), [("0.0.0.0", True), (HERE, True), ("127.0.0.2", False)])
def test_a_port_counts_if_its_program_accepts_what_is_sent_to_the_address(address: str, heard: bool) -> None:
    with opened(socket.SOCK_STREAM, address) as port:
        assert (Port("tcp", port) in list_open_ports(HERE, "tcp")) is heard
    assert Port("tcp", port) not in list_open_ports(HERE, "tcp")


def test_a_program_that_listens_on_ipv6_accepts_ipv4_unless_it_says_otherwise() -> None:
    if not socket.has_dualstack_ipv6():
        pytest.skip("needs IPv6")
    with opened(socket.SOCK_STREAM, "::", family=socket.AF_INET6) as port:
        assert Port("tcp", port) in list_open_ports(HERE, "tcp")
    with socket.socket(socket.AF_INET6) as server:
        server.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        server.bind(("::", 0))
        server.listen()
        assert Port("tcp", server.getsockname()[1]) not in list_open_ports(HERE, "tcp")


def test_a_udp_port_counts_unless_it_is_connected() -> None:
    with opened(socket.SOCK_DGRAM, "0.0.0.0") as port, socket.socket(type=socket.SOCK_DGRAM) as client:
        client.connect((HERE, port))
        ports = list_open_ports(HERE, "udp")
        assert Port("udp", port) in ports
        assert Port("udp", client.getsockname()[1]) not in ports
