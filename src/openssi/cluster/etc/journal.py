"""The undo journal: ssi-create saves every file here before it changes it, so that --undo can restore the machine.

``/var/lib/openssi/undo/journal`` has one JSON object a line; ``was`` is the type of the original at ``path`` (the
content of a file is kept beside the journal under ``copy``). A line is on the disk before its change begins, and
restoring can be repeated: if it is killed at any point, the next run continues.
"""

from __future__ import annotations

import json
import os
import shutil
import stat
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path

from openssi.cluster.config import fstab
from openssi.cluster.etc import blocks
from openssi.core import files
from openssi.core.errors import Error

DIRECTORY = "var/lib/openssi/undo"
_LIST = "journal"


@dataclass(frozen=True)
class JournalEntry:
    """The original at ``path`` (below the root, without the leading slash).

    ``kind`` says how undoing treats later changes by others: ``whole`` discards them; ``block``, ``hosts`` and
    ``fstab`` keep others' lines; ``cdsl`` keeps the node's own content; ``tree`` is a directory that is removed with
    its content.
    """

    path: str
    kind: str
    was: str  # absent, file, link, directory
    node: int = 0
    copy: str = ""
    target: str = ""
    mode: int = 0
    uid: int = 0
    gid: int = 0
    mtime_ns: int = 0


