"""The Release file, through which apt trusts a repository: its fields, in Debian's order, and the files it lists."""

from __future__ import annotations

import re
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from openssi.core.errors import Error
from openssi_build.repository.formats.own_release import OwnText
from openssi_build.signing.signed_text import SignedText

FUTURE_S = 10  # apt's tolerance for the clock of the publisher (Acquire::Max-FutureTime)
RECORD_FIELD = "Snapshot"  # ours, which apt ignores: the SHA256 of snapshot.json
_LISTED = re.compile(r" ([0-9a-f]{64}) +([0-9]{1,15}) (\S+)")


class ReleaseSigner(Protocol):
    """Signs Release files, with one key or several."""

    @property
    def fingerprints(self) -> Sequence[str]:
        """The primary keys that sign."""

    @property
    def client_fingerprints(self) -> Sequence[str]:
        """The primary keys in public_keys(), sorted: those that sign and the further keys of clients."""

    def clearsign(self, data: bytes, date: int) -> bytes:
        """Return ``data`` clearsigned at ``date`` (seconds since 1970): InRelease."""

    def detach(self, data: bytes, date: int) -> bytes:
        """Return the armored signatures of ``data`` made at ``date``: Release.gpg."""

    def public_keys(self) -> bytes:
        """Return the public keys, binary, for the keyring."""


@dataclass(frozen=True)
class ListedFile:
    """Size and hash of a file that Release lists."""

    size: int
    sha256: str


def format_date(date: int) -> str:
    """Return ``date`` (seconds since 1970) in the form of Release: RFC 2822 with the time zone written UTC."""
    import email.utils  # 10 ms, which a publish that changes nothing does not pay

    return email.utils.formatdate(date, usegmt=True).removesuffix("GMT") + "UTC"


def refuse_future_date(date: int, where: str, now: float) -> None:
    """Raise Error if the ``date`` of a Release is in the future at the time ``now``: then one of two clocks is wrong."""
    if date > now + FUTURE_S:
        day = time.strftime("%F %T UTC", time.gmtime(date))
        raise Error(
            f"{where}: its Release is of {day}, in the future: clients refuse it until then",
            hint="set the clock of this machine; if that of the publisher was wrong: --future",
        )


def format_release(fields: Mapping[str, str], indexes: Mapping[str, ListedFile]) -> bytes:
    """Return a Release with ``fields`` (those with an empty value left out) that lists ``indexes`` by SHA256.

    SHA256 is the only hash: apt names the files in by-hash by the strongest one that is listed.
    """
    lines = [f"{name}: {value}\n" for name, value in fields.items() if value]
    lines.append("SHA256:\n")
    width = max((len(str(index.size)) for index in indexes.values()), default=1)
    lines += [f" {index.sha256} {index.size:>{width}} {name}\n" for name, index in sorted(indexes.items())]
    return "".join(lines).encode()


def parse_release_fields(release: SignedText | OwnText) -> dict[str, str]:
    """Return the one-line fields of a Release; of a repeated field the first one."""
    fields: dict[str, str] = {}
    for line in release.text.decode("utf-8", "replace").split("\n"):
        name, colon, value = line.partition(": ")
        if colon and not line.startswith(" "):
            fields.setdefault(name, value)
    return fields


def parse_listed_files(release: SignedText | OwnText) -> dict[str, ListedFile]:
    """Return the files that a Release of ours lists, by path; raises Error if a path is listed twice."""
    listed_files: dict[str, ListedFile] = {}
    for line in release.text.decode("utf-8", "replace").split("\n"):
        match = _LISTED.fullmatch(line)
        if match and match[3] in listed_files:
            raise Error(f"Release lists {match[3]} twice")
        if match:
            listed_files[match[3]] = ListedFile(int(match[2]), match[1])
    return listed_files


def parse_date(text: str) -> int:
    """Return a date in the form of Release, as seconds since 1970; raises Error if it is not one."""
    from email.utils import parsedate_to_datetime  # as in format_date()

    try:
        return int(parsedate_to_datetime(text.replace("UTC", "+0000")).timestamp())
    except (ValueError, OverflowError):
        raise Error(f"'{text}' is not a date") from None


def parse_date_field(fields: Mapping[str, str], name: str) -> int | None:
    """Return the date in field ``name`` of a Release, None if it has none; raises Error naming the field if it is not a date."""
    value = fields.get(name, "")
    try:
        return parse_date(value) if value else None
    except Error as problem:
        raise Error(f"{name}: {problem}") from None
