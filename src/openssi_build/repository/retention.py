"""Removing old files after a publish, never a file referenced by a Release that a client may still use."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Sequence
from itertools import pairwise
from pathlib import Path

from openssi_build.repository import pool, snapshots
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.settings import DAY_S, RepositorySettings

GRACE_DAYS = 30  # how long a client may use a replaced Release that has no Valid-Until


def expire_snapshots(
    repository: Path, current: Snapshot, settings: RepositorySettings, list_named: Callable[[], Collection[str]]
) -> None:
    """Remove old index files, old snapshots, and the pool files and boot images that no kept snapshot needs.

    ``list_named`` returns the pool paths that ``current``, the public snapshot, references.
    """
    records = snapshots.read_snapshots(repository)
    expired = count_outdated(records, settings, current.date)
    snapshots.remove_old_indexes(repository, records, recent_snapshots(records[expired:], settings, current.date))
    _remove_expired(repository, records[:expired], records[expired:], list_named)
    snapshots.remove_unused_images(repository)


def find_oldest_kept(records: Sequence[Snapshot], settings: RepositorySettings) -> int:
    """Return the number of the oldest snapshot that expire_snapshots() keeps; the last of ``records`` is the current one."""
    return records[count_outdated(records, settings, records[-1].date)].number


def recent_snapshots(records: Sequence[Snapshot], settings: RepositorySettings, date: int) -> list[Snapshot]:
    """Return the snapshots (oldest first) whose by-hash files are kept.

    They are the newest ``by-hash-generations``, and all that were superseded less than a day before ``date``.
    """
    replaced = {snapshot.number: after.date for snapshot, after in pairwise(records)}
    least = {snapshot.number for snapshot in records[-settings.by_hash_generations :]}
    return [snapshot for snapshot in records if snapshot.number in least or replaced[snapshot.number] + DAY_S > date]


def count_outdated(records: Sequence[Snapshot], settings: RepositorySettings, date: int) -> int:
    """Return how many of the oldest snapshots can be removed: those beyond ``snapshots`` whose Release no client trusts."""
    count = 0
    for snapshot, after in list(pairwise(records))[: max(0, len(records) - settings.snapshots)]:
        trusted_until = snapshot.valid_until or after.date + GRACE_DAYS * DAY_S
        if trusted_until >= date:
            break  # nor can newer ones: the files of a snapshot are known from the records of those after it
        count += 1
    return count


def _remove_expired(
    repository: Path,
    expired: Sequence[Snapshot],
    kept_snapshots: Sequence[Snapshot],
    list_named: Callable[[], Collection[str]],
) -> None:
    """Remove ``expired`` and the pool files that only they reference.

    A file is still needed if the newest snapshot references it, or if any kept snapshot but the oldest records dropping
    it.
    """
    if not expired:
        return
    candidates = {
        path for snapshot in (*expired[1:], kept_snapshots[0]) for path in _dropped_paths(repository, snapshot)
    }
    needed = {path for snapshot in kept_snapshots[1:] for path in _dropped_paths(repository, snapshot)}
    unneeded = candidates - needed
    if unneeded:  # list_named() parses every stanza
        unneeded -= set(list_named())
    unneeded_files = [pool.find_pool_file(repository, path) for path in sorted(unneeded)]
    for target in unneeded_files:
        target.unlink(missing_ok=True)
        with contextlib.suppress(OSError):  # not empty
            target.parent.rmdir()
    for snapshot in expired:
        snapshots.discard_snapshot(repository, snapshot)


def _dropped_paths(repository: Path, snapshot: Snapshot) -> list[str]:
    return [path for change in snapshots.read_changes(repository, snapshot.number).dropped for path in change.paths]
