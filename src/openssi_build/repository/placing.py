"""The pool on disk: checking it against the published files, and adding files in a way that can be undone."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Mapping, Sequence
from hashlib import sha256
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.repository import plan, pool, snapshots
from openssi_build.repository.formats import control
from openssi_build.repository.image_versions import PublishedImages
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.index.store import FileNote, note_file
from openssi_build.repository.index.tables import has_stanzas
from openssi_build.repository.pool import IncomingFile, IncomingPackage

_JOURNAL = ".incoming"  # lists the pool files of an unfinished publish; it exists also if only boot images are added


class PoolNotes(dict[str, FileNote]):
    """A note on every file that ``tables`` name, by its path.

    It is the one in ``known``, which spares reading the file, if that has the listed size and hash; else one without time and
    inode, so that the file will be read.
    """

    def __init__(self, tables: Mapping[str, IndexTable], known: Mapping[str, FileNote] | None = None) -> None:
        known = known or {}
        self._paths: dict[str, list[str]] = {}  # by the name of a chunk: suites share most of theirs
        for table in _select_stanzas(tables):
            for chunk in table.chunks:
                if chunk.name not in self._paths:
                    listed = control.list_indexed_files(table.read_text(chunk))
                    self._paths[chunk.name] = [path for path, _, _ in listed]
                    for path, size, digest in listed:
                        note = known.get(path)
                        if not note or note.sha256 != digest or note.size != size:
                            note = FileNote(size, 0, 0, digest)
                        self[path] = note

    def select(self, tables: Mapping[str, IndexTable]) -> dict[str, FileNote]:
        """Return the notes on the files that ``tables`` name, which are among those that these notes were made of."""
        chunks = (chunk for table in _select_stanzas(tables) for chunk in table.chunks)
        return {path: self[path] for chunk in chunks for path in self._paths[chunk.name]}


def _select_stanzas(tables: Mapping[str, IndexTable]) -> list[IndexTable]:
    return [table for name, table in tables.items() if has_stanzas(name)]


def check_pool(repository: Path, notes: dict[str, FileNote]) -> bool:
    """Compare the pool with ``notes`` and hash each file that looks changed; return True if a note was renewed.

    Raises Error naming a file that is missing or is not the one that was published.
    """
    top = f"{repository}/"
    renewed = {}
    for path, note in notes.items():
        try:
            status = os.stat(top + path)  # noqa: PTH116 - for 10,000 files, making the Path takes longer than stat
        except FileNotFoundError:
            raise Error(f"{top}{path}: published, but missing", hint="put the file back") from None
        if not note.fits(status):
            archive, status = pool.load_file(Path(top + path))
            if sha256(archive).hexdigest() != note.sha256:
                raise Error(f"{top}{path}: not the file that was published: SHA256 differs", hint="put the file back")
            renewed[path] = note_file(status, note.sha256)
    notes |= renewed
    return bool(renewed)


def place_files(
    repository: Path,
    added: Iterable[IncomingPackage],
    notes: dict[str, FileNote],
    boot: Sequence[tuple[str, PublishedImages]],
) -> list[str]:
    """Copy the files of ``added`` into the pool, note them, and return the new paths; also place the images ``boot``
    in their directories.

    Raises Error, with nothing copied, when a file of that name has other content.
    """
    incoming: list[IncomingFile] = []
    for package in added:
        for file in package.incoming:
            target = pool.find_pool_file(repository, file.path)
            if file.origin == str(target):
                notes[file.path] = file.note
            elif target.exists():
                notes[file.path] = _note_equal_file(file, target)
            else:
                incoming.append(file)
    placed = [file.path for file in incoming]
    if incoming or boot:
        files.write_file(repository / _JOURNAL, json.dumps(placed))
    try:
        for file in incoming:
            notes[file.path] = pool.copy_into_pool(repository, file)
        for directory, images in boot:
            images.place(repository / directory)
    except BaseException:
        remove_placed(repository, placed)
        raise
    return placed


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
