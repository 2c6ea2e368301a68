"""Requests of users to a job's home: the first by the node's socket, which starts the home, and later ones by the home's own."""

from __future__ import annotations

import fcntl
import pwd
import socket
import struct
import threading
from contextlib import suppress
from typing import Any

from openssi.core.errors import Error
from openssi.migrate import RUNTIME, peers, requests
from openssi.migrate.criu import Workplace
from openssi.migrate.frames import Connection
from openssi.migrate.home import Home
from openssi.migrate.placeholders import AWAY

_REQUEST_S = 60  # for a client to send its request
_LARGEST = 4096  # bytes of one
_ANSWER_S = 60  # for a move whose job has ended meanwhile


class HomeService:
    """The service of one job on the node ``node``, or of one request that leaves a job where it is."""

    def __init__(self, workplace: Workplace, node: int) -> None:
        self._workplace, self._node = workplace, node
        self._home: Home | None = None
        self._busy = threading.Lock()

    def serve(self, client: socket.socket) -> None:
        """Answer ``client``; if its job has moved, go on until that has ended."""
        listener = peers.listen_at(self._workplace.directory / "socket")
        self._answer(client)
        if self._home and self._home.has_moved:
            threading.Thread(target=self._accept, args=(listener,), daemon=True).start()
            self._home.wait()
            self._busy.acquire(timeout=_ANSWER_S)

    def _accept(self, listener: socket.socket) -> None:
        while True:
            with listener.accept()[0] as client:
                self._answer(client)

    def _answer(self, client: socket.socket) -> None:
        uid = peers.identify_peer(client)[1]
        connection = Connection(client.fileno(), client.fileno(), _LARGEST)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", _REQUEST_S, 0))

        def move(pid: int, target: str, why: str = "", waits: bool = True) -> Any:
            home = self._find_home(pid, uid)
            why = why if why and not uid else f"asked for by {_name_user(uid)}"
            if home.has_moved:
                return home.move(target, why, waits)
            with (RUNTIME / "leaving").open("w") as lock:  # two trees that are frozen at once may overlap
                fcntl.flock(lock, fcntl.LOCK_EX)
                if (AWAY / str(pid)).exists():
                    raise Error("it has just moved", hint="try again")
                return home.move(target, why, waits)

        def explain(pid: int) -> Any:
            return self._find_home(pid, uid).explain()

        if self._home and uid not in (0, self._home.uid):  # at once: he must not keep the owner waiting
            connection.send(requests.pack_refusal("it belongs to another user"))
        elif frame := connection.receive():
            with self._busy:
                requests.answer_request(frame, {"move": move, "explain": explain}, connection.send)
        with suppress(OSError):
            client.shutdown(socket.SHUT_WR)

    def _find_home(self, pid: int, uid: int) -> Home:
        try:
            home = self._home or Home(self._workplace, self._node, int(pid))
        except OSError:
            raise Error("no such process") from None
        if uid not in (0, home.uid):
            raise Error("it belongs to another user")
        self._home = home
        return home


def _name_user(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return f"user {uid}"
