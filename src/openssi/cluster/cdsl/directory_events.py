"""File events in a directory caused by this machine's processes; changes by other nodes are left out.

On a node whose root is mounted over NFS, inotify(7) suffices: the changes of other nodes do not pass through its kernel.
On the init node they do, in the threads of its NFS server. There fanotify(7) tells them apart, by the process.
"""

from __future__ import annotations

import ctypes
import os
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

# linux/inotify.h and linux/fanotify.h; the bits of the events are the same in both.
_CLOSE_WRITE, _MOVED_FROM, _MOVED_TO, _CREATE, _DELETE = 0x8, 0x40, 0x80, 0x100, 0x200
_RENAME = 0x1000_0000  # fanotify alone
_IN_ONLYDIR, _IN_FLAGS = 0x0100_0000, os.O_NONBLOCK | os.O_CLOEXEC
_FAN_FLAGS = 0x1 | 0x2 | 0x400 | 0x800  # CLOEXEC, NONBLOCK, REPORT_DIR_FID, REPORT_NAME
_FAN_MARK_ADD, _FAN_EVENT_ON_CHILD, _AT_FDCWD = 0x1, 0x0800_0000, -100
_DFID_NAME, _OLD_DFID_NAME, _NEW_DFID_NAME = 2, 10, 12  # types of the records that follow an event
_KTHREADD = "2"  # the parent of all threads of the kernel
_BUFFER = 65536


@dataclass(frozen=True)
class DirectoryEvent:
    """A change of ``name``; ``old`` is its name before when it was renamed within the directory."""

    name: str
    created: bool = False
    written: bool = False  # closed after it was written, or renamed to this name
    deleted: bool = False  # or renamed to a name elsewhere
    old: str | None = None


class DirectoryWatch:
    """The events of one directory; fileno() is readable when there are some."""

    def __init__(self, directory: Path, *, serves: bool) -> None:
        """Start the watch; ``serves`` is True on the machine whose NFS server exports the directory. Raises OSError."""
        self.directory = directory
        self._serves = serves
        self._moved: dict[int, str] = {}  # the old name of a rename, by cookie
        library = ctypes.CDLL(None, use_errno=True)
        path = ctypes.c_char_p(os.fsencode(directory))
        if serves:
            self._fd = _checked(library.fanotify_init(_FAN_FLAGS, os.O_RDONLY), directory)
            mask = _CREATE | _CLOSE_WRITE | _RENAME | _DELETE | _FAN_EVENT_ON_CHILD
            result = library.fanotify_mark(self._fd, _FAN_MARK_ADD, ctypes.c_uint64(mask), _AT_FDCWD, path)
        else:
            self._fd = _checked(library.inotify_init1(_IN_FLAGS), directory)
            mask = _CREATE | _CLOSE_WRITE | _MOVED_FROM | _MOVED_TO | _DELETE | _IN_ONLYDIR
            result = library.inotify_add_watch(self._fd, path, mask)
        try:
            _checked(result, directory)
        except OSError:
            self.close()
            raise

    def fileno(self) -> int:
        """Return the file descriptor to poll."""
        return self._fd

    def close(self) -> None:
        """End the watch."""
        os.close(self._fd)

    def read_events(self) -> Iterator[DirectoryEvent]:
        """Yield the events that have come since the last call; it does not wait."""
        while True:
            try:
                data = os.read(self._fd, _BUFFER)
            except BlockingIOError:
                return
            yield from self._fanotify(data) if self._serves else self._inotify(data)

    def _inotify(self, data: bytes) -> Iterator[DirectoryEvent]:
        at = 0
        while at < len(data):
            _, mask, cookie, length = struct.unpack_from("iIII", data, at)
            name = os.fsdecode(data[at + 16 : at + 16 + length].rstrip(b"\0"))
            at += 16 + length
            old = self._moved.pop(cookie, None)
            for old_path in self._moved.values():  # the new name comes right after the old one, or not at all
                yield DirectoryEvent(old_path, deleted=True)
            self._moved = {cookie: name} if mask & _MOVED_FROM else {}
            if name and not mask & _MOVED_FROM:
                yield _event(name, mask, old)

    def _fanotify(self, data: bytes) -> Iterator[DirectoryEvent]:
        at = 0
        while at < len(data):
            length, _, _, head, mask, _, pid = struct.unpack_from("IBBHQii", data, at)
            names = dict(_names(data[at + head : at + length]))
            at += length
            if _is_kernel_thread(pid):
                continue
            old, new = names.get(_OLD_DFID_NAME), names.get(_NEW_DFID_NAME, names.get(_DFID_NAME))
            if new:
                yield _event(new, mask, old)
            elif old:
                yield DirectoryEvent(old, deleted=True)


def _event(name: str, mask: int, old: str | None) -> DirectoryEvent:
    written = bool(mask & (_CLOSE_WRITE | _MOVED_TO | _RENAME))
    return DirectoryEvent(name, created=bool(mask & _CREATE), written=written, deleted=bool(mask & _DELETE), old=old)


def _names(records: bytes) -> Iterator[tuple[int, str]]:
    """Yield type and name of the records of an event: a header, the filesystem's id, a file handle, the name."""
    at = 0
    while at < len(records):
        kind, _, length = struct.unpack_from("BBH", records, at)
        (handle,) = struct.unpack_from("I", records, at + 12)
        yield kind, os.fsdecode(records[at + 20 + handle : at + length].split(b"\0")[0])
        at += length


def _is_kernel_thread(pid: int) -> bool:
    try:
        stat = Path(f"/proc/{pid}/stat").read_text(errors="replace")
    except OSError:
        return False  # a program that has ended; the threads of the NFS server live on
    return stat.rpartition(")")[2].split()[1] == _KTHREADD


def _checked(result: int, directory: Path) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), str(directory))
    return result
