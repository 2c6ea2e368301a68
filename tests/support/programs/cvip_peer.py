"""Both ends of a service at the CVIP that answers each byte with the number of its node: cvip_peer.py ROLE ADDRESS PORT NUMBER.

serve  be node NUMBER, for TCP and UDP
udp    print the nodes that answer NUMBER datagrams, each once
close  open NUMBER connections, print the nodes that answer, each once, and end the connections by FIN and RST in turn
hold   open NUMBER connections; at once and at each SIGUSR1, print for each the node that answers, or - if it has ended
"""

from __future__ import annotations

import signal
import socket
import struct
import sys
import threading
from contextlib import suppress

_PATIENCE_S = 600


def answer(connection: socket.socket, node: bytes) -> None:
    """Answer until the client goes."""
    with connection, suppress(OSError):
        while connection.recv(1):
            connection.send(node)


def accept(server: socket.socket, node: bytes) -> None:
    """Answer each connection in a thread."""
    while True:
        threading.Thread(target=answer, args=(server.accept()[0], node)).start()


def serve(address: tuple[str, int], number: int) -> None:
    """Serve for ever."""
    node = str(number).encode()
    datagrams = socket.socket(type=socket.SOCK_DGRAM)
    datagrams.bind(address)
    threading.Thread(target=accept, args=(socket.create_server(("", address[1])), node)).start()
    while True:
        datagrams.sendto(node, datagrams.recvfrom(1)[1])


def ask(connection: socket.socket) -> str:
    """Return the node that answers, or - for none."""
    connection.settimeout(_PATIENCE_S)
    try:
        connection.send(b"?")
        return connection.recv(1).decode() or "-"
    except OSError:
        return "-"


def udp(address: tuple[str, int], number: int) -> None:
    """Ask from ``number`` ports."""
    nodes = set()
    for _ in range(number):
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.connect(address)
            nodes.add(ask(client))
    print(*sorted(nodes))


def close(address: tuple[str, int], number: int) -> None:
    """Use and end ``number`` connections."""
    nodes = set()
    for turn in range(number):
        with socket.create_connection(address) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", turn % 2, 0))
            nodes.add(ask(client))
    print(*sorted(nodes))


def hold(address: tuple[str, int], number: int) -> None:
    """Keep ``number`` connections for ever."""
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    connections = [socket.create_connection(address) for _ in range(number)]
    while True:
        print("".join(map(ask, connections)), flush=True)
        signal.sigwait([signal.SIGUSR1])


if __name__ == "__main__":
    roles = {"serve": serve, "udp": udp, "close": close, "hold": hold}
    roles[sys.argv[1]]((sys.argv[2], int(sys.argv[3])), int(sys.argv[4]))
