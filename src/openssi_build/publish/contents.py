"""The files that a published repository may have: they follow from its signed Releases, and from nothing else.

The place is not trusted. Anything that is missing, different, foreign or a link is a fault that is named, before any of it
is used: `inv pull` downloads by this, `inv verify-repo` looks at a directory by it.
"""

from __future__ import annotations

import os
import re
import stat
import time
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property, partial
from itertools import pairwise
from pathlib import Path

from openssi.core import files
from openssi.core.compression import LIMIT
from openssi.core.digests import hash_file
from openssi.core.errors import Error
from openssi_build.publish import first_format
from openssi_build.publish.places import is_repository_path
from openssi_build.publish.publisher import PublishProgress, name_some, read_dropped_files
from openssi_build.publish.signed_snapshots import (
    SignedSnapshot,
    begins_history,
    open_snapshot,
    open_trees,
)
from openssi_build.publish.targets.base import LARGEST_RECORD, Target
from openssi_build.repository import image_versions, package_texts, snapshot_records, snapshots, web_page
from openssi_build.repository.formats import own_stanzas, release
from openssi_build.repository.image_versions import CURRENT, SUMS
from openssi_build.repository.index.store import COMPRESSIONS
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.settings import DAY_S
from openssi_build.signing.signed_text import RevokedKeyError, SignedText, UnknownKeyError, open_signed_text

# The Release of a tree in a snapshot, with the snapshot's number and the tree's prefix.
_TREE = re.compile(rf"{snapshot_records.DIRECTORY}/({snapshot_records.NUMBER.pattern})/(dists/[^/]+/|)InRelease")
# Files that stay when the snapshots that name them are gone. All others are those of the newest snapshot, or in one's own directory.
_KEPT = re.compile(
    r"pool/.+|(?:dists/.+/)?by-hash/SHA256/[0-9a-f]{64}|dists/[^/]+/[^/]+/netboot-[^/]+/(?!current/)[^/]+/.+", re.DOTALL
)


