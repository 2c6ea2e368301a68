"""Unix sockets that any user can connect to, and who has done so."""

from __future__ import annotations

import select
import socket
import struct
from pathlib import Path

from openssi.core.errors import Error

_CREDENTIALS = struct.Struct("iII")


def listen_at(path: Path) -> socket.socket:
    """Return a new socket at ``path``."""
    listener = socket.socket(socket.AF_UNIX)
    path.unlink(missing_ok=True)
    listener.bind(str(path))
    path.chmod(0o666)
    listener.listen()
    return listener


def identify_peer(connection: socket.socket) -> tuple[int, int]:
    """Return the process and the user that have made ``connection``."""
    pid, uid, _ = _CREDENTIALS.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size))
    return pid, uid


def accept_process(listener: socket.socket, pid: int, handle: int) -> socket.socket:
    """Return the connection of the process ``pid``, whose pidfd is ``handle``; Error if it ends first."""
    while handle not in select.select([listener.fileno(), handle], [], [])[0]:
        connection, _ = listener.accept()
        if identify_peer(connection)[0] == pid:
            return connection
        connection.close()
    raise Error("it was killed during the move")
