"""Which servers of the CVIP have fallen silent."""

from __future__ import annotations

import pytest

from openssi.cvip import server_pings

LIVING, DYING, BLOCKED = "10.0.0.2", "10.0.0.3", "10.0.0.4"


class Network:
    """Machines of which some answer each ping, with ``copies`` replies."""

    def __init__(self) -> None:
        self.answering = {LIVING, DYING}
        self.copies = 1


class Socket:
    """A socket to one machine of ``network``."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.answers = 0

    def setsockopt(self, *_: object) -> None:
        """Accept any option."""

    def connect(self, _: object) -> None:
        """Accept any address."""

    def sendto(self, _: bytes, __: int, target: tuple[str, int]) -> None:
        """Send a ping."""
        if target[0] in self.network.answering:
            self.answers += self.network.copies

    def recv(self, *_: int) -> bytes:
        """Return the next answer, as a socket that does not wait."""
        if not self.answers:
            raise BlockingIOError
        self.answers -= 1
        return b""


def test_a_server_is_silent_once_it_has_not_answered_several_pings(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network()
    monkeypatch.setattr("socket.socket", lambda *_: Socket(network))
    pings = server_pings.ServerPings()
    servers = [LIVING, DYING, BLOCKED]
    assert not any(pings.ping_servers(servers) for _ in range(9))  # one that never answers has a firewall
    network.answering.remove(DYING)
    assert [len(pings.ping_servers(servers)) for _ in range(6)] == [0, 0, 0, 1, 1, 1]
    assert pings.ping_servers(servers) == {DYING}
    network.answering.add(DYING)
    assert [len(pings.ping_servers(servers)) for _ in range(2)] == [1, 0]
    assert not any(pings.ping_servers(servers) for _ in range(200))
    network.answering.remove(DYING)
    assert [len(pings.ping_servers(servers)) for _ in range(4)] == [0, 0, 0, 1]  # as soon as the first time


def test_a_firewall_that_lets_some_pings_pass_makes_no_server_silent_for_long(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network()
    monkeypatch.setattr("socket.socket", lambda *_: Socket(network))
    pings = server_pings.ServerPings()
    silent = []
    for number in range(400):  # 20 a second, of which one is answered
        network.answering = {LIVING} if number % 20 == 0 else set()
        silent.append(bool(pings.ping_servers([LIVING])))
    assert any(silent[:80])
    assert not any(silent[80:])
    network.answering = set()
    assert any(pings.ping_servers([LIVING]) for _ in range(25))


def test_a_flood_of_replies_does_not_hold_the_director_up(monkeypatch: pytest.MonkeyPatch) -> None:
    server = Socket(Network())
    server.network.copies = 1000
    monkeypatch.setattr("socket.socket", lambda *_: server)
    pings = server_pings.ServerPings()
    assert not any(pings.ping_servers([LIVING]) for _ in range(2))
    assert server.answers > 1900
