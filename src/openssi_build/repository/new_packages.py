"""Reading the files that a publish is given, but for those that are known to be published as they are."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from openssi_build.repository import pool
from openssi_build.repository.file_notes import format_note, note_file, read_note_lines, write_note_lines
from openssi_build.repository.pool import IncomingPackage
from openssi_build.repository.refusals import Refusals
from openssi_build.settings import RepositorySettings


class NewPackageReader:
    """The reader of one publish to ``repo``. The file ``notes`` has what earlier ones have read outside of it."""

    def __init__(self, repo: Path, settings: RepositorySettings, notes: Path, say: Callable[[str], None]) -> None:
        self._top = f"{repo}/"
        self._settings = settings
        self._path = notes
        self._say = say
        self._earlier = {line.rsplit("\t", 4)[0]: line for line in read_note_lines(notes)}
        self._notes: dict[str, str] = {}

    @property
    def has_new_notes(self) -> bool:
        """True if save_notes() would spare the next publish the reading of a file."""
        return bool(self._notes.items() - self._earlier.items())

    def save_notes(self) -> None:
        """Save the notes on the files that this publish was given, if it was given any; raises OSError."""
        if self._notes:
            write_note_lines(self._path, self._notes.values())

    def read_packages(
        self, new: pool.NewFiles, published: Mapping[str, Mapping[str, str]], refusals: Refusals | None = None
    ) -> dict[str, list[IncomingPackage]]:
        """Read the files ``new`` that are not ``published``, hashes by path; both are by SUITE/COMPONENT.

        Raises Error if some can't be published, after a line for each; with ``refusals`` they are noted there, and left out.
        """
        packages: dict[str, list[IncomingPackage]] = {}
        faults = refusals or Refusals(self._say)
        for place, origins in new.items():
            names = self._list_unread(origins, published.get(place, {}))
            packages[place], refused = pool.read_incoming_packages(names, self._top, self._settings.places[place])
            for fault in refused:
                faults.note(fault)
            for file in (package.incoming[0] for package in packages[place]):
                if not file.origin.startswith(self._top):
                    self._notes[file.origin] = format_note(file.origin, file.note)
        if refusals is None:
            faults.raise_any()
        return packages

    def _list_unread(self, origins: Sequence[str | Path], published: Mapping[str, str]) -> list[str]:
        """Return the absolute paths of those ``origins`` that are not known to be ``published``."""
        top = self._top
        digests = set(published.values())
        names = []
        for origin in origins:
            name = os.fspath(origin)
            if not name.startswith(top) or "/.." in name:
                name = os.path.abspath(name)  # noqa: PTH100 - for 10,000 files, making the Path takes longer than stat
            if name.startswith(top) and name[len(top) :] in published:
                continue  # PoolFiles.check() has checked it
            note = self._earlier.get(name, "")
            digest = note.rpartition("\t")[2]
            if not (digest in digests and _note_now(name, digest) == note):
                names.append(name)
            elif not name.startswith(top):
                self._notes[name] = note
        return names


def _note_now(name: str, digest: str) -> str:
    try:
        return format_note(name, note_file(os.stat(name), digest))  # noqa: PTH116 - making the Path takes longer than stat
    except FileNotFoundError:
        return ""
