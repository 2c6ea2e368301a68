"""A user who floods the daemons of his node with all that he can send, and with processes and open files: flood.py SECONDS NETWORK.

NETWORK is the first three numbers of the addresses on the interconnect.
Prints each port that took a connection or a datagram for an agent or the boot server, and each directory of the node's state that took a file.
"""

from __future__ import annotations

import os
import resource
import socket
import sys
import time
from contextlib import suppress
from functools import cache
from pathlib import Path

NETWORK = sys.argv[2]
ONE, TWO, SERVICE, ALL = (f"{NETWORK}.{host}" for host in (1, 2, 254, 255))
STREAMS = [("127.0.0.1", 7373), (ONE, 7946), (TWO, 7946), (SERVICE, 2049), (ONE, 338)]
LOADS = 799  # takes every datagram, and looks at the sender's port
DATAGRAMS = [
    (ONE, 7946), (TWO, 7946), (ALL, LOADS), (ONE, LOADS), (ALL, 67), ("127.0.0.1", 67), (ONE, 69), ("fd00::1", 69),
]  # fmt: skip


def forge_request() -> bytes:
    """Return the DHCPREQUEST of a made-up card for one of the four addresses of the pool (RFC 2131)."""
    mac = b"\x02" + os.urandom(5)
    head = bytes([1, 1, 6, 0, 0, 0, 0, 0, 0, 0, 0x80, 0]) + bytes(16) + mac.ljust(208, b"\0")
    address = socket.inet_aton(f"{NETWORK}.{128 + mac[5] % 4}")
    return head + bytes([99, 130, 83, 99, 53, 1, 3, 50, 4, *address, 255])


@cache
def report(place: object) -> None:
    """Print ``place`` once."""
    print(place, flush=True)


def main(seconds: float) -> None:
    """Flood until the time is over; each connection and file stays open, as long as there may be more."""
    resource.setrlimit(resource.RLIMIT_NPROC, (200, 200))
    directories = [Path("/run"), *Path("/run/ssi").glob("**/")]
    end = time.monotonic() + seconds
    for _ in range(4):
        os.fork()
    sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    sender6 = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    kept: list[object] = []
    rounds = 0
    while not rounds or time.monotonic() < end:
        rounds += 1
        for directory in directories:
            with suppress(OSError):
                (directory / f"flood-{os.getpid()}-{rounds}").write_bytes(bytes(4096))
                report(directory)
        with suppress(OSError):
            kept.append(open("/dev/null", "rb"))  # noqa: PTH123, SIM115
        for place in STREAMS:
            with suppress(OSError):
                stream = socket.create_connection(place, timeout=0.1)
                kept.append(stream)
                report(place)
                stream.send(
                    b"\xdf\x00\x00\x00\x7f" * 1000
                )  # the head of a map that is said to have two thousand million keys
        for place in DATAGRAMS:
            with suppress(OSError):
                datagram = forge_request() if place[1] == 67 else os.urandom(1200)
                (sender6 if ":" in place[0] else sender).sendto(datagram, place)
                if place[1] != LOADS:
                    report(place)
        with suppress(OSError):
            if os.fork() == 0:
                time.sleep(1)
                os._exit(0)


main(float(sys.argv[1]))
