"""The newest snapshots with their changes: for the web page, and as a feed for feed readers (Atom, RFC 4287)."""

from __future__ import annotations

import time
import uuid
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from openssi.core.text.templates import open_templates
from openssi_build import client_files
from openssi_build.repository import snapshots
from openssi_build.repository.snapshot_records import PackageChange, describe_change
from openssi_build.settings import RepositorySettings

FEED = "snapshots.atom"
_ENTRIES = 10
_SHOWN = 30  # changes of each kind in an entry


class FeedEntry(NamedTuple):
    """A snapshot with the packages that it added and dropped, each with its version."""

    number: int
    date: str  # RFC 3339
    note: str
    added: Sequence[str]
    dropped: Sequence[str]


def select_entries(numbers: Sequence[int]) -> Sequence[int]:
    """Return those of the snapshots ``numbers``, ascending, that the feed has."""
    return numbers[-_ENTRIES:]


def read_entries(repo: Path) -> list[FeedEntry]:
    """Return the newest snapshots of ``repo``, newest first."""
    entries = []
    for number in reversed(select_entries(snapshots.snapshot_numbers(repo))):
        snapshot, changes = snapshots.read_snapshot(repo, number), snapshots.read_changes(repo, number)
        date = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(snapshot.date))
        entries.append(FeedEntry(number, date, snapshot.note, *map(_describe_changes, changes)))
    return entries


def _describe_changes(changes: Iterable[PackageChange]) -> list[str]:
    names = list(dict.fromkeys(map(describe_change, changes)))  # once for all architectures and the source
    return names[:_SHOWN] + ([f"{len(names) - _SHOWN} more"] if len(names) > _SHOWN else [])


def render_feed(entries: Sequence[FeedEntry], page: str, settings: RepositorySettings) -> str:
    """Return the feed of ``entries``; ``page`` is the name of the web page beside it."""

    def identify(*words: object) -> str:
        return uuid.uuid5(uuid.NAMESPACE_URL, "/".join(map(str, (settings.origin, settings.suite, *words)))).urn

    return (
        open_templates(client_files.TEMPLATES, html=True)
        .get_template("snapshots.atom.j2")
        .render(
            label=settings.label,
            origin=settings.origin,
            description=settings.description,
            top=f"{settings.uri.rstrip('/')}/" if settings.uri else "",
            feed=FEED,
            page=page,
            identity=identify(),
            entries=[(identify(entry.number, entry.date), entry) for entry in entries],
        )
    )
