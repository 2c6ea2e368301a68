"""Numbered snapshots: each publish is written as one, then linked into its public places.

A snapshot is the directory ``snapshots/<number>``: the indexes and Release files of both trees under their public names,
a link to the pool, ``snapshot.json``, and ``changes.json`` with the packages added and dropped. Release names the hash of
the first, and that the hash of the second. A snapshot is complete before the first public name changes, so the next writer can
finish an interrupted publish.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.repository import image_versions
from openssi_build.repository.formats.own_release import read_own_release
from openssi_build.repository.formats.release import format_date
from openssi_build.repository.snapshot_records import (
    CHANGES,
    DIRECTORY,
    NUMBER,
    RECORD,
    RESTORE,
    PublishChanges,
    Snapshot,
    describe_change,
    format_changes,
    format_snapshot,
    parse_changes,
    parse_snapshot,
)

SIGNED = ("Release.gpg", "Release", "InRelease")  # in the order they become public
KERNELS = "kernels"  # the directory with the records of held kernels
_STAGING = ".new"


def snapshot_numbers(repository: Path) -> list[int]:
    """Return the numbers of all snapshots, ascending."""
    try:
        return sorted(int(path.name) for path in (repository / DIRECTORY).iterdir() if NUMBER.fullmatch(path.name))
    except (FileNotFoundError, NotADirectoryError):
        return []


def read_snapshot(repository: Path, number: int) -> Snapshot:
    """Return snapshot ``number``; Error when it is missing or damaged."""
    path = repository / DIRECTORY / str(number) / RECORD
    try:
        return parse_snapshot(path.read_bytes(), number, str(path))
    except OSError as problem:
        choices = snapshot_numbers(repository)
        if number in choices:
            raise Error(f"{path}: damaged: {problem.strerror}", hint=RESTORE) from None
        numbers = ", ".join(map(str, choices)) or "none"
        raise Error(f"{path.parent}: no such snapshot", hint=f"there are: {numbers}") from None


def read_changes(repository: Path, number: int) -> PublishChanges:
    """Return the packages added and dropped by snapshot ``number``; Error when the record is missing or damaged."""
    path = repository / DIRECTORY / str(number) / CHANGES
    try:
        return parse_changes(path.read_bytes(), str(path))
    except OSError as problem:
        raise Error(f"{path}: damaged: {problem}") from None


def read_snapshots(repository: Path) -> list[Snapshot]:
    """Return all snapshots, oldest first."""
    return [read_snapshot(repository, number) for number in snapshot_numbers(repository)]


def read_kernel_records(repository: Path) -> dict[str, str]:
    """Return the content of the records of held kernels, by file name."""
    return {path.name: path.read_text() for path in sorted((repository / KERNELS).glob("[!.]*.toml"))}


def read_newest_snapshot(repository: Path) -> Snapshot | None:
    """Return the newest snapshot, or None when there is none."""
    numbers = snapshot_numbers(repository)
    return read_snapshot(repository, numbers[-1]) if numbers else None


def stage_snapshot(repository: Path) -> Path:
    """Return an empty directory for preparing a snapshot; removes the leftovers of an interrupted writer."""
    staging = repository / DIRECTORY / _STAGING
    if staging.exists():
        shutil.rmtree(staging)
    staging.mkdir(parents=True)
    return staging


def complete_snapshot(repository: Path, staging: Path, snapshot: Snapshot, changed: PublishChanges) -> None:
    """Write the records of ``snapshot`` into ``staging`` and rename that to the snapshot's directory, durably."""
    (staging / "pool").symlink_to("../../pool")
    files.write_file(staging / CHANGES, format_changes(changed))
    files.write_file(staging / RECORD, format_snapshot(snapshot))
    staging.rename(repository / snapshot.directory)
    files.sync_directory(repository / DIRECTORY)


def discard_snapshot(repository: Path, snapshot: Snapshot) -> None:
    """Remove a snapshot; it is renamed first, so that it is never seen incomplete."""
    trash = repository / DIRECTORY / f".old-{snapshot.number}"
    (repository / snapshot.directory).rename(trash)
    shutil.rmtree(trash)


def remove_leftovers(repository: Path) -> None:
    """Remove the leftovers of interrupted writers beside the snapshots."""
    top = repository / DIRECTORY
    for path in top.glob(".*"):
        shutil.rmtree(path)


def replace_link(source: Path, target: Path) -> None:
    """Make ``target`` a hard link to ``source``, atomically replacing an existing file."""
    temporary = target.with_name(f".{target.name}.new")
    temporary.unlink(missing_ok=True)
    os.link(source, temporary)
    temporary.replace(target)
    # If both names are links to one file, rename(2) succeeds without removing either.
    temporary.unlink(missing_ok=True)


def by_hash_path(path: str, digest: str) -> str:
    """Return the path under which clients request the index ``path`` by its SHA256."""
    directory, slash, _ = path.rpartition("/")
    return f"{directory}{slash}by-hash/SHA256/{digest}"


def _public_links(repository: Path, snapshot: Snapshot) -> Iterator[tuple[Path, Path]]:
    """Yield ``(source, target)`` of every link that makes ``snapshot`` public, in the order to make them."""
    top = repository / snapshot.directory
    for path, digest in snapshot.indexes.items():
        yield files.path_below(top, path), files.path_below(repository, by_hash_path(path, digest))
    for path in snapshot.indexes:
        yield files.path_below(top, path), files.path_below(repository, path)
    for prefix in snapshot.releases:
        for name in SIGNED:
            yield files.path_below(top, f"{prefix}{name}"), files.path_below(repository, f"{prefix}{name}")