class Journal:
    """The undo journal of the tree ``root``; the first save() creates it."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.directory = root / DIRECTORY
        self.entries = self._read()

    def _read(self) -> list[JournalEntry]:
        try:
            text = (self.directory / _LIST).read_text(errors="replace")
        except FileNotFoundError:
            return []
        # A line without its newline was being written at the interruption: its change had not begun.
        whole = text[: text.rfind("\n") + 1]
        try:
            return [JournalEntry(**json.loads(line)) for line in whole.splitlines()]
        except (ValueError, TypeError) as problem:
            raise Error(f"{self.directory / _LIST}: {problem}", hint="the originals are beside it") from None

    def knows(self, path: str) -> bool:
        """Return True when ``path`` or a tree that contains it is in the journal."""
        return any(
            path == entry.path or (entry.kind == "tree" and path.startswith(entry.path + "/")) for entry in self.entries
        )

    def original(self, path: str) -> bytes | None:
        """Return the original content of the file ``path``: from the journal, else the present one; None without a file."""
        for entry in self.entries:
            if entry.path == path:
                return (self.directory / entry.copy).read_bytes() if entry.was == "file" else None
        try:
            return (self.root / path).read_bytes()
        except (FileNotFoundError, IsADirectoryError):
            return None

    def save(self, path: str, kind: str = "whole", node: int = 0) -> None:
        """Save the original at ``path``, and each missing directory above it, unless the journal has it already."""
        parent = str(Path(path).parent)
        if parent != "." and not (self.root / parent).exists():
            self.save(parent)
        if self.knows(path):
            return
        entry = self._examine(path, kind, node)
        self.directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        if entry.copy:
            files.write_file(self.directory / entry.copy, (self.root / path).read_bytes(), mode=0o600)
        self._append(json.dumps(asdict(entry), ensure_ascii=True) + "\n")
        self.entries.append(entry)

    def _append(self, line: str) -> None:
        fd = os.open(self.directory / _LIST, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        with os.fdopen(fd, "r+b") as stream:
            data = stream.read()
            stream.seek(data.rfind(b"\n") + 1)
            stream.truncate()
            stream.write(line.encode())
            stream.flush()
            os.fsync(fd)
        files.sync_directory(self.directory)

    def _examine(self, path: str, kind: str, node: int) -> JournalEntry:
        place = self.root / path
        try:
            status = place.lstat()
        except FileNotFoundError:
            return JournalEntry(path, kind, "absent", node)
        attributes = (stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid, status.st_mtime_ns)
        if stat.S_ISLNK(status.st_mode):
            return JournalEntry(path, kind, "link", node, "", str(place.readlink()), *attributes)
        if stat.S_ISDIR(status.st_mode):
            empty = not any(place.iterdir())
            return JournalEntry(path, kind if empty else "whole", "directory", node, "", "", *attributes)
        return JournalEntry(path, kind, "file", node, f"{len(self.entries):04}", "", *attributes)

    def undo(self, say: Callable[[str], None] = lambda _: None) -> None:
        """Restore every entry, the newest first, and remove the journal; can be repeated after a kill."""
        files.remove_temporaries(self.root / entry.path for entry in self.entries)
        for entry in reversed(self.entries):
            if self._restore(entry):
                say(f"restored /{entry.path}")
        old_directory = self.directory.with_name("undone")
        if self.directory.exists():
            if old_directory.exists():
                shutil.rmtree(old_directory)
            self.directory.rename(old_directory)
        if old_directory.exists():
            shutil.rmtree(old_directory)
        self.entries = []

    def _restore(self, entry: JournalEntry) -> bool:
        """Restore one entry; return False when there was nothing to do."""
        place = self.root / entry.path
        if entry.was == "directory":
            if entry.kind == "tree":
                _empty(place)
            _restore_attributes(place, entry)
            return entry.kind == "tree"
        if entry.was == "absent":
            return self._remove(place, entry)
        if entry.kind == "cdsl" and not place.is_symlink() and place.exists():
            return False
        if entry.was == "link":
            files.replace_symlink(entry.target, place)
            return True
        place.parent.mkdir(parents=True, exist_ok=True)
        files.write_file(place, self._content(place, entry), mode=entry.mode)
        _restore_attributes(place, entry)
        return True

    def _remove(self, place: Path, entry: JournalEntry) -> bool:
        if entry.kind in ("block", "hosts") and place.is_file():
            rest = blocks.remove_block(place.read_text(errors="surrogateescape"), f"/{entry.path}")
            if rest:
                files.write_file(place, rest.encode(errors="surrogateescape"))
                return True
        if place.is_dir() and not place.is_symlink():
            if entry.kind == "tree":
                _empty(place)
            try:
                place.rmdir()
            except OSError:
                return False  # others have put files there
            return True
        existed = place.is_symlink() or place.exists()
        place.unlink(missing_ok=True)
        return existed

    def _content(self, place: Path, entry: JournalEntry) -> bytes:
        """Return the original content with the later changes of others, as the kind of ``entry`` asks for."""
        saved = (self.directory / entry.copy).read_bytes()
        present = self._present_content(place, entry)
        if present is None or entry.kind == "whole":
            return saved
        if entry.kind == "cdsl":
            return present
        original, current = (content.decode(errors="surrogateescape") for content in (saved, present))
        return _restored_text(entry, current, original).encode(errors="surrogateescape")

    def _present_content(self, place: Path, entry: JournalEntry) -> bytes | None:
        if entry.kind == "cdsl":
            place = self.root / f"cluster/node{entry.node}" / entry.path
        try:
            return place.read_bytes()
        except OSError:
            return None


def _restored_text(entry: JournalEntry, current: str, original: str) -> str:
    where = f"/{entry.path}"
    if entry.kind == "fstab":
        return fstab.restore_fstab(current, original, entry.node)
    if entry.kind == "hosts":
        return blocks.restore_text(blocks.unpark_hostname(current), original, where)
    return blocks.restore_text(current, original, where)


def _restore_attributes(place: Path, entry: JournalEntry) -> None:
    """Restore owner, mode and modification time of ``place``."""
    if not place.exists():
        return
    if os.geteuid() == 0:
        os.chown(place, entry.uid, entry.gid)
    place.chmod(entry.mode)
    os.utime(place, ns=(entry.mtime_ns, entry.mtime_ns))


def _empty(place: Path) -> None:
    """Remove the content of the directory ``place``, if there is one."""
    if not place.is_dir():
        return
    for path in place.iterdir():
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
