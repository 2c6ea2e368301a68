"""apt's rules for a Release file: fields, dates, listed hashes."""

from __future__ import annotations

import re
import time
from collections.abc import Mapping
from dataclasses import dataclass, field

from openssi.core.errors import Error
from openssi_build.repository.formats.release import FUTURE_S, ListedFile, parse_date_field
from openssi_build.settings import DAY_S
from openssi_build.signing.signed_text import SignedText

# Strongest first, by their names in Release; and as hashlib calls them.
HASHES = {"SHA512": "sha512", "SHA256": "sha256", "SHA1": "sha1", "MD5Sum": "md5"}
STRONG = ("SHA512", "SHA256")
COMPRESSED = ("xz", "gz", "zst", "bz2", "lz4", "lzma")


@dataclass(frozen=True)
class Release:
    """A Release: its one-line fields, and the files that it lists, by hash and path."""

    fields: Mapping[str, str]
    listed: Mapping[str, Mapping[str, ListedFile]] = field(default_factory=dict)  # by the hash's name in Release

    @property
    def strongest(self) -> str:
        """The strongest listed hash, the only one that apt uses in by-hash paths."""
        return next((name for name in HASHES if self.listed.get(name)), "")

    @property
    def indexes(self) -> Mapping[str, ListedFile]:
        """The files listed by the strongest hash, by path."""
        return self.listed.get(self.strongest, {})

    @property
    def by_hash(self) -> bool:
        """True if clients download indexes by hash."""
        return self.fields.get("Acquire-By-Hash", "").lower() == "yes"

    def words(self, name: str) -> list[str]:
        """Return the words of a field."""
        return self.fields.get(name, "").split()


def parse_release(signed: SignedText) -> Release:
    """Parse a Release; Error naming a malformed line."""
    fields: dict[str, str] = {}
    files_by_section: dict[str, dict[str, ListedFile]] = {}
    section = ""
    for line in signed.text.decode("utf-8", "replace").rstrip("\n").split("\n"):
        if not line.startswith(" "):
            section, colon, value = line.partition(":")
            if not colon:
                raise Error(f"not of the form 'Name: value': {line[:40]!r}")
            fields[section] = value.strip()
        elif section in HASHES:
            match = re.fullmatch(r" *([0-9a-f]+) +([0-9]{1,15}) +(\S+)", line)
            if not match:
                raise Error(f"{section}: not a hash, a size and a path: {line[:80]!r}")
            # The field is called sha256, but holds the hash of the section.
            files_by_section.setdefault(section, {})[match[3]] = ListedFile(int(match[2]), match[1])
    return Release(fields, files_by_section)


def find_release_faults(release: Release, suite: str, now: float) -> list[str]:
    """Return the faults that apt would find in ``release`` for the suite ``suite`` (empty for a flat repository)."""
    faults = []
    try:
        date, until = (parse_date_field(release.fields, name) for name in ("Date", "Valid-Until"))
    except Error as problem:
        return [str(problem)]
    if date is None:
        faults.append("no Date: apt warns")
    elif date > now + FUTURE_S:
        faults.append(f"Date is {date - now:.0f} s in the future: apt refuses it until then")
    if until is not None and until < now:
        faults.append(f"expired {(now - until) / DAY_S:.1f} days ago: Valid-Until is {release.fields['Valid-Until']}")
    names = {release.fields.get("Suite"), release.fields.get("Codename")} - {None}
    if not names:
        faults.append("neither Suite nor Codename: apt warns")
    elif suite and suite not in names:
        faults.append(f"Suite and Codename are {' and '.join(sorted(map(str, names)))}, but clients ask for {suite}")
    if not release.strongest:
        faults.append("no hash of any index is listed")
    elif release.strongest not in STRONG:
        faults.append(f"{release.strongest} is the strongest hash that is listed: apt wants SHA256 or SHA512")
    for name, index in release.indexes.items():
        plain = name.rpartition(".")[0]
        if name.rpartition(".")[2] in COMPRESSED and plain not in release.indexes and index.size:
            faults.append(f"{plain} itself is not listed, only {name}: apt finds no packages and prints nothing")
    return faults


def describe_validity(release: Release, now: float) -> str:
    """Return a text for how long clients will trust ``release``."""
    until = parse_date_field(release.fields, "Valid-Until")
    return "no Valid-Until" if until is None else f"valid for {(until - now) / DAY_S:.1f} days more"


def warn_of_expiry(release: Release, now: float) -> list[str]:
    """Return a warning if ``release`` is in the last third of its validity; one that has expired is a fault instead."""
    date, until = (parse_date_field(release.fields, name) for name in ("Date", "Valid-Until"))
    if date is None or until is None or not 0 <= until - now <= (until - date) / 3:
        return []
    return [
        f"Release expires on {time.strftime('%F %T UTC', time.gmtime(until))}, in {(until - now) / DAY_S:.1f} days, "
        "and apt update then fails on every client: inv renew, then inv publish"
    ]
