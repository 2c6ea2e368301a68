"""The methods that every target has."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

from openssi.core.errors import Error
from openssi_build.publish.tree import TreeItem

Advance = Callable[[int], None]
LOCK = ".publish.lock"
TOP = "."  # the path of the top directory
AHEAD = 3600  # seconds by which quick publishes may have dated a file ahead
LARGEST_RECORD = 64 << 20  # bytes of a record, Release or signature: more than any has


def check_record_size(name: str, path: str, size: int) -> None:
    """Raise Error, which names the target ``name``, if the record ``path`` there has more bytes than LARGEST_RECORD."""
    if size > LARGEST_RECORD:
        raise Error(f"{name}: {path}: expected a file of at most {LARGEST_RECORD >> 20} MiB")


def check_fetched_size(name: str, path: str, size: int, expected: int) -> None:
    """Raise Error, which names the target ``name``, if its file ``path`` has sent more than the ``expected`` bytes."""
    if size > expected:
        raise Error(f"{name}: {path}: more than the {expected} bytes that it had when it was listed")


class Target(Protocol):
    """A place that holds a published tree. Paths are relative to its top. Every method raises Error if it fails."""

    name: str
    links: bool  # whether it holds symbolic links, and directories

    def __enter__(self) -> Target:
        """Connect."""

    def __exit__(self, *problem: object) -> None:
        """Disconnect."""

    def lock(self, waiting: Callable[[str], None]) -> AbstractContextManager[None]:
        """Keep other publishers out; ``waiting`` is called once with the holder if another one has the lock."""

    def listing(self) -> dict[str, int]:
        """Return the size of every file by path, without those that is_listed() hides."""

    def directories(self, paths: Sequence[str]) -> set[str]:
        """Return those of ``paths`` at which the target has a directory, without links to one."""

    def grant_access(self, paths: Sequence[str]) -> list[str]:
        """Open files and directories to readers and other publishers, see TargetPermissions; return those that stay closed.

        Absent ones are ignored. TOP is reported, but left as its administrator has made it.
        """

    def read(self, path: str) -> bytes | None:
        """Return the content of a record, or None if it does not exist; raises Error if it is larger than LARGEST_RECORD."""

    def put(self, items: Sequence[TreeItem], advance: Advance) -> None:
        """Write files in any order, each one whole or not at all; ``advance`` is called with the bytes written."""

    def replace(self, item: TreeItem, expected: bytes | None) -> None:
        """Write one file if its content still is ``expected`` (None: absent); raises Error if another publisher changed it."""

    def write(self, path: str, content: bytes) -> None:
        """Write a small file of the publisher that no client reads; Error if another publisher changed it since read()."""

    def digests(self, items: Sequence[TreeItem]) -> dict[str, str]:
        """Return the SHA256, by path, of the content that the target has; absent files are left out."""

    def fetch(self, sizes: Mapping[str, int], destination: Path, advance: Advance) -> None:
        """Download files into the directory ``destination``; ``advance`` is called with the bytes written.

        ``sizes`` has the bytes of each path: one that sends more ends the download, so that nobody there can fill our disk.
        """

    def delete(self, paths: Iterable[str]) -> None:
        """Delete files; absent ones are ignored."""

    def remove_directories(self, paths: Sequence[str]) -> None:
        """Remove directories, in this order; those that are not empty are left."""
