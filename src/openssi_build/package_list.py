"""`inv list`: the packages of the repository, by suite, and a search in their names and descriptions."""

from __future__ import annotations

import fnmatch
import json
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from openssi.core.errors import Error
from openssi_build.next_snapshot import unpublished_error
from openssi_build.project import Project
from openssi_build.repository import snapshots
from openssi_build.repository.formats import own_stanzas
from openssi_build.repository.index import tables
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.settings import SuiteSettings


class _Row(NamedTuple):
    package: str
    version: str
    architecture: str  # or ``source``, or ``images``
    suite: str
    component: str
    description: str


def print_packages(project: Project, words: Sequence[str] = (), *, suite: str = "", as_json: bool = False) -> None:
    """Print the packages, sources and boot images of ``suite``, by default of all, that match each of ``words``.

    A word matches a part of the name or of the short description, in any case; one with ``*`` or ``?`` the whole name.
    Raises Error if there is no repository and, unless ``as_json``, if nothing matches.
    """
    repository = project.settings.repository
    suites = [repository.find_suite(suite)] if suite else repository.suites
    newest = snapshots.read_newest_snapshot(project.repo)
    if newest is None:
        raise unpublished_error(project.repo)
    rows = [row for one in suites for row in _list_rows(project, newest, one) if _matches(row, words)]
    rows.sort(key=lambda row: row.package)
    if as_json:
        project.say(json.dumps([row._asdict() for row in rows], indent=2))
        return
    if not rows:
        where = ", ".join(one.codename for one in suites)
        raise Error(f"{where}: no package" + (f" matches {' '.join(map(repr, words))}" if words else "s"))
    # Not by rich, which takes seconds for thousands of rows, and breaks them.
    lines = [_Row._fields, *rows]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    project.say("\n".join("  ".join(map(str.ljust, line, widths)).rstrip() for line in lines))


def _list_rows(project: Project, snapshot: Snapshot, suite: SuiteSettings) -> Iterator[_Row]:
    for table, stanzas in tables.read_suite_items(project.repo / snapshot.directory, suite, tables.has_stanzas).items():
        for stanza in stanzas:  # by name, then by version
            name, version, architecture = (part.decode() for part in own_stanzas.stanza_identity(stanza))
            text = "" if architecture == "source" else own_stanzas.stanza_value(stanza, b"Description").decode()
            printable = "".join(letter if letter.isprintable() else "?" for letter in text)
            yield _Row(name, version, architecture, suite.codename, table.split("/")[1], printable)
    for place, version in snapshot.current.items():
        _, codename, component, name = place.split("/")
        if codename == suite.codename:
            yield _Row(name, version, "images", codename, component, "boot images")


def _matches(row: _Row, words: Sequence[str]) -> bool:
    text = f"{row.package}\n{row.description}".lower()
    return all(
        fnmatch.fnmatchcase(row.package.lower(), word) if "*" in word or "?" in word else word in text
        for word in map(str.lower, words)
    )
