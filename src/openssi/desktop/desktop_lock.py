"""One desktop for each user: a lock in his home, which all nodes share, with a record of the desktop that holds it.

A desktop ends when it finds another's record there. That is how a login ends one that it cannot reach, and how a node that was cut off
for longer than its NFS lease learns that the lock is lost.
"""

from __future__ import annotations

import contextlib
import json
import os
import socket
from dataclasses import asdict, dataclass
from pathlib import Path

from openssi.desktop.running import try_lock

NAME = ".openssi-desktop"


@dataclass(frozen=True)
class Holder:
    """The record of a desktop: number and host name of its node, and whether it is at the node's own monitor."""

    node: int
    host: str
    on_screen: bool
    token: str


class DesktopLock:
    """The lock in ``home`` for a desktop on ``node``; OSError if its file cannot be made."""

    def __init__(self, home: Path, node: int, *, on_screen: bool) -> None:
        self._path = home / NAME
        self.own = Holder(node, socket.gethostname(), on_screen, os.urandom(8).hex())
        self._descriptor = self._open()

    def _open(self) -> int:
        return os.open(self._path, os.O_RDWR | os.O_CREAT, 0o600)

    def read_holder(self) -> Holder | None:
        """Return the record of the last desktop, which may have ended; None without one."""
        try:
            return Holder(**json.loads(self._path.read_bytes()))
        except (OSError, ValueError, TypeError):
            return None

    def acquire(self) -> bool:
        """Take the lock if it is free, and return True then."""
        return try_lock(self._descriptor)

    def claim(self) -> None:
        """Write the own record; a desktop that holds the lock ends when it sees that."""
        with contextlib.suppress(OSError):  # a user over his quota must get a desktop, to delete files
            os.pwrite(self._descriptor, json.dumps(asdict(self.own)).encode().ljust(256), 0)
            os.fsync(self._descriptor)

    def replace(self) -> None:
        """Lock and claim a new file, in the place of one that is gone or whose holder does not let go."""
        self._path.unlink(missing_ok=True)
        os.close(self._descriptor)
        self._descriptor = self._open()
        if self.acquire():
            self.claim()

    def is_removed(self) -> bool:
        """Return True if somebody has removed the file."""
        return not self._path.exists()
