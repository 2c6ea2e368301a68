"""Run on a node with tracefs: print which of a socket's steps cause an event of openssi.core.network.listen_events."""

import os
import socket

from openssi.commands import root_directory
from openssi.core.network import listen_events

if not os.fork():  # leaves its probes, as a daemon that is killed
    with listen_events.watch_listens(root_directory(), "test"):
        os._exit(0)
os.wait()

with listen_events.watch_listens(root_directory(), "test") as events:

    def tell(step: str) -> None:
        """Print ``step`` if an event waits."""
        if listen_events.take_events(events):
            print(step)

    with socket.create_server(("127.0.0.1", 0)) as server:
        tell("listen")
        with socket.create_connection(server.getsockname()):
            server.accept()[0].close()
        tell("connection")
    tell("close")
