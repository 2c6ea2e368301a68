"""Checking the files that clients with an older Release still request: those of earlier snapshots, while it is valid."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from pathlib import Path

from openssi.core.errors import Error
from openssi_build.publish.signed_snapshots import begins_history, parse_signed_record
from openssi_build.repository import image_versions, snapshot_records, snapshots
from openssi_build.repository.formats import own_stanzas
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.signing.signed_text import RevokedKeyError, SignedText, open_signed_text
from openssi_build.stored_format import NewerFormatError, refuse_newer_json
from openssi_build.verify import published_images, published_tree
from openssi_build.verify.index_files import Digests, find_file_fault, unpack_index
from openssi_build.verify.published_tree import PublishedTree

# Sets of indexes that clients may request which read InRelease before a publish.
_GENERATIONS = 3


def list_published_snapshots(tree: PublishedTree) -> list[int] | None:
    """Return the snapshot numbers of ``tree``, ascending; None if it is read over http and has no list."""
    if isinstance(tree, published_tree.DirectoryTree):
        numbers = snapshots.snapshot_numbers(tree.top)
        # Publishers of format 1 left the empty directories of snapshots that they deleted.
        return [number for number in numbers if _has_files(tree.top / snapshot_records.DIRECTORY / str(number))]
    snapshot_list = published_tree.read_tree_file(tree, snapshot_records.LIST)
    if snapshot_list is None:
        return None
    return sorted(snapshot_records.parse_snapshot_list(snapshot_list, f"{tree.name}/{snapshot_records.LIST}"))


def _has_files(directory: Path) -> bool:
    return not directory.is_dir() or any(not path.is_dir() for path in directory.rglob("*"))


def find_snapshot_faults(
    tree: PublishedTree,
    known_numbers: list[int],
    keyring: bytes,
    digests: Digests | None = None,
    now: float | None = None,
    opened: Callable[[int], None] = lambda _: None,
) -> list[str]:
    """Return the missing or changed files of the snapshots ``known_numbers`` that clients may still use.

    Their Releases must be signed by keys of the binary ``keyring``, which may have expired since. ``digests`` holds the
    hashes of files read before. ``opened`` is called with the number of each snapshot that is trusted.
    """
    digests = {} if digests is None else digests
    now = time.time() if now is None else now
    faults: list[str] = []
    withdrawn: set[str] = set()
    checked_files: set[tuple[str, str]] = set()  # a file that a newer snapshot names too is reported once
    snapshot = None
    for age, number in enumerate(reversed(known_numbers)):
        try:
            snapshot = read_published_snapshot(tree, number, keyring)
            opened(number)
            if snapshot.valid_until and snapshot.valid_until < now:
                continue
            faults += _public_faults(tree, snapshot) if age == 0 else ()
            withdrawn = snapshot.withdrawn_paths if age == 0 else withdrawn
            pool_digests = {
                path: digest for path, digest in _pool_files(tree, snapshot) if age == 0 or path not in withdrawn
            }
            requested = pool_digests | dict(_image_files(tree, snapshot, keyring))
        except Error as problem:
            if begins_history(snapshot, problem) if snapshot else isinstance(problem, RevokedKeyError):
                break  # clients refuse it, and inv pull leaves out the earlier ones, too
            faults.append(str(problem))
            continue
        if age < _GENERATIONS:
            requested |= {snapshots.by_hash_path(path, digest): digest for path, digest in snapshot.indexes.items()}
        for path, digest in sorted(requested.items() - checked_files):
            if wrong := find_file_fault(tree, path, digest, digests):
                faults.append(f"{path}: {wrong}, but the Release of snapshot {number} names it")
        checked_files |= requested.items()
    return faults


def _public_faults(tree: PublishedTree, newest: Snapshot) -> Iterator[str]:
    """Yield the InRelease files that are not those of the newest snapshot."""
    for prefix in newest.releases:
        name = f"{prefix}InRelease"
        if published_tree.read_tree_file(tree, name) != published_tree.read_tree_file(
            tree, f"{newest.directory}/{name}"
        ):
            yield f"{name}: not that of snapshot {newest.number}, the newest"


def read_published_snapshot(tree: PublishedTree, number: int, keyring: bytes) -> Snapshot:
    """Return snapshot ``number`` of ``tree``; Error unless its Release, signed by a key of ``keyring``, names its record."""
    directory = f"{snapshot_records.DIRECTORY}/{number}"
    path = f"{directory}/{snapshot_records.RECORD}"
    record = _read_required(tree, path)
    snapshot = parse_signed_record(record, number, {"": _open_release(tree, directory, "", keyring)}, path)
    if snapshot.format == 1:  # each Release vouches for a part of it
        suite = snapshot.releases[0]
        parse_signed_record(record, number, {suite: _open_release(tree, directory, suite, keyring)}, path)
    return snapshot


def _open_release(tree: PublishedTree, directory: str, prefix: str, keyring: bytes) -> SignedText:
    path = f"{directory}/{prefix}InRelease"
    return open_signed_text(_read_required(tree, path), keyring, path, expired=True)


def refuse_newer_tree(tree: PublishedTree) -> None:
    """Raise NewerFormatError if a later release has written ``tree``: by our rules it would seem to be full of faults."""
    try:
        numbers = list_published_snapshots(tree) or []
        records = (f"{snapshot_records.DIRECTORY}/{number}/{snapshot_records.RECORD}" for number in numbers[-1:])
        for path in (snapshot_records.LIST, *records):
            refuse_newer_json(published_tree.read_tree_file(tree, path), f"{tree.name}/{path}")
    except NewerFormatError:
        raise
    except Error:
        return  # the checks name it


def read_inrelease(tree: PublishedTree, number: int) -> bytes | None:
    """Return the InRelease of snapshot ``number`` of ``tree``, or None if it is missing."""
    return published_tree.read_tree_file(tree, f"{snapshot_records.DIRECTORY}/{number}/InRelease")


def _read_required(tree: PublishedTree, path: str) -> bytes:
    content = published_tree.read_tree_file(tree, path)
    if content is None:
        raise Error(f"{path}: gone")
    return content


def _image_files(tree: PublishedTree, snapshot: Snapshot, keyring: bytes) -> Iterator[tuple[str, str]]:
    for prefix in snapshot.releases:
        signed_release = _open_release(tree, snapshot.directory, prefix, keyring)
        yield from published_images.list_requested_images(
            tree, image_versions.parse_listed_images(signed_release, prefix, snapshot.current)
        )


def _pool_files(tree: PublishedTree, snapshot: Snapshot) -> Iterator[tuple[str, str]]:
    """Yield path and SHA256 of each pool file that the indexes of ``snapshot`` name; Error when an index is damaged."""
    for path in snapshot.indexes:
        name, _, form = path.rpartition(".")
        if Path(name).name not in ("Packages", "Sources") or name.startswith(snapshot.releases[0]):
            continue  # the indexes at the top list all packages and sources of the first suite
        place = f"{snapshot.directory}/{path}"
        packed = _read_required(tree, place)
        try:
            text = unpack_index(packed, form)
        except Error as problem:
            raise Error(f"{place}: {problem}") from None
        for stanza in filter(None, text.strip(b"\n").split(b"\n\n")):
            yield from ((file, digest) for file, _, digest in own_stanzas.stanza_files(stanza))
