"""played_rdp.py serve | connect NAME...: RDP's first packet alone, for routing. A desktop is a process that holds its user's mark.

connect opens one connection for each name at the same time, "-" without a cookie, and prints NODE:PID for each, or "-".
"""

from __future__ import annotations

import os
import pwd
import re
import signal
import socket
import struct
import sys
import threading
from pathlib import Path

from openssi.desktop import haproxy, running


def start_desktop(user):
    ready, readiness = os.pipe()
    if pid := os.fork():
        os.read(ready, 1)
        return pid
    os.dup2(readiness, 0)
    os.closerange(3, 4096)
    os.setuid(pwd.getpwnam(user).pw_uid)
    running.mark_desktop(Path("/"), on_screen=False)
    os.write(0, b"!")
    signal.pause()
    return 0


def serve():
    desktops, node = {}, Path("/run/ssi/nodenum").read_text().strip()
    server = socket.create_server(("", haproxy.XRDP_PORT), backlog=128)
    while True:
        connection, _ = server.accept()
        cookie = re.search(rb"mstshash=(user\d+)\r", connection.recv(999))
        if cookie and cookie[1] not in desktops:
            desktops[cookie[1]] = start_desktop(cookie[1].decode())
        connection.sendall(f"{node}:{desktops[cookie[1]] if cookie else 0}".encode())
        threading.Thread(target=lambda held=connection: (held.recv(1), held.close())).start()


def connect(names):
    connections = [socket.create_connection(("10.0.0.100", haproxy.PORT)) for _ in names]
    for connection, name in zip(connections, names, strict=True):
        # [MS-RDPBCGR] 2.2.1.1: TPKT, an X.224 connection request, the cookie, a request for TLS
        cookie = b"" if name == "-" else f"Cookie: mstshash={name}\r\n".encode()
        request = struct.pack(">BHHB", 0xE0, 0, 0, 0) + cookie + struct.pack("<BBHI", 1, 0, 8, 1)
        connection.sendall(struct.pack(">BBHB", 3, 0, len(request) + 5, len(request)) + request)
    print(*(connection.recv(99).decode() or "-" for connection in connections))


if __name__ == "__main__":
    serve() if sys.argv[1] == "serve" else connect(sys.argv[2:])
