"""Checking that a directory holds the files of its repository and no others, by the definition of `inv pull`."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from openssi.core.errors import Error
from openssi_build.publish.contents import PublishedContents
from openssi_build.publish.publisher import STATE, PublishProgress
from openssi_build.publish.targets.base import Advance
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.repository import retention, snapshot_records, snapshots
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.settings import RepositorySettings
from openssi_build.stored_format import NewerFormatError
from openssi_build.verify.index_files import Digests


class _ReadTarget(DirectoryTarget):
    """A directory that is read where it is."""

    def fetch(self, sizes: Mapping[str, int], destination: Path, advance: Advance) -> None:
        """Do nothing: the files are there."""


def find_content_faults(
    top: Path,
    settings: RepositorySettings,
    keyring: bytes,
    old_keyring: bytes,
    *,
    digests: Digests | None = None,
    signatures: Mapping[str, bytes] | None = None,
) -> tuple[list[str], list[str], list[str]]:
    """Return the faults of the repository in the directory ``top``, and the files that are no faults though no trusted Release names them.

    These are first those that snapshots of revoked keys may have, then those of others beside the repository. Every other file and
    link must follow from its Releases, which are signed by keys of ``keyring``, older ones also by those of ``old_keyring``. Of files
    that are missing or changed, the first is named. ``digests`` has the hashes of those that were read before, ``signatures`` the
    content of signatures that are to be written, by path. Raises NewerFormatError for a repository of a later release.
    """
    known_digests = (digests or {}).items()
    own_paths = {
        path: size_and_hash[1]
        for (path, algorithm), size_and_hash in known_digests
        if size_and_hash and algorithm == "sha256"
    }
    faults: list[str] = []
    untrusted: list[str] = []
    others: list[str] = []
    try:
        target = _ReadTarget(str(top), top, wait=0)
        contents = PublishedContents(target, top, keyring, old_keyring, PublishProgress(), own_paths, signatures)
        contents.open_snapshots(dropped=True)
        contents.derive_files()
        foreign, dropped, others = contents.find_foreign()
        untrusted = [path for path in dropped if path in contents.untrusted and not _leads_elsewhere(top / path)]
        faults += [
            f"{path}: no signed Release names it"
            + (f", only {STATE} does: publish again, or remove it there" if path in contents.recorded else "")
            for path in (*foreign, *(path for path in dropped if path not in untrusted))
        ]
        faults += _find_link_faults(top, contents.links)
        faults += [
            f"{path}: a symbolic link: expected a file" for path in sorted(contents.extras) if (top / path).is_symlink()
        ]
        faults += _find_missing_by_hash(contents, settings)
        faults += _find_kernel_faults(target, contents.signed[-1].record)
        if target.read(snapshot_records.LIST) not in (None, *_format_lists(contents)):
            faults.append(f"{snapshot_records.LIST}: not the list of the snapshots here: inv build-repo writes it")
        contents.check_files()
    except NewerFormatError:
        raise
    except Error as problem:
        faults.append(problem.message.removeprefix(f"{top}: "))
    return faults, untrusted, others


def _format_lists(contents: PublishedContents) -> list[bytes]:
    """Return the contents that the list of snapshots may have: as it is written now, and by the writer of the newest one."""
    forms = {True, bool(contents.signed[-1].record.toolchain)}
    return [snapshot_records.format_snapshot_list(contents.numbers, numbered=form).encode() for form in forms]


def _find_kernel_faults(target: DirectoryTarget, newest: Snapshot) -> list[str]:
    """Return the records of held kernels that are not those of the newest snapshot."""
    paths = {f"{snapshots.KERNELS}/{name}": text.encode() for name, text in newest.kernels.items()}
    return [
        f"{path}: not that of snapshot {newest.number}: inv build-repo publishes it"
        for path, text in paths.items()
        if target.read(path) != text
    ]


def _find_missing_by_hash(contents: PublishedContents, settings: RepositorySettings) -> list[str]:
    """Return the index files that clients with an older Release request and that are missing; `inv pull` makes them again."""
    records = [signed_snapshot.record for signed_snapshot in contents.signed]
    return [
        f"{path}: gone, but the Release of snapshot {record.number} names it"
        for record in retention.recent_snapshots(records, settings, records[-1].date)
        for path in (snapshots.by_hash_path(index, digest) for index, digest in record.indexes.items())
        if path not in contents.listing
    ]


def _leads_elsewhere(path: Path) -> bool:
    """Return True for a link that is not the one to the pool, which every snapshot has."""
    return path.is_symlink() and str(path.readlink()) != "../../pool"


def _find_link_faults(top: Path, links: dict[str, str]) -> list[str]:
    texts = {path: str((top / path).readlink()) if (top / path).is_symlink() else None for path in links}
    return [
        f"{path}: {'not a symbolic link' if texts[path] is None else f'leads to {texts[path]!r}'}, expected one to {text}"
        for path, text in links.items()
        if texts[path] != text
    ]
