"""Published snapshots of format 1, whose Releases name neither snapshot.json, changes.json nor the records of held kernels.

They are never rewritten, for a published file does not change. Their records are believed as far as the signed Releases and
indexes say the same; the numbers of packages are only shown.
"""

from __future__ import annotations

import contextlib
import re
import tomllib
from collections.abc import Collection, Iterable, Mapping, Set

from openssi.core.errors import Error
from openssi_build.publish.targets.base import Target
from openssi_build.repository import image_versions, snapshot_records, snapshots
from openssi_build.repository.formats import own_stanzas, release
from openssi_build.repository.image_versions import CURRENT, ListedImages
from openssi_build.repository.index.store import COMPRESSIONS
from openssi_build.repository.snapshot_records import CHANGES, RECORD, PackageChange, PublishChanges, Snapshot
from openssi_build.signing.signed_text import SignedText

SignedPackages = Mapping[tuple[str, ...], Set[str]]  # the files of each package, by name, version and architecture
_RECORD_PATH = re.compile(rf"{snapshot_records.DIRECTORY}/({snapshot_records.NUMBER.pattern})/{re.escape(RECORD)}")
KERNEL_PATH = re.compile(rf"{snapshots.KERNELS}/[a-z0-9][a-z0-9.+-]*\.toml")
_WORD = re.compile(r"[A-Za-z0-9.+~:_-]+")


def find_unsigned_key(record: Snapshot, releases: Mapping[str, SignedText]) -> str:
    """Return a key of ``record`` whose value does not follow from its ``releases``, by prefix; empty if there is none."""
    for prefix, text in releases.items():
        fields = release.parse_release_fields(text)
        listed = {prefix + name: file.sha256 for name, file in release.parse_listed_files(text).items()}
        indexes = {path: digest for path, digest in record.indexes.items() if ("/" in path) == bool(prefix)}
        images = image_versions.parse_listed_images(text, prefix, record.current)
        agrees = {
            "format": record.format == 1,
            "date": record.date == release.parse_date_field(fields, "Date"),
            "valid_until": record.valid_until == (release.parse_date_field(fields, "Valid-Until") or 0),
            "releases": record.releases == (f"dists/{fields.get('Codename')}/", ""),
            "indexes": indexes == {path: listed[path] for path in listed if path.rpartition(".")[2] in COMPRESSIONS},
            "current": not prefix or record.current == {place: images[place][CURRENT] for place in images},
            "note": _has_known_note(record),
        }
        if key := next((key for key, same in agrees.items() if not same), ""):
            return key
    return ""


def _has_known_note(record: Snapshot) -> bool:
    """Return True if the note of ``record`` is one that a writer of format 1 made: the next web page shows it."""
    again = {f"{place.rpartition('/')[2]} {version} again" for place, version in record.current.items()}
    return all(part in again or re.fullmatch("|first publish|back to [0-9]+", part) for part in record.note.split(", "))


def list_signed_packages(stanzas: Iterable[bytes], images: ListedImages) -> SignedPackages:
    """Return the packages of ``stanzas`` and the boot ``images`` as changes.json names them."""
    packages: dict[tuple[str, ...], set[str]] = {
        (place.rpartition("/")[2], version, image_versions.ARCHITECTURE): set()
        for place, versions in images.items()
        for version in versions
    }
    for stanza in stanzas:
        paths = packages.setdefault(tuple(part.decode() for part in own_stanzas.stanza_identity(stanza)), set())
        paths.update(path for path, _, _ in own_stanzas.stanza_files(stanza))
    return packages


def are_changes_signed(changes: PublishChanges, packages: SignedPackages, before: SignedPackages | None) -> bool:
    """Return True if ``changes`` add only ``packages``, and drop only those of the snapshot ``before``, if that is still there."""

    def is_among(change: PackageChange, signed: SignedPackages | None) -> bool:
        if signed is None:
            return all(map(_WORD.fullmatch, change[:3])) and all(map(own_stanzas.is_pool_path, change.paths))
        return change[:3] in signed and set(change.paths) <= signed[change[:3]]

    sides = zip(changes, (packages, before), strict=True)
    return all(not change.place and is_among(change, signed) for side, signed in sides for change in side)


def is_kernel_signed(record: bytes, stanzas: Iterable[bytes]) -> bool:
    """Return True if the ``record`` of a held kernel has exactly the files that ``stanzas`` have for its two packages."""
    try:
        held = tomllib.loads(record.decode())
        names = ((held["package"], held["version"]), (held["image"], held["image-version"]))
        identities = {tuple(word.encode() for word in (*name, held["architecture"])) for name in names}
        digests = sorted(held["files"].values())
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return False
    packages = (stanza for stanza in stanzas if own_stanzas.stanza_identity(stanza) in identities)
    signed = {digest for stanza in packages for _, _, digest in own_stanzas.stanza_files(stanza)}
    return len(signed) == len(identities) and digests == sorted(signed)


def find_unrecorded_files(target: Target, listing: Collection[str]) -> set[str]:
    """Return the files of ``listing`` that the snapshots of format 1 on ``target`` have brought or dropped.

    Their publisher has recorded none, and the tree may have lost these snapshots since: what they leave behind would stay forever.
    """
    paths: set[str] = set()
    for match in filter(None, map(_RECORD_PATH.fullmatch, listing)):
        with contextlib.suppress(Error):  # a file of somebody else
            record = snapshot_records.parse_snapshot(target.read(match[0]) or b"", int(match[1]), match[0])
            if record.format != 1:
                continue
            signed = (f"{prefix}{name}" for prefix in record.releases for name in snapshots.SIGNED)
            paths |= {f"{record.directory}/{name}" for name in (RECORD, CHANGES, "pool", *signed, *record.indexes)}
            paths |= {snapshots.by_hash_path(path, digest) for path, digest in record.indexes.items()}
            images = tuple(f"{place}/" for place in record.current if "/netboot-" in place)
            paths |= {path for path in listing if path.startswith(images)}
            changes = snapshot_records.parse_changes(target.read(f"{record.directory}/{CHANGES}") or b"", CHANGES)
            paths |= {path for change in changes.dropped for path in change.paths if own_stanzas.is_pool_path(path)}
    return paths.intersection(listing)
