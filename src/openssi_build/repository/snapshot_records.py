"""The records of a snapshot: snapshot.json, changes.json with the packages added and dropped, and the list of snapshots."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, fields
from hashlib import sha256
from typing import Any, NamedTuple

from openssi import __version__
from openssi.core.errors import Error
from openssi_build.repository.formats.own_stanzas import is_pool_path
from openssi_build.stored_format import FORMAT, refuse_newer_format

DIRECTORY = "snapshots"
LIST = "snapshots.json"  # their numbers, for HTTP clients, which cannot list directories
RECORD = "snapshot.json"
CHANGES = "changes.json"
RESTORE = "restore the repository from a copy, or by inv pull from where it is published"
NUMBER = re.compile("[1-9][0-9]{0,8}")  # the name of a snapshot's directory
_RECORD_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._+-]*\.toml")
_DIGEST = re.compile("[0-9a-f]{64}")
_FIRST_KEYS = frozenset(  # all that a record of format 1 has
    ("number", "date", "valid_until", "note", "identity", "releases", "indexes", "packages", "sources", "current")
)
_END = 1 << 40  # no number in a record is as large; as a date it is one that no calendar function refuses


class PackageChange(NamedTuple):
    """A package that was added or dropped."""

    package: str
    version: str
    architecture: str  # or ``source``; of boot images ``images``
    paths: tuple[str, ...]  # its files below the repository that were added or dropped with it
    place: str = ""  # SUITE/COMPONENT, if it is not that of [repository]


class PublishChanges(NamedTuple):
    """The packages that a snapshot added and dropped, compared with the one before."""

    added: tuple[PackageChange, ...]
    dropped: tuple[PackageChange, ...]


class Withdrawal(NamedTuple):
    """A package that was taken out at once and must not come back."""

    package: str
    version: str
    architecture: str  # or ``source``
    paths: tuple[str, ...]  # its files, which older snapshots still name
    why: str


@dataclass(frozen=True)
class Snapshot:
    """One publish."""

    number: int
    date: int  # of Release, seconds since 1970
    valid_until: int  # 0: no limit
    note: str
    identity: str  # a digest of the settings and the keys
    releases: tuple[
        str, ...
    ]  # prefixes of the trees: the first suite's, the flat one's, those of other and of retired suites
    indexes: dict[str, str]  # SHA256 of every index file by its path below the repository
    packages: int
    sources: int
    changes: str  # SHA256 of its changes.json; empty in format 1
    current: dict[str, str] = field(default_factory=dict)  # the version of boot images by their directory
    kernels: dict[str, str] = field(default_factory=dict)  # the content of the records in KERNELS, by file name
    withdrawn: tuple[Withdrawal, ...] = ()  # up to this snapshot
    oldest: int = 0  # the number of the oldest snapshot that was kept; 0: not recorded, by an earlier version
    previous: str = ""  # hash_releases() of the snapshot before; empty: none, or of an earlier version
    suites: dict[str, tuple[int, int]] = field(
        default_factory=dict
    )  # if there are several: packages and sources of each
    new: bool = field(default=False, compare=False)  # True if this call published it
    format: int = FORMAT
    toolchain: str = __version__  # the release that wrote it; empty: one before 3.1.0

    @property
    def directory(self) -> str:
        """The snapshot's directory below the repository."""
        return f"{DIRECTORY}/{self.number}"

    @property
    def withdrawn_paths(self) -> set[str]:
        """The files of withdrawn packages: they are missing, though older snapshots name them."""
        return {path for entry in self.withdrawn for path in entry.paths}


def hash_releases(releases: Iterable[bytes]) -> str:
    """Return the digest of the ``releases`` of a snapshot, in the order of its record: all of the snapshot follows from them."""
    return sha256("".join(sha256(text).hexdigest() for text in releases).encode()).hexdigest()


def parse_snapshot(record: bytes, number: int, where: str) -> Snapshot:
    """Parse the snapshot.json of snapshot ``number``; Error when it is damaged or that of another one, or of a newer format."""
    try:
        document = {**json.loads(record)}
        refuse_newer_format(document, where)
        document = _fill_record(document)
        entries = (Withdrawal._make((*texts[:3], tuple(texts[3]), texts[4])) for texts in document.get("withdrawn", ()))
        lists = {"releases": tuple(document["releases"]), "withdrawn": tuple(entries)}
        counts = {name: (packages, sources) for name, (packages, sources) in document.get("suites", {}).items()}
        snapshot = Snapshot(**{**document, **lists, "suites": counts})
        _check_values(snapshot, number)
    except KeyError as problem:
        raise Error(f"{where}: damaged: no {problem}", hint=RESTORE) from None
    except (ValueError, TypeError, AttributeError, IndexError, RecursionError) as problem:
        raise Error(f"{where}: damaged: {problem}", hint=RESTORE) from None
    return snapshot


