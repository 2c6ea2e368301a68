"""The routes in HAProxy: as the files that it starts with, and as commands to the one that runs.

A reload would forget the counts of connections by which it balances, so every possible node has a server from the start.
"""

from __future__ import annotations

import re
import socket
from pathlib import Path

from openssi.cluster.config.clustertab import HIGHEST
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.desktop.routes import Routes

PORT = 3389  # HAProxy's, as in haproxy.cfg
XRDP_PORT = 3390
DIRECTORY = "run/openssi-desktop"
_MAP = f"{DIRECTORY}/users.map"
_SERVERS = f"{DIRECTORY}/servers.cfg"
_SOCKET = "run/openssi-desktop-proxy/admin"
_NOWHERE = ("127.0.0.1", 0)
_NUMBERS = range(1, HIGHEST + 1)
_PAYLOAD = 100  # lines of a map in one command, which must fit into a buffer of 16 KiB


class Proxy:
    """HAProxy on this node, which runs only while the node is the director."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._written: Routes | None = None
        self._told: tuple[Routes, int] | None = None

    def follow(self, routes: Routes) -> None:
        """Write ``routes`` for its next start, and tell them to one that runs and has others; Error if that refuses them."""
        if routes != self._written:
            files.write_file(self._root / _MAP, "".join(_list_map(routes)), durable=False)
            files.write_file(self._root / _SERVERS, _format_servers(routes), durable=False)
            self._written = routes
        try:
            started = (self._root / _SOCKET).stat().st_ctime_ns
            if (routes, started) != self._told:
                self._told = None
                self._tell_users(routes)
                self._tell_servers(routes)
                self._told = (routes, started)
        except (FileNotFoundError, ConnectionError, TimeoutError):
            pass  # none runs, or it is ending

    def _tell_users(self, routes: Routes) -> None:
        """Replace the map at once."""
        answer = self._ask(f"prepare map /{_MAP}")
        if not (version := re.search(r"version created: (\d+)", answer)):
            raise Error(f"haproxy: prepare map: {answer}")
        lines = _list_map(routes)
        for first in range(0, len(lines), _PAYLOAD):
            self._order(f"add map @{version[1]} /{_MAP} <<\n{''.join(lines[first : first + _PAYLOAD])}")
        self._order(f"commit map @{version[1]} /{_MAP}")

    def _tell_servers(self, routes: Routes) -> None:
        for number, (address, weight) in routes.servers.items():
            name = f"set server desktops/node{number}"
            self._ask(f"{name} addr {address}")  # it answers also when all is well
            self._order(f"{name} weight {weight}; {name} state ready")
        self._order("; ".join(f"disable server desktops/node{n}" for n in _NUMBERS if n not in routes.servers))

    def _order(self, command: str) -> None:
        if command and (answer := self._ask(command)):
            raise Error(f"haproxy: {' '.join(command.split()[:2])}: {answer}")

    def _ask(self, command: str) -> str:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(run.PATIENCE_S)
            connection.connect(str(self._root / _SOCKET))
            connection.sendall(f"{command}\n".encode())
            with connection.makefile(errors="replace") as stream:
                return stream.read().strip()


def _list_map(routes: Routes) -> list[str]:
    return [f"{user} node{number}\n" for user, number in sorted(routes.users.items())]


def _format_servers(routes: Routes) -> str:
    lines = [
        "backend desktops from rdp",
        f"    use-server %[var(sess.user),map(/{_MAP})] if {{ var(sess.user),map(/{_MAP}) -m found }}",
        "    stick on var(sess.user) table names",
    ]
    for number in _NUMBERS:
        address, weight = routes.servers.get(number, _NOWHERE)
        state = "" if number in routes.servers else " disabled"
        lines.append(f"    server node{number} {address}:{XRDP_PORT} weight {weight}{state}")
    return "\n".join(lines) + "\n"
