"""cpio archives in the "newc" format that the kernel unpacks (Documentation/driver-api/early-userspace/buffer-format).

Not by the program cpio: it needs a directory of files with the right owners and times, and devices need root.
"""

import stat
from collections.abc import Iterable
from typing import NamedTuple

from openssi.core.errors import Error

MAGIC = b"070701"
ALIGNMENT = 4  # of an uncompressed archive in an image: elsewhere the kernel stops unpacking (init/initramfs.c)
_HEADER = 110
_TRAILER = "TRAILER!!!"


class CpioEntry(NamedTuple):
    """One file: ``mode`` includes the type bits (stat(2)); the content of a symbolic link is its target."""

    name: str  # relative, without a leading slash
    mode: int
    content: bytes = b""
    device: tuple[int, int] = (0, 0)  # major and minor number of a device node


def directory_entry(name: str) -> CpioEntry:
    """Return the entry of a directory."""
    return CpioEntry(name, stat.S_IFDIR | 0o755)


def file_entry(name: str, content: bytes, mode: int = 0o644) -> CpioEntry:
    """Return the entry of a regular file."""
    return CpioEntry(name, stat.S_IFREG | mode, content)


def symlink_entry(name: str, target: str) -> CpioEntry:
    """Return the entry of a symbolic link."""
    return CpioEntry(name, stat.S_IFLNK | 0o777, target.encode())


def add_directories(entries: Iterable[CpioEntry]) -> list[CpioEntry]:
    """Return ``entries`` and the missing directories above them, sorted by name."""
    entry_by_name = {entry.name: entry for entry in entries}
    for name in list(entry_by_name):
        while (name := name.rpartition("/")[0]) and name not in entry_by_name:
            entry_by_name[name] = directory_entry(name)
    return [entry_by_name[name] for name in sorted(entry_by_name)]


def pack_cpio(entries: Iterable[CpioEntry], date: int) -> bytes:
    """Return the archive of ``entries`` in the given order, all with the time ``date`` and owned by root.

    Inode numbers count from 1: equal input gives equal bytes.
    """
    return b"".join(list_records(entries, date))


def list_records(entries: Iterable[CpioEntry], date: int) -> list[bytes]:
    """Return the parts of the archive of pack_cpio(), without copying the content of a file."""
    parts: list[bytes] = []
    for number, entry in enumerate(entries, 1):
        parts += _record(entry, number, date)
    parts += _record(CpioEntry(_TRAILER, 0), 0, 0)
    parts.append(bytes(-sum(map(len, parts)) % 512))
    return parts


def _record(entry: CpioEntry, number: int, date: int) -> list[bytes]:
    name = entry.name.encode() + b"\0"
    links = 2 if stat.S_ISDIR(entry.mode) else 1
    fields = (number, entry.mode, 0, 0, links, date, len(entry.content), 0, 0, *entry.device, len(name), 0)
    header = MAGIC + (b"%08X" * len(fields)) % fields + name
    return [header, bytes(-len(header) % 4), entry.content, bytes(-len(entry.content) % 4)]


def unpack_cpio(archive: bytes, where: str, start: int = 0) -> tuple[list[CpioEntry], int]:
    """Return the entries of the archive that begins at byte ``start``, and the position of its end.

    Raises Error if it is damaged, or if a name is absolute or contains ``..``.
    """
    entries: list[CpioEntry] = []
    at = start
    while True:
        entry, at = _read_entry(archive, at, where)
        if entry.name == _TRAILER:
            return entries, at
        entries.append(entry)
        if not archive[at : at + 1].strip(b"\0") and not archive[at:].strip(b"\0"):
            return entries, at  # the kernel accepts an archive without a trailer


def _read_entry(archive: bytes, at: int, where: str) -> tuple[CpioEntry, int]:
    header = archive[at : at + _HEADER]
    if len(header) < _HEADER or header[:6] not in (MAGIC, b"070702"):
        raise Error(f"{where}: no cpio header at byte {at}")
    try:
        field = [int(header[6 + 8 * i : 14 + 8 * i], 16) for i in range(13)]
    except ValueError:
        raise Error(f"{where}: broken cpio header at byte {at}") from None
    mode, size, name_size = field[1], field[6], field[11]
    name_end = at + _HEADER + name_size
    content_at = name_end + (-(_HEADER + name_size) % 4)
    end = content_at + size
    if end > len(archive) or name_size < 1:
        raise Error(f"{where}: the cpio archive ends early, at byte {len(archive)}")
    # More than one NUL may end a name: so iucode_tool aligns its content.
    name = archive[at + _HEADER : name_end].split(b"\0", 1)[0].decode("utf-8", "replace")
    if name.startswith("/") or ".." in name.split("/"):
        raise Error(f"{where}: {name!r} leads out of the archive")
    entry = CpioEntry(name.removeprefix("./"), mode, archive[content_at:end], (field[9], field[10]))
    return entry, end + (-size % 4)