def _same_content(source: Path, target: Path) -> bool:
    try:
        return source.samefile(target) or source.read_bytes() == target.read_bytes()
    except FileNotFoundError:
        return False


def is_public(repository: Path, snapshot: Snapshot) -> bool:
    """Return True if each public InRelease is that of ``snapshot``; InRelease is installed last."""
    top = repository / snapshot.directory
    return all(
        _same_content(top / f"{prefix}InRelease", repository / f"{prefix}InRelease") for prefix in snapshot.releases
    )


def install_snapshot(repository: Path, snapshot: Snapshot) -> None:
    """Make ``snapshot`` public: boot images, by-hash, the plain names of indexes, then Release files, InRelease last."""
    directories: set[Path] = set()
    boot = read_boot_images(repository, snapshot)
    image_versions.link_sums_by_hash(repository, boot)
    image_versions.switch_current(repository, boot)
    for source, target in _public_links(repository, snapshot):
        if _same_content(source, target):
            continue
        target.parent.mkdir(parents=True, exist_ok=True)
        if target.name == SIGNED[0]:
            _sync_directories(directories)
        files.date_file_after(source, files.modified_second(target))
        replace_link(source, target)
        directories.add(target.parent)
    _sync_directories(directories)


def link_by_hash(repository: Path, snapshot: Snapshot) -> None:
    """Link the index files of ``snapshot`` into by-hash where they are missing."""
    for path, digest in snapshot.indexes.items():
        target = files.path_below(repository, by_hash_path(path, digest))
        if not target.exists():
            target.parent.mkdir(parents=True, exist_ok=True)
            os.link(files.path_below(repository / snapshot.directory, path), target)


def _sync_directories(directories: set[Path]) -> None:
    for directory in sorted(directories):
        files.sync_directory(directory)
    directories.clear()


def read_boot_images(repository: Path, snapshot: Snapshot) -> image_versions.ListedImages:
    """Return the boot images that the Release of ``snapshot`` lists."""
    listed_images: image_versions.ListedImages = {}
    for prefix in snapshot.releases:
        release_text = read_own_release(repository / snapshot.directory, prefix)
        if release_text is None:
            raise Error(f"{repository / snapshot.directory / prefix}: no InRelease", hint=RESTORE)
        listed_images |= image_versions.parse_listed_images(release_text, prefix, snapshot.current)
    return listed_images


def remove_unused_images(repository: Path) -> None:
    """Remove the boot images that no snapshot has."""
    if image_versions.find_image_directories(repository):
        image_versions.remove_unlisted_images(
            repository, (read_boot_images(repository, snapshot) for snapshot in read_snapshots(repository))
        )


def remove_old_indexes(repository: Path, records: Sequence[Snapshot], kept_snapshots: Sequence[Snapshot]) -> None:
    """Remove the public index files of the snapshots ``records`` (the public one last) that it does not list.

    By their hashes those of the snapshots ``kept_snapshots`` stay.
    """
    current = records[-1]
    digests_by_directory: dict[Path, set[str]] = {}
    for snapshot in kept_snapshots:
        for path, digest in snapshot.indexes.items():
            digests_by_directory.setdefault(files.path_below(repository, by_hash_path(path, digest)).parent, set()).add(
                digest
            )
    # Also those of a suite, component or architecture that the repository no longer has; boot images lie deeper.
    for pattern in ("dists/*/*/by-hash/SHA256", "dists/*/*/*/by-hash/SHA256"):
        for directory in repository.glob(pattern):
            digests_by_directory.setdefault(directory, set())
    for directory, digests in digests_by_directory.items():
        for file in directory.glob("*"):
            if file.name not in digests:
                file.unlink()
        if not digests:
            _remove_empty_directories(directory, repository / "dists")
    earlier = {path for snapshot in records for path in snapshot.indexes}
    for name in sorted(earlier - set(current.indexes)):
        files.path_below(repository, name).unlink(missing_ok=True)


def _remove_empty_directories(directory: Path, top: Path) -> None:
    """Remove ``directory`` and those above it below ``top``, as far as they are empty."""
    with contextlib.suppress(OSError):  # not empty
        while directory != top:
            directory.rmdir()
            directory = directory.parent


def snapshot_rows(repository: Path) -> list[dict[str, str]]:
    """Return the rows of the table of all snapshots, oldest first: number, date, packages, changes."""
    rows = []
    for snapshot in read_snapshots(repository):
        changed = read_changes(repository, snapshot.number)
        words = [f"+{describe_change(change)}" for change in changed.added]
        words += [f"-{describe_change(change)}" for change in changed.dropped]
        summary = ", ".join(words[:4]) + (f" and {len(words) - 4} more" if len(words) > 4 else "")
        rows.append(
            {
                "snapshot": str(snapshot.number),
                "date": format_date(snapshot.date),
                "packages": _describe_counts(snapshot),
                "changes": "; ".join(filter(None, (snapshot.note, summary))),
            }
        )
    return rows


def _describe_counts(snapshot: Snapshot) -> str:
    counts = snapshot.suites or {"": (snapshot.packages, snapshot.sources)}
    return "\n".join(f"{suite} {packages} + {sources} sources".strip() for suite, (packages, sources) in counts.items())
