"""Changes to a tree: data that can be shown, applied, applied again and undone."""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from openssi.cluster.etc.journal import Journal
from openssi.core import files, run
from openssi.core.errors import Error


class Change(Protocol):
    """One change of a file, link or directory, or one command."""

    @property
    def title(self) -> str:
        """The change as one report line."""

    def apply(self, root: Path, journal: Journal) -> bool:
        """Make the change on the tree ``root`` unless it is made; return True if something was changed.

        The previous state is saved in ``journal`` first.
        """


@dataclass(frozen=True)
class DirectoryChange:
    """A directory that must exist; with ``tree`` undoing removes it with its content."""

    path: str
    mode: int = 0o755
    tree: bool = False

    @property
    def title(self) -> str:
        """The path of the directory."""
        return f"directory /{self.path}/"

    def apply(self, root: Path, journal: Journal) -> bool:
        """Make the directory unless it exists."""
        place = root / self.path
        journal.save(self.path, "tree" if self.tree else "whole")
        if place.is_dir():
            return False
        place.mkdir(parents=True)
        place.chmod(self.mode)
        return True


@dataclass(frozen=True)
class FileChange:
    """A file with its whole content; ``kind`` and ``node`` are for the journal (see JournalEntry)."""

    path: str
    content: str | bytes
    mode: int = 0o644
    kind: str = "whole"
    node: int = 0

    @property
    def title(self) -> str:
        """The path and the size of the file."""
        return f"file /{self.path} ({len(self.data)} bytes)"

    @property
    def data(self) -> bytes:
        """The content as bytes."""
        return self.content if isinstance(self.content, bytes) else self.content.encode(errors="surrogateescape")

    def apply(self, root: Path, journal: Journal) -> bool:
        """Write the file unless it has this content; a link at its place is replaced."""
        journal.save(self.path, self.kind, self.node)
        place = root / self.path
        place.parent.mkdir(parents=True, exist_ok=True)
        if place.is_symlink():
            files.write_file(place, self.data, mode=self.mode)
            return True
        return files.write_if_changed(place, self.data, mode=self.mode)


@dataclass(frozen=True)
class LinkChange:
    """A symbolic link; ``cdsl`` is True when it leads every node to a file of its own."""

    path: str
    target: str
    cdsl: bool = False
    node: int = 0

    @property
    def title(self) -> str:
        """The path and the target of the link."""
        return f"link /{self.path} -> {self.target}"

    def apply(self, root: Path, journal: Journal) -> bool:
        """Make the link unless it exists with this target; Error when a directory is in its place."""
        place = root / self.path
        journal.save(self.path, "cdsl" if self.cdsl else "whole", self.node)
        if place.is_symlink() and str(place.readlink()) == self.target:
            return False
        place.parent.mkdir(parents=True, exist_ok=True)
        if place.is_dir() and not place.is_symlink():
            raise Error(f"/{self.path}: is a directory; expected a file or nothing", hint="move it away")
        files.replace_symlink(self.target, place)
        return True


@dataclass(frozen=True)
class CopyChange:
    """A copy of the directory ``source`` at ``path``; without ``content`` only the directories are copied."""

    source: str
    path: str
    content: bool = True

    @property
    def title(self) -> str:
        """The path of the copy and of the source."""
        return f"directory /{self.path}/ as /{self.source}/"

    def apply(self, root: Path, journal: Journal) -> bool:
        """Make the copy unless there is a directory at ``path``: under a temporary name, then renamed."""
        place = root / self.path
        if place.is_dir():
            return False
        journal.save(self.path)
        place.parent.mkdir(parents=True, exist_ok=True)
        new = place.with_name(f".{place.name}.new")
        if new.exists():
            shutil.rmtree(new)
        copy_tree(root / self.source, new, content=self.content)
        new.rename(place)
        return True


@dataclass(frozen=True)
class CommandChange:
    """A command for a live system, run each time; its failure is reported and does not stop the other changes."""

    argv: tuple[str, ...]
    why: str

    @property
    def title(self) -> str:
        """The command line and its purpose."""
        return f"run {run.format_command(self.argv)} ({self.why})"

    def apply(self, root: Path, journal: Journal) -> bool:
        """Run the command; on a tree that is not the running system's nothing is done."""
        if root != Path("/"):
            return False
        run.run(self.argv, timeout=1800)
        return True


def copy_tree(source: Path, target: Path, *, content: bool) -> None:
    """Copy the directory ``source`` with owners and modes to ``target``, which must not exist.

    Sockets, devices and the content of other filesystems are left out. Without ``content`` only the directories are
    made. A missing source makes an empty directory.
    """
    if not source.is_dir():
        target.mkdir()
        return
    target.mkdir()
    for entry in sorted(os.scandir(source), key=lambda entry: entry.name):
        path, place = Path(entry.path), target / entry.name
        if entry.is_dir(follow_symlinks=False):
            if path.is_mount():  # such as rpc_pipefs: copied as an empty directory
                place.mkdir()
                _copy_owner_and_mode(path, place)
            else:
                copy_tree(path, place, content=content)
        elif content and (entry.is_symlink() or stat.S_ISREG(entry.stat(follow_symlinks=False).st_mode)):
            shutil.copy2(path, place, follow_symlinks=False)
            _copy_owner(path, place)
    _copy_owner_and_mode(source, target)


def _copy_owner_and_mode(source: Path, target: Path) -> None:
    _copy_owner(source, target)
    target.chmod(stat.S_IMODE(source.stat().st_mode))


def _copy_owner(source: Path, target: Path) -> None:
    if os.geteuid() == 0:
        status = source.lstat()
        os.chown(target, status.st_uid, status.st_gid, follow_symlinks=False)


def apply_changes(root: Path, changes: Iterable[Change], journal: Journal, say: Callable[[str], None]) -> list[str]:
    """Apply ``changes`` in order and report each that changed something; return a line for each command that failed."""
    failures = []
    changes = list(changes)
    files.remove_temporaries(root / change.path for change in changes if isinstance(change, FileChange | LinkChange))
    for change in changes:
        try:
            if change.apply(root, journal):
                say(change.title)
        except Error as problem:
            if not isinstance(change, CommandChange):
                raise
            failures.append(f"{run.format_command(change.argv)}: {problem}")
    return failures