def _fill_record(document: dict[str, Any]) -> dict[str, Any]:
    """Return the record that any release wrote in a known format with the keys of this release."""
    if document.keys() == _FIRST_KEYS:
        # Nobody has signed its identity, so the next writer takes settings and keys for changed.
        return document | {"format": 1, "toolchain": "", "changes": "", "identity": ""}
    document = {"format": 2, "toolchain": ""} | document
    if type(document["format"]) is not int or document["format"] < 2:
        raise ValueError(f"format: expected {FORMAT}")
    if document["toolchain"] in ("", __version__):
        return document
    # Within a format, a later release may add keys that change the meaning of no other.
    return {key.name: document[key.name] for key in fields(Snapshot) if key.name in document}


def _check_values(snapshot: Snapshot, number: int) -> None:
    """Raise ValueError unless each value of ``snapshot`` has its type and form."""
    for name in ("number", "date", "valid_until", "packages", "sources", "oldest"):
        value = getattr(snapshot, name)
        if type(value) is not int or not 0 <= value < _END:
            raise ValueError(f"{name}: expected a number")
    if snapshot.number != number:
        raise ValueError(f"number: expected {number}")
    if not all(type(count) is int and count >= 0 for counts in snapshot.suites.values() for count in counts):
        raise ValueError("suites: expected numbers of packages")
    if not all(is_pool_path(path) for path in snapshot.withdrawn_paths):
        raise ValueError("withdrawn: expected paths of the pool")
    withdrawn = (text for entry in snapshot.withdrawn for text in (*entry[:3], entry.why))
    texts = (
        *withdrawn,
        snapshot.note,
        snapshot.identity,
        snapshot.toolchain,
        *snapshot.releases,
        *snapshot.indexes,
        *snapshot.current.values(),
        *snapshot.suites,
    )
    if not all(isinstance(text, str) and text.isprintable() for text in texts):
        raise ValueError("expected printable text")
    if not all(_RECORD_NAME.fullmatch(name) and isinstance(text, str) for name, text in snapshot.kernels.items()):
        raise ValueError("kernels: expected a text by file name")
    changes = (snapshot.changes,) if snapshot.format > 1 else ()
    if not all(_DIGEST.fullmatch(digest) for digest in (*snapshot.indexes.values(), *changes)):
        raise ValueError("indexes, changes: expected SHA256 in hexadecimal")
    if snapshot.previous != "" and not _DIGEST.fullmatch(snapshot.previous):
        raise ValueError("previous: expected SHA256 in hexadecimal")


def format_snapshot(snapshot: Snapshot) -> str:
    """Return the content of the snapshot.json of ``snapshot``."""
    document = {name: value for name, value in vars(snapshot).items() if name != "new"}
    if not snapshot.suites:
        del document["suites"]
    return json.dumps(document, indent=1, sort_keys=True) + "\n"


def format_snapshot_list(numbers: Sequence[int], *, numbered: bool = True) -> str:
    """Return the content of LIST for the snapshots ``numbers``, ascending; unless ``numbered``, as releases before 3.1.0 wrote it."""
    return json.dumps(({"format": FORMAT} if numbered else {}) | {"snapshots": numbers}) + "\n"


def parse_snapshot_list(text: bytes, where: str) -> list[int]:
    """Parse the content of LIST into snapshot numbers; Error when it is damaged or of a newer format."""
    try:
        refuse_newer_format(document := json.loads(text), where)
        numbers = document["snapshots"]
        if not all(type(number) is int and number > 0 for number in numbers):
            raise ValueError("expected numbers of snapshots")
        return list(numbers)
    except (ValueError, TypeError, KeyError, RecursionError) as problem:
        raise Error(f"{where}: damaged: {problem}") from None


def parse_changes(record: bytes, where: str) -> PublishChanges:
    """Parse the content of a changes.json; Error when it is damaged."""
    try:
        document = json.loads(record)
        added, dropped = (
            tuple(
                PackageChange(name, version, architecture, tuple(paths), *place)
                for name, version, architecture, paths, *place in document[field]
            )
            for field in PublishChanges._fields
        )
        for text in (text for change in (*added, *dropped) for text in (*change[:3], *change.paths, change.place)):
            if not text.isprintable():
                raise ValueError("expected printable text")
        return PublishChanges(added, dropped)
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError) as problem:
        raise Error(f"{where}: damaged: {problem}") from None


def format_changes(changes: PublishChanges) -> str:
    """Return the content of a changes.json."""
    rows = {name: [change if change.place else change[:-1] for change in of] for name, of in changes._asdict().items()}
    return json.dumps(rows) + "\n"


def find_missing_snapshot(numbers: Sequence[int], newest: Snapshot) -> int:
    """Return the first snapshot that was kept with ``newest`` and is not in ``numbers``, ascending; 0 if there is none."""
    expected_numbers = range(newest.oldest or numbers[0], newest.number)
    return min(set(expected_numbers).difference(numbers), default=0)


def format_change_lines(changes: PublishChanges) -> list[str]:
    """Return a line for each of ``changes``."""
    return [
        f"{word} {describe_change(change)} {change.architecture}"
        for word, records in zip(("add", "drop"), changes, strict=True)
        for change in records
    ]


def describe_change(change: PackageChange) -> str:
    """Return name and version of a change, and the suite and component if they are not those of [repository]."""
    return f"{change.package} {change.version}" + (f" ({change.place})" if change.place else "")
