"""A file that a daemon follows while it runs."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Generic, TypeVar

from openssi.core.errors import Error

_Content = TypeVar("_Content")


class FollowedFile(Generic[_Content]):
    """A file that is read again when it has changed; while it is faulty, its last good content counts."""

    def __init__(self, path: Path, read: Callable[[], _Content], first: _Content, say: Callable[[str], None]) -> None:
        self._path, self._read, self._say = path, read, say
        self._seen: tuple[int, int, int] | None = None
        self._bytes: bytes | None = None
        self._fault = ""
        self.content = first

    def follow(self, *, opening: bool = False) -> bool:
        """Read the file if it is another one than the last time, and return True then.

        NFS may answer stat from its cache for a minute. With ``opening`` the bytes are compared, too: an open sees each change.
        """
        if self._identify() in (None, self._seen) and not (opening and self._read_bytes() != self._bytes):
            return False
        self.read_again()
        return True

    def _read_bytes(self) -> bytes | None:
        try:
            return self._path.read_bytes()
        except OSError:
            return None

    def _identify(self) -> tuple[int, int, int] | None:
        try:
            status = self._path.stat()
        except OSError:
            return None
        return status.st_ino, status.st_mtime_ns, status.st_size

    def read_again(self) -> None:
        """Read the content again; print an error in it once."""
        self._bytes, self._seen = self._read_bytes(), self._identify()
        try:
            self.content = self._read()
            self._fault = ""
        except Error as problem:
            if str(problem) != self._fault:
                self._fault = str(problem)
                self._say(self._fault)
