"""Notes on files that have been hashed: while size, time and inode are the same, they are not read again."""

from __future__ import annotations

import os
from collections.abc import Iterable
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from openssi.core import files


class FileNote(NamedTuple):
    """Size, time and inode of a file at the moment its content had ``sha256``."""

    size: int
    mtime_ns: int
    inode: int
    sha256: str


def note_file(status: os.stat_result, digest: str) -> FileNote:
    """Return the note on a file with this stat() and hash."""
    return FileNote(status.st_size, status.st_mtime_ns, status.st_ino, digest)


def format_note(name: str, note: tuple[int, int, int, str]) -> str:
    """Return the line for the file ``name`` with the fields of a FileNote; lines are compared, since parsing them takes longer."""
    size, mtime, inode, digest = note
    return f"{name}\t{size}\t{mtime}\t{inode}\t{digest}"


def read_note_lines(path: Path) -> list[str]:
    """Return the lines that write_note_lines() wrote to ``path``; none if it is missing."""
    try:
        return os.fsdecode(path.read_bytes()).split("\n")
    except OSError:
        return []


def write_note_lines(path: Path, lines: Iterable[str]) -> None:
    """Write ``lines`` of format_note() to ``path``; raises OSError."""
    rest = iter(lines)
    with files.replace_file(path, durable=False) as stream:
        while some := list(islice(rest, 1000)):
            stream.write(os.fsencode("\n".join([*some, ""])))
