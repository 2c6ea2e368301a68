"""The content of a snapshot's signed Releases: its record, and which files it has."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from hashlib import sha256
from pathlib import Path

from openssi.core.compression import decompress_file
from openssi.core.errors import Error
from openssi_build.publish import first_format
from openssi_build.repository import image_versions, snapshot_records
from openssi_build.repository.formats import own_stanzas, release
from openssi_build.repository.formats.release import ListedFile
from openssi_build.repository.image_versions import ListedImages
from openssi_build.repository.index.tables import STANZAS
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.signing.signed_text import RevokedKeyError, SignedText, UnknownKeyError
from openssi_build.stored_format import refuse_newer_json

_INDEXES = re.compile(r"(?:.*/)?(?:Packages|Sources)\.[a-z0-9]+")


@dataclass(frozen=True, eq=False)
class SignedSnapshot:
    """A snapshot whose ``record`` its signed ``releases`` name; ``top`` is the repository in which its files lie."""

    top: Path
    releases: Mapping[str, SignedText]  # by prefix of the tree
    record: Snapshot

    @property
    def directory(self) -> str:
        """The snapshot's directory below the repository."""
        return self.record.directory

    @cached_property
    def images(self) -> ListedImages:
        """The boot images that its Releases list."""
        listed_images: ListedImages = {}
        for prefix, signed_release in self.releases.items():
            listed_images |= image_versions.parse_listed_images(signed_release, prefix, self.record.current)
        return listed_images

    @property
    def digest(self) -> str:
        """The digest by which the next snapshot names this one."""
        return snapshot_records.hash_releases(signed_release.text + b"\n" for signed_release in self.releases.values())

    def signed_files(self) -> dict[str, str]:
        """Return the SHA256 of Release, every index file and, from format 2 on, changes.json, by path below the repository."""
        digests = {f"{self.directory}/{path}": digest for path, digest in self.record.indexes.items()}
        if self.record.changes:
            digests[f"{self.directory}/{snapshot_records.CHANGES}"] = self.record.changes
        for prefix, signed_release in self.releases.items():
            digests[f"{self.directory}/{prefix}Release"] = sha256(signed_release.text + b"\n").hexdigest()
        return digests

    @cached_property
    def stanzas(self) -> frozenset[bytes]:
        """The stanzas of all packages and sources, each with its files; the index files must be there and checked."""
        # Of all indexes, in all forms: which of them a client reads is its own choice.
        top = self.top / self.directory
        paths = filter(_INDEXES.fullmatch, self.record.indexes)
        stanzas = frozenset(stanza for path in paths for stanza in STANZAS.split(decompress_file(top / path)))
        for stanza in stanzas:
            _check_stanza(stanza)
        return stanzas

    def pool_files(self) -> dict[str, ListedFile]:
        """Return size and SHA256 of every package and source file that the indexes name, by path below the repository."""
        return {
            path: ListedFile(size, digest)
            for stanza in self.stanzas
            for path, size, digest in own_stanzas.stanza_files(stanza)
        }


def open_snapshot(top: Path, number: int, releases: Mapping[str, SignedText], where: str) -> SignedSnapshot:
    """Return snapshot ``number`` of the repository ``top``; raises Error if its ``releases`` do not name its snapshot.json."""
    path = f"{snapshot_records.DIRECTORY}/{number}/{snapshot_records.RECORD}"
    record = parse_signed_record((top / path).read_bytes(), number, releases, f"{where}: {path}")
    return SignedSnapshot(top, releases, record)


def parse_signed_record(content: bytes, number: int, releases: Mapping[str, SignedText], where: str) -> Snapshot:
    """Parse the snapshot.json of snapshot ``number``; raises Error unless its ``releases``, by prefix, vouch for it."""
    refuse_newer_json(content, where)  # its Releases may name it in another way
    digests = {release.parse_release_fields(text).get(release.RECORD_FIELD) for text in releases.values()}
    if digests not in ({None}, {sha256(content).hexdigest()}):
        raise Error(f"{where}: its hash is not the one that its Release names")
    record = snapshot_records.parse_snapshot(content, number, where)
    if digests == {None} and (key := first_format.find_unsigned_key(record, releases)):
        raise Error(f"{where}: {key}: does not follow from its Release")
    return record


def begins_history(snapshot: Snapshot, problem: Error) -> bool:
    """Return True if ``problem``, with the snapshot before ``snapshot``, is no fault: that one is left out, with all before it.

    One that only revoked keys have signed may be a thief's, whatever its date; and it alone names its predecessor and the files that
    it dropped. Writers of format 1 kept no record of the development key that had signed before the site's first key.
    """
    return isinstance(problem, RevokedKeyError) or (snapshot.format == 1 and isinstance(problem, UnknownKeyError))


def open_trees(top: Path, number: int, open_release: Callable[[str], SignedText], where: str) -> dict[str, SignedText]:
    """Return the Release of each tree of snapshot ``number`` by its prefix; ``open_release`` verifies that of a prefix.

    Which trees there are is known from the record that the flat one names. Raises Error for a Release of another tree.
    """
    releases = {"": open_release("")}
    prefixes = open_snapshot(top, number, releases, where).record.releases
    suite = release.parse_release_fields(releases[""]).get("Codename")
    for prefix in prefixes:
        signed_release = releases[prefix] = releases.get(prefix) or open_release(prefix)
        fields = release.parse_release_fields(signed_release)
        # The flat one has no Components.
        if prefix != (f"dists/{fields.get('Codename')}/" if fields.get("Components") else ""):
            raise Error(
                f"{where}: {snapshot_records.DIRECTORY}/{number}/{prefix}InRelease: the Release of another directory"
            )
    if prefixes[:2] != (f"dists/{suite}/", ""):
        raise Error(f"{where}: {snapshot_records.DIRECTORY}/{number}: not a snapshot of suite {suite}")
    return {prefix: releases[prefix] for prefix in prefixes}


def _check_stanza(stanza: bytes) -> None:
    try:
        stanza.decode()
        own_stanzas.stanza_files(stanza)
    except ValueError:
        raise Error(f"a stanza without files: {stanza[:60].decode('utf-8', 'replace')!r}") from None
