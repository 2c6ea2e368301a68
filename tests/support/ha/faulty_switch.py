"""A switch that can lose all frames between two machines, while both reach a third: vde_switch can only take a port away."""

from __future__ import annotations

import contextlib
import socketserver
from collections.abc import Collection, Iterator
from threading import Thread
from typing import Any


class FaultySwitch(socketserver.UDPServer):
    """It passes no frame between the two machines of each of ``cuts``. A machine's number is the end of its MAC address."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.cuts: Collection[set[int]] = ()
        self._ports: dict[int, tuple[str, int]] = {}

    @property
    def netdev(self) -> str:
        """The value of qemu's -netdev, without an id."""
        return f"socket,udp=127.0.0.1:{self.server_address[1]},localaddr=127.0.0.1:0"

    def finish_request(self, request: Any, client_address: Any) -> None:
        """Pass the frame in ``request`` on."""
        frame = request[0]
        to_all, receiver, sender = frame[0] & 1, frame[5], frame[11]
        self._ports[sender] = client_address
        for number, port in self._ports.items():
            if number != sender and (to_all or number == receiver) and {sender, number} not in self.cuts:
                self.socket.sendto(frame, port)


@contextlib.contextmanager
def run_switch() -> Iterator[FaultySwitch]:
    """Run a switch until the block ends."""
    with FaultySwitch() as switch:
        Thread(target=switch.serve_forever).start()
        try:
            yield switch
        finally:
            switch.shutdown()
