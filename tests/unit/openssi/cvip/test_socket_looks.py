"""When the daemon of the CVIP looks at the sockets."""

from __future__ import annotations

import os
import socket
import time

import pytest

from openssi.core.network.listening_sockets import Port
from openssi.cvip import open_ports
from openssi.cvip.socket_looks import SocketLooks, choose_pause


def test_a_slow_node_looks_less_often_and_still_reports_in_time() -> None:
    assert choose_pause(0.001, 0.2) == 0.2
    assert choose_pause(0.05, 0.2) == pytest.approx(0.95)
    assert choose_pause(60, 0.2) < open_ports.STALE_S / 2


@pytest.mark.parametrize(("cause", "found"), [("none", False), ("event", True), ("time", True), ("no tracefs", True)])
def test_tcp_is_looked_at_after_an_event_and_slowly_without(
    monkeypatch: pytest.MonkeyPatch, cause: str, found: bool
) -> None:
    monkeypatch.setattr(time, "monotonic", lambda: 100.0)
    events, kernel = os.pipe()
    looks = SocketLooks("127.0.0.1", None if cause == "no tracefs" else events)
    with looks.look():
        pass
    with socket.create_server(("127.0.0.1", 0)) as server, open(events), open(kernel, "wb", 0) as trace:  # noqa: PTH123
        if cause == "event":
            trace.write(b"listen")
            looks.hasten()
        elif cause == "time":
            monkeypatch.setattr(time, "monotonic", lambda: 110.0)
        with looks.look() as ports:
            assert (Port("tcp", server.getsockname()[1]) in ports) is found