class PublishedContents:
    """The files that ``target`` lists, compared with those that follow from what is signed.

    They are read below ``top``: a new directory into which they are downloaded, or the directory of ``target`` itself.
    ``digests`` are the SHA256 of files there that were read before, ``signatures`` the content of signatures that are to be
    written there.
    """

    def __init__(
        self,
        target: Target,
        top: Path,
        keyring: bytes,
        old_keyring: bytes,
        progress: PublishProgress,
        digests: Mapping[str, str] | None = None,
        signatures: Mapping[str, bytes] | None = None,
    ) -> None:
        self.target = target
        self.top = top
        self.keyring = keyring
        self.old_keyring = old_keyring
        self.progress = progress
        self.digests = digests or {}
        self.signatures = signatures or {}
        self.listing = target.listing()
        for path in filter(is_repository_path, self.listing):
            self._check_path(path)
        # Files that a publisher has dropped or was uploading: they may be there, but nothing uses them. Nobody has signed that
        # record, so it is believed no further than needed. Nothing bounds the age: only the next publish deletes them.
        latest = time.time() + DAY_S  # clocks differ
        recorded = {path for path, date in read_dropped_files(target).items() if date < latest}
        self.recorded = {
            path for path in self.listing.keys() & recorded if not path.startswith(f"{snapshots.KERNELS}/")
        }
        self.untrusted: set[str] = set()  # files that snapshots which are left out may have
        self.read: set[str] = set()  # files that were downloaded
        self.numbers: list[int] = []  # of the snapshots that the publisher keeps
        self.signed: list[SignedSnapshot] = []  # oldest first
        self.revoked: list[int] = []  # snapshots that are left out: see begins_history()
        self.files: dict[str, str] = {}  # SHA256 of packages and boot images
        self.sizes: dict[str, int] = {}  # of the files whose size is signed

    def open_snapshots(self, *, dropped: bool = False) -> None:
        """Download and verify the Releases and records of all snapshots; raises Error naming the first file at fault.

        With ``dropped`` also those that the publisher no longer keeps, but has not deleted: clients may still request their files.
        """
        numbers = self._kept_numbers()
        self._fetch_unchecked(self._signature_names(numbers[-1]), limit=LARGEST_RECORD)
        # A publisher records what it will drop before its own snapshot is public: until then the newest one names it.
        oldest = self._read_record(numbers[-1], self.keyring).oldest or numbers[0]
        earlier = sorted(number for number in self._trees if number < numbers[0])
        self.numbers = [*(number for number in earlier if number >= oldest), *numbers]
        numbers = [*earlier, *numbers] if dropped else self.numbers.copy()
        self._fetch_unchecked(
            (path for number in numbers for path in self._signature_names(number)), limit=LARGEST_RECORD
        )
        self.signed = self._open_trusted(numbers)
        self.revoked = numbers[: -len(self.signed)]
        if directories := tuple(f"{snapshot_records.DIRECTORY}/{number}/" for number in self.revoked):
            # Clients may still request their files, but no trusted record has the names: they may be there, and nothing uses them.
            self.untrusted = {path for path in self.listing if path.startswith(directories) or _KEPT.fullmatch(path)}
        # A key that is retired, or a publisher that was overtaken, may have signed another one of that number.
        for before, after in pairwise(self.signed):
            # In format 1 not even the number is signed: an old snapshot could pass for a later one.
            if after.record.format == 1 and (before.record.format > 1 or before.record.date > after.record.date):
                raise self._changed(after.directory, f"older than snapshot {before.record.number}")
            if after.record.previous not in ("", before.digest):
                raise self._changed(before.directory, f"not the one on which snapshot {after.record.number} was built")

    def _open_trusted(self, numbers: Sequence[int]) -> list[SignedSnapshot]:
        """Return the snapshots ``numbers``, oldest first, from the one that begins the history."""
        signed = [self._open_snapshot(numbers[-1], numbers[-1])]
        for number in reversed(numbers[:-1]):
            try:
                signed.insert(0, self._open_snapshot(number, numbers[-1]))
            except Error as problem:
                if begins_history(signed[0].record, problem):
                    break
                raise
        return signed

    def check_history(self) -> None:
        """Raise Error if a snapshot is missing that was kept when the newest one was published."""
        newest = self.signed[-1].record
        if missing := snapshot_records.find_missing_snapshot(self.numbers, newest):
            raise Error(
                f"{self.target.name}: {snapshot_records.DIRECTORY}/{missing}: missing, but snapshot {newest.number} names it",
                hint="publish to that target again; if nobody has it any more: --older",
            )

    def derive_files(self) -> None:
        """Derive all files from the Releases, and check the indexes; raises Error naming the first file at fault."""
        self._fetch_indexes()
        self._fetch_unnamed_changes()
        self._fetch_unnamed_kernels()
        self._fetch_public()
        self.files = self._image_files() | self._pool_files()

    def check_files(self) -> None:
        """Check packages and boot images; raises Error naming the first file at fault."""
        self._fetch(self.files, "fetching")
        self._check_images()

    def _check_path(self, path: str) -> Path:
        """Return where the file ``path`` of the target lies here; raises Error if that is not below the repository."""
        try:
            return files.path_below(self.top, path)
        except Error:
            raise Error(f"{self.target.name}: {path!r}: expected a path below the repository") from None

    def _read_signature(self, path: str) -> bytes:
        return self.signatures.get(path) or (self.top / path).read_bytes()

    def _error(self, path: str, defect: str) -> Error:
        return Error(f"{self.target.name}: {path}: {defect}", hint="publish to that target again")

    def _changed(self, path: str, defect: str) -> Error:
        """Return the Error for a file that publishing would take for uploaded."""
        return Error(f"{self.target.name}: {path}: {defect}", hint="remove it there, then publish to that target again")

    def _fetch(self, digests: Mapping[str, str], step: str) -> None:
        """Download files and compare them with their SHA256."""
        self._fetch_unchecked(digests, step)
        for path, digest in digests.items():
            if (self.digests.get(path) or hash_file(self.top / path)) != digest:
                raise self._changed(path, "its hash is not the one that its Release names")

    def _fetch_unchecked(self, paths: Iterable[str], step: str = "fetching signatures", limit: int = LIMIT) -> None:
        """Download regular files of their signed size, or else of at most ``limit`` bytes, which the caller checks."""
        names = sorted(set(paths) - self.read)
        for path in names:
            if path not in self.listing:
                raise self._error(path, "missing")
            if self.listing[path] != self.sizes.get(path, self.listing[path]):
                raise self._changed(path, f"has {self.listing[path]} bytes, and {self.sizes[path]} are signed")
            if path not in self.sizes and self.listing[path] > limit:
                raise self._error(path, f"has {self.listing[path]} bytes: expected less than {limit}")
        absent = [path for path in names if not os.path.lexists(f"{self.top}/{path}")]
        if absent:
            sizes = {path: self.listing[path] for path in absent}
            self.target.fetch(sizes, self.top, self.progress.start(step, sum(sizes.values())))
        for path in names:
            mode = self._check_path(path).lstat().st_mode
            if not stat.S_ISREG(mode):
                kind = "a symbolic link" if stat.S_ISLNK(mode) else "not a regular file"
                raise self._error(path, f"{kind}: expected a file")
        self.read |= set(names)

    def _kept_numbers(self) -> list[int]:
        """Return the numbers of the snapshots, ascending, without those that are dropped or not complete yet."""
        paths_by_number: dict[int, set[str]] = {}
        for path in self.listing:
            parts = path.split("/")
            if parts[0] != snapshot_records.DIRECTORY:
                continue
            if len(parts) < 3 or not snapshot_records.NUMBER.fullmatch(parts[1]):
                raise self._error(path, "not a file of a numbered snapshot")
            paths_by_number.setdefault(int(parts[1]), set()).add(path)
        numbers = sorted(number for number, paths in paths_by_number.items() if paths - self.recorded)
        for number in sorted(paths_by_number.keys() - set(numbers)):
            if (not numbers or number > numbers[-1]) and self._is_complete(number) and self._follows(number, numbers):
                numbers.append(number)  # a publisher was interrupted after it had uploaded this one
        if not numbers:
            raise Error(
                f"{self.target.name}: holds a repository without snapshots", hint="it was not published by inv publish"
            )
        for number, following in pairwise(numbers):
            if following != number + 1:
                raise self._error(f"{snapshot_records.DIRECTORY}/{number + 1}", "missing")
        return numbers

    @cached_property
    def _trees(self) -> dict[int, set[str]]:
        """The prefixes of the trees of each snapshot, as far as they are listed."""
        trees: dict[int, set[str]] = {}
        for match in filter(None, map(_TREE.fullmatch, self.listing)):
            trees.setdefault(int(match[1]), set()).add(match[2])
        return trees

    def _signature_names(self, number: int) -> list[str]:
        """Return the files of a snapshot that are read before anything else."""
        prefixes = sorted(self._trees.get(number, {""}))  # without any, the flat tree's are named as missing
        signatures = [f"{prefix}{name}" for prefix in prefixes for name in ("InRelease", "Release.gpg")]
        return [f"{snapshot_records.DIRECTORY}/{number}/{name}" for name in (*signatures, snapshot_records.RECORD)]

    def _is_complete(self, number: int) -> bool:
        """Return True if all files of a snapshot of which only an interrupted publisher knows are there."""
        directory = f"{snapshot_records.DIRECTORY}/{number}/"
        trees = self._trees.get(number, set())
        names = [f"{directory}{name}" for name in (snapshot_records.CHANGES, *(f"{prefix}Release" for prefix in trees))]
        if "" not in trees or not {*names, *self._signature_names(number)} <= self.listing.keys():
            return False
        self._fetch_unchecked(self._signature_names(number), limit=LARGEST_RECORD)
        if not trees.issuperset(self._read_record(number, self.keyring).releases):
            return False
        releases = self._open_releases(number, self.keyring)
        index_sizes = {
            f"{directory}{prefix}{path}": index_file.size
            for prefix, signed_release in releases.items()
            for path, index_file in release.parse_listed_files(signed_release).items()
            if path.rpartition(".")[2] in COMPRESSIONS
        }
        return all(self.listing.get(path) == size for path, size in index_sizes.items())

    def _follows(self, number: int, snapshot_numbers: Sequence[int]) -> bool:
        """Return True if a complete snapshot was built on the last one of ``snapshot_numbers``: its publisher may have been overtaken."""
        if not snapshot_numbers:
            return True
        self._fetch_unchecked(self._signature_names(snapshot_numbers[-1]), limit=LARGEST_RECORD)
        previous = self._read_record(number, self.keyring).previous
        try:
            return previous in ("", self._open_snapshot(snapshot_numbers[-1], number).digest)
        except RevokedKeyError:
            return True  # the history begins with it

    def _open_release(self, number: int, keyring: bytes, old: bool, prefix: str) -> SignedText:
        path = f"{snapshot_records.DIRECTORY}/{number}/{prefix}InRelease"
        self._fetch_unchecked([path], limit=LARGEST_RECORD)
        signature, where = self._read_signature(path), f"{self.target.name}: {path}"
        try:
            return open_signed_text(signature, keyring, where, expired=old)
        except Error as problem:
            if not old:  # only the old keyring knows revoked keys
                _refuse_revoked(signature, self.old_keyring, where)
            if isinstance(problem, UnknownKeyError):
                hint = "if the keys were changed elsewhere, get the newest openssi.toml and packaging/keys"
                raise UnknownKeyError(problem.message, hint=hint) from None
            raise

    def _read_record(self, number: int, keyring: bytes) -> Snapshot:
        releases = {"": self._open_release(number, keyring, False, "")}
        return open_snapshot(self.top, number, releases, self.target.name).record

    def _open_releases(self, number: int, keyring: bytes, *, old: bool = False) -> dict[str, SignedText]:
        """Return the Releases of a snapshot by prefix, each read from InRelease; the key of an ``old`` one may have expired."""
        releases = open_trees(self.top, number, partial(self._open_release, number, keyring, old), self.target.name)
        for prefix in sorted(self._trees[number] - releases.keys()):
            raise self._error(f"{snapshot_records.DIRECTORY}/{number}/{prefix}InRelease", "no signed Release names it")
        return releases

    def _open_snapshot(self, number: int, newest: int) -> SignedSnapshot:
        old = number != newest
        keyring = self.old_keyring if old else self.keyring
        directory = f"{snapshot_records.DIRECTORY}/{number}"
        releases = self._open_releases(number, keyring, old=old)
        for prefix, signed_release in releases.items():
            path = f"{directory}/{prefix}Release.gpg"
            armor = self._read_signature(path)
            where = f"{self.target.name}: {path}"
            open_signed_text(signed_release.text + b"\n", keyring, where, signature=armor, expired=old)
        return open_snapshot(self.top, number, releases, self.target.name)

    def _fetch_indexes(self) -> None:
        for signed_snapshot in self.signed:
            for prefix, text in signed_snapshot.releases.items():
                for name, index_file in release.parse_listed_files(text).items():
                    self.sizes[f"{signed_snapshot.directory}/{prefix}{name}"] = index_file.size
                    self.sizes[snapshots.by_hash_path(f"{prefix}{name}", index_file.sha256)] = index_file.size
        self._fetch(
            {
                path: digest
                for signed_snapshot in self.signed
                for path, digest in signed_snapshot.signed_files().items()
            },
            "fetching indexes",
        )

    def _fetch_unnamed_changes(self) -> None:
        """Download each changes.json of format 1, whose hash is not signed, and compare it with the indexes."""
        old = {f"{one.directory}/{snapshot_records.CHANGES}": one for one in self.signed if one.record.format == 1}
        self._fetch_unchecked(old, limit=LARGEST_RECORD)
        before = None
        for path, signed_snapshot in old.items():
            changes = snapshot_records.parse_changes((self.top / path).read_bytes(), f"{self.target.name}: {path}")
            packages = first_format.list_signed_packages(signed_snapshot.stanzas, signed_snapshot.images)
            if not first_format.are_changes_signed(changes, packages, before):
                raise self._changed(path, "does not follow from the signed indexes")
            before = packages

    def _fetch_unnamed_kernels(self) -> None:
        """Download the records of held kernels if the newest snapshot has format 1, and compare them with the indexes."""
        paths = (
            list(filter(first_format.KERNEL_PATH.fullmatch, self.listing)) if self.signed[-1].record.format == 1 else []
        )
        self._fetch_unchecked(paths, limit=LARGEST_RECORD)
        for path in paths:
            stanzas = (stanza for signed_snapshot in self.signed for stanza in signed_snapshot.stanzas)
            if not first_format.is_kernel_signed((self.top / path).read_bytes(), stanzas):
                raise Error(
                    f"{self.target.name}: {path}: holds a kernel that no signed index names",
                    hint="build and publish where inv qualify was run, or remove it there",
                )

    def _fetch_public(self) -> None:
        """Download the files by which clients find the newest snapshot, and index files by their hash.

        A publisher that was interrupted may have left some of them missing, or as they were with the snapshot before.
        """
        newest = self.signed[-1]
        public = next(filter(self._is_public, reversed(self.signed[-2:])), None)
        if public is None:
            top = f"{newest.record.releases[0]}InRelease"
            self._fetch_unchecked([top])
            raise self._error(top, f"not that of snapshot {newest.record.number}, the newest")
        allowed: dict[str, set[str]] = {}
        for signed_snapshot in {public, newest}:
            names = [f"{prefix}{name}" for prefix in signed_snapshot.record.releases for name in snapshots.SIGNED]
            for path in (*signed_snapshot.record.indexes, *names):
                allowed.setdefault(path, set()).add(hash_file(self.top / signed_snapshot.directory / path))
        by_hash: dict[str, str] = {}
        for signed_snapshot in self.signed:
            paths = {
                snapshots.by_hash_path(path, digest): digest for path, digest in signed_snapshot.record.indexes.items()
            }
            needed = signed_snapshot is newest and public is newest
            by_hash |= {path: digest for path, digest in paths.items() if needed or path in self.listing}
        plain = [path for path in allowed if public is newest or path in self.listing]
        self._fetch_unchecked([*plain, *by_hash], "fetching indexes")
        for path in plain:
            if hash_file(self.top / path) not in allowed[path]:
                raise self._error(path, f"not that of snapshot {newest.record.number}, the newest")
        self._fetch(by_hash, "fetching indexes")

    def _is_public(self, signed: SignedSnapshot) -> bool:
        """Return True if clients of all its suites find this snapshot: the InRelease that is uploaded last is its own."""
        top = max(f"{prefix}InRelease" for prefix in signed.record.releases)
        if top not in self.listing:
            return False
        self._fetch_unchecked([top], limit=LARGEST_RECORD)
        return (self.top / top).read_bytes() == (self.top / signed.directory / top).read_bytes()

    def _image_files(self) -> dict[str, str]:
        """Return the SHA256 of the files of all boot images by path; downloads each SHA256SUMS."""
        sums: dict[str, str] = {}
        by_hash: dict[str, set[str]] = {}  # by directory of an architecture
        for signed_snapshot in self.signed:
            for place, versions in signed_snapshot.images.items():
                for version in versions.keys() - {CURRENT}:
                    sums[f"{place}/{version}/images/{SUMS}"] = versions[version]
                    by_hash.setdefault(place, set()).add(versions[version])
        self._fetch(sums, "fetching indexes")
        self._fetch_unchecked((f"{path}.gpg" for path in sums), limit=LARGEST_RECORD)
        digests: dict[str, str] = {}
        for path, digest in sums.items():
            images, place = path.removesuffix(SUMS), path.split("/images/")[0].rpartition("/")[0]
            text = (self.top / path).read_text(errors="replace")
            digests |= {f"{images}{name}": file_digest for name, file_digest in image_versions.parse_sums(text)}
            digests[f"{images}by-hash/SHA256/{digest}"] = digest
            for other in by_hash[place]:
                if f"{images}by-hash/SHA256/{other}" in self.listing:
                    digests[f"{images}by-hash/SHA256/{other}"] = other
        return digests

    def _pool_files(self) -> dict[str, str]:
        digests: dict[str, str] = {}
        withdrawn = self.signed[-1].record.withdrawn_paths
        for signed_snapshot in self.signed:
            for path, file in signed_snapshot.pool_files().items():
                if path in withdrawn and signed_snapshot is not self.signed[-1]:
                    continue
                if not path.startswith("pool/") or digests.setdefault(path, file.sha256) != file.sha256:
                    raise self._error(signed_snapshot.directory, f"names {path!r}: expected one file below pool")
                if self.listing.get(path, file.size) != file.size:  # known before anything of any size is downloaded
                    raise self._changed(path, f"has {self.listing[path]} bytes, and {file.size} are signed")
                self.sizes[path] = file.size
        return digests

    def find_foreign(self) -> tuple[list[str], list[str], list[str]]:
        """Return the files that follow from no Release.

        They are those in the places of a repository, which are faults; those there that only the publisher's record names, or that
        snapshots of revoked keys may have; and those of others beside the repository.
        """
        # A version of boot images never changes, and of the copies below CURRENT a publisher leaves none behind: nothing there was
        # dropped, or is being uploaded before its snapshot.
        versions = tuple(
            f"{place}/{version}/"
            for signed_snapshot in self.signed
            for place, image_digests in signed_snapshot.images.items()
            for version in image_digests
        )
        dropped = {
            path for path in self.recorded | self.untrusted if not path.startswith(versions) or "/by-hash/" in path
        }
        own_paths = {*self.read, *self.files}
        own_paths |= {
            f"{snapshots.KERNELS}/{name}" for signed_snapshot in self.signed for name in signed_snapshot.record.kernels
        }
        own_paths |= self.extras | self.links.keys() | self._find_copies(own_paths)
        unknown = sorted(self.listing.keys() - own_paths)
        ours = [path for path in unknown if is_repository_path(path)]
        return (
            [path for path in ours if path not in dropped],
            [path for path in ours if path in dropped],
            [path for path in unknown if not is_repository_path(path)],
        )

    @cached_property
    def extras(self) -> frozenset[str]:
        """The files beside the indexes that `inv build-repo` writes: pages, client files, the list of snapshots."""
        names = {own_stanzas.stanza_value(stanza, b"Package").decode() for stanza in self.signed[-1].stanzas}
        items = package_texts.read_shown_items(self.top, self.signed[-1].record)
        self._fetch(package_texts.find_manual(items), "fetching")
        texts = package_texts.list_package_texts(self.top, self.signed[-1].record, items)
        return web_page.EXTRAS | web_page.divide_packages(names).keys() | texts

    @cached_property
    def links(self) -> dict[str, str]:
        """The symbolic links of the repository, by path, with the text of each."""
        links = {f"{signed_snapshot.directory}/pool": "../../pool" for signed_snapshot in self.signed}
        for signed_snapshot in self.signed:
            if signed_snapshot.record.number in self.numbers:  # a publisher deletes the link of a dropped one at once
                links |= {f"{place}/{CURRENT}": versions[CURRENT] for place, versions in signed_snapshot.images.items()}
        return links

    def _find_copies(self, known_paths: Iterable[str]) -> set[str]:
        """Return the files that are in the place of a link to boot images, on a target without links."""
        if self.target.links:
            return set()
        return {
            f"{place}/{CURRENT}/{path.removeprefix(begins)}"
            for signed_snapshot in self.signed
            for place, versions in signed_snapshot.images.items()
            for begins in (f"{place}/{versions[CURRENT]}/",)
            for path in known_paths
            if path.startswith(begins)
        }

    def _check_images(self) -> None:
        """Raise Error unless each SHA256SUMS of boot images is signed; a revoked key will do, for Release names the hash.

        So will an unknown one for a version that came before the history begins, and is current in none of its snapshots.
        """
        current = tuple(f"{place}/{version}/" for one in self.signed for place, version in one.record.current.items())
        for path in sorted(path for path in self.read if path.endswith(f"/images/{SUMS}")):
            sums, signature = (self.top / path).read_bytes(), self._read_signature(f"{path}.gpg")
            where = f"{self.target.name}: {path}.gpg"
            try:
                open_signed_text(sums, self.old_keyring, where, signature=signature, expired=True)
            except RevokedKeyError:
                continue
            except Error as problem:
                if path.startswith(current) or not isinstance(problem, UnknownKeyError):
                    raise


def describe_untrusted(paths: Sequence[str]) -> str:
    """Return number and names of ``paths``, the files that snapshots which are left out may have, for a message."""
    return f"{len(paths)} that only snapshots of revoked or unknown keys may have: {name_some(paths)}"


def _refuse_revoked(inrelease: bytes, keyring: bytes, where: str) -> None:
    """Raise RevokedKeyError, with the remedy, if only revoked keys of ``keyring`` have signed the newest ``inrelease``."""
    try:
        open_signed_text(inrelease, keyring, where)
    except RevokedKeyError as problem:
        hint = "build and publish where inv keys revoke was run; without out/repo, first pull with openssi.toml and packaging as they were before"
        raise RevokedKeyError(problem.message, hint=hint) from None
    except Error:
        return
