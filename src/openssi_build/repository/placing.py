"""The pool on disk: checking it against the published files, and adding files in a way that can be undone."""

from __future__ import annotations

import json
import os
from collections.abc import Collection, Iterable, Mapping, Sequence
from hashlib import sha256
from itertools import chain, starmap
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.repository import plan, pool, snapshots
from openssi_build.repository.file_notes import FileNote, format_note, note_file, read_note_lines, write_note_lines
from openssi_build.repository.formats import own_stanzas
from openssi_build.repository.image_versions import PublishedImages
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.index.tables import has_stanzas
from openssi_build.repository.pool import IncomingFile, IncomingPackage

_JOURNAL = ".incoming"  # lists the pool files of an unfinished publish; it exists also if only boot images are added


class PoolFiles:
    """The files that tables name; ``notes`` are those of save_notes(), and spare check() the reading of a file."""

    def __init__(self, notes: Path | None = None) -> None:
        self._path = notes
        self._notes: set[str] | None = None  # until check()
        self._hashed: set[tuple[str, str]] = set()  # by check_stanzas(): path and SHA256
        self._added: dict[str, FileNote] = {}  # as lines, 100,000 would take 20 MiB more
        self._by_chunk: dict[str, dict[str, str]] = {}  # suites share most of their chunks

    def select(self, tables: Mapping[str, IndexTable]) -> dict[str, str]:
        """Return the SHA256 of the files that ``tables`` name, by path."""
        digests: dict[str, str] = {}
        for table in (table for name, table in tables.items() if has_stanzas(name)):
            for chunk in table.chunks:
                if chunk.name not in self._by_chunk:
                    self._by_chunk[chunk.name] = own_stanzas.list_indexed_files(table.read_text(chunk))
                digests |= self._by_chunk[chunk.name]
        return digests

    def check(self, repository: Path, tables: Mapping[str, IndexTable]) -> bool:
        """Look at each file of ``tables`` in the pool, and hash those that have no note that fits; return True if there was one.

        Raises Error naming a file that is missing or is not the one that was published.
        """
        top = f"{repository}/"
        old_notes = set(read_note_lines(self._path)) if self._path else set()
        self._notes = set()
        renewed = False
        for path, digest in self.select(tables).items():
            try:
                status = os.stat(top + path)  # noqa: PTH116 - for 10,000 files, making the Path takes longer than stat
                line = format_note(path, (status.st_size, status.st_mtime_ns, status.st_ino, digest))
            except FileNotFoundError:
                line = None
            if line is None or line not in old_notes:
                line, renewed = format_note(path, _check_file(top + path, digest)), True
            self._notes.add(line)
        return renewed

    def check_packages(self, repository: Path, tables: Mapping[str, IndexTable], names: Collection[bytes]) -> None:
        """Hash the files of all packages and sources of ``tables`` with these ``names``; raises Error as check() does."""
        for table in (table for name, table in tables.items() if has_stanzas(name)):
            self.check_stanzas(repository, chain.from_iterable(table.find(names).values()))

    def check_stanzas(self, repository: Path, stanzas: Iterable[bytes]) -> None:
        """Hash the files of ``stanzas``, each once; raises Error as check() does."""
        for path, _, digest in chain.from_iterable(map(own_stanzas.stanza_files, stanzas)):
            if (path, digest) not in self._hashed:
                _check_file(f"{repository}/{path}", digest)
                self._hashed.add((path, digest))

    def add(self, path: str, note: FileNote) -> None:
        """Take in a file that is about to be published."""
        self._added[path] = note

    def save_notes(self, path: Path) -> None:
        """Write the notes to ``path``, if check() has made them; raises OSError."""
        if self._notes is not None:
            write_note_lines(path, chain(self._notes, starmap(format_note, self._added.items())))


def _check_file(path: str, digest: str) -> FileNote:
    """Hash a published file and return its note; raises Error if it is missing, or its SHA256 is not ``digest``."""
    if not os.path.lexists(path):
        raise Error(f"{path}: published, but missing", hint="put the file back")
    _, status = pool.load_published_file(path, digest)
    return note_file(status, digest)


def place_files(
    repository: Path,
    added: Iterable[IncomingPackage],
    pool_files: PoolFiles,
    boot: Sequence[tuple[str, PublishedImages]],
) -> list[str]:
    """Copy the files of ``added`` into the pool, add them to ``pool_files``, and return the new paths; also place the images ``boot``
    in their directories.

    Raises Error, with nothing copied, when a file of that name has other content.
    """
    incoming: list[IncomingFile] = []
    for package in added:
        for file in package.incoming:
            target = pool.find_pool_file(repository, file.path)
            if file.origin == str(target):
                pool_files.add(file.path, file.note)
            elif target.exists():
                pool_files.add(file.path, _note_equal_file(file, target))
            else:
                incoming.append(file)
    placed = [file.path for file in incoming]
    if incoming or boot:
        files.write_file(repository / _JOURNAL, json.dumps(placed))
    try:
        for file in incoming:
            pool_files.add(file.path, pool.copy_into_pool(repository, file))
        for directory, images in boot:
            images.place(repository / directory)
    except BaseException:
        remove_placed(repository, placed)
        raise
    return placed


def refuse_taken_names(repository: Path, added: Sequence[IncomingPackage]) -> None:
    """Raise Error if a file of ``added`` has the name of another of them, or of one in the pool, and other content."""
    plan.refuse_shared_paths(added)
    for file in chain.from_iterable(package.incoming for package in added):
        if file.origin != (target := f"{repository}/{file.path}") and os.path.lexists(target):
            _note_equal_file(file, pool.find_pool_file(repository, file.path))


def _note_equal_file(file: IncomingFile, target: Path) -> FileNote:
    archive, status = pool.load_file(target)
    if sha256(archive).hexdigest() != file.note.sha256:
        hint = f"file names have no epoch: raise the rest of the version, too; {plan.OTHER_BYTES}"
        raise Error(f"{file.origin}: {target} has the same name but other content", hint=hint)
    return note_file(status, file.note.sha256)


def remove_placed(repository: Path, placed: Sequence[str]) -> None:
    """Undo place_files(), finished or not: remove the files ``placed``, and boot images that no snapshot has."""
    for path in placed:
        target = pool.find_pool_file(repository, path)
        for name in (pool.temporary_path(target), target):
            if os.path.lexists(name):  # a name that could not be made cannot be removed either
                name.unlink()
    snapshots.remove_unused_images(repository)
    close_journal(repository)


def close_journal(repository: Path) -> None:
    """Remove the journal: the placed files are published."""
    (repository / _JOURNAL).unlink(missing_ok=True)


def recover_pool(repository: Path) -> None:
    """Remove files that an interrupted writer placed in the repository but did not publish."""
    files.remove_temporaries([repository / _JOURNAL])
    try:
        placed = json.loads((repository / _JOURNAL).read_bytes())
    except FileNotFoundError:
        return
    newest = snapshots.read_newest_snapshot(repository)
    # The journal is removed after each publish, so only the newest snapshot can reference its files.
    added = snapshots.read_changes(repository, newest.number).added if newest else ()
    published = {path for change in added for path in change.paths}
    remove_placed(repository, [path for path in placed if path not in published])
