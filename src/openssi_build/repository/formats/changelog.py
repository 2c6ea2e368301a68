"""The newest entry of a package's changelog (Debian Policy 4.4; its place in a package: 12.7), as an item of the index Changelogs."""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable

FIELD = "Changelogs"  # of Release: the address of a source's changelog, for apt-get changelog
DIRECTORY = "changelogs"
_HEADING = re.compile(r"\S+ \(\S+\)(?: \S+)+;.*")
# Bytes of an entry that are taken: most have less than 1,000, some of the kernel a hundred times as many.
_LONGEST = 4096


def find_places(package: bytes) -> tuple[bytes, bytes]:
    """Return where ``package`` may install its changelog; a native package, which is its own upstream, has the second file alone."""
    directory = b"usr/share/doc/%s/" % package
    return directory + b"changelog.Debian.gz", directory + b"changelog.gz"


def format_entry(package: bytes, version: bytes, changelogs: Iterable[bytes]) -> bytes:
    """Return the index item with the newest entry of the first of ``changelogs``, gzip-compressed, that has one.

    It is empty if there is none: a package may do without, and its changelog may be damaged.
    """
    for packed in changelogs:
        if lines := _read_entry(packed):
            text = "".join(f" {line or '.'}\n" for line in lines)
            return b"Package: %s\nVersion: %s\nChanges:\n%s\n" % (package, version, text.encode())
    return b""


def parse_entry(item: bytes) -> str:
    """Return the text of an item that format_entry() has made."""
    lines = item.decode().rstrip("\n").split("\n")[3:]
    return "\n".join("" if line == " ." else line[1:] for line in lines)


def format_changelog_address(uri: str, component: str = "") -> str:
    """Return the value of FIELD for the repository at ``uri``; apt puts no component into that of a flat tree, so it has one."""
    return "/".join(filter(None, (uri.rstrip("/"), DIRECTORY, component, "@CHANGEPATH@.changelog")))


def format_changelog_path(component: str, source: str, version: str) -> str:
    """Return the path that apt makes of format_changelog_address() for a version of a source, see apt.conf(5)."""
    letters = source[:4] if source.startswith("lib") else source[0]
    return f"{DIRECTORY}/{component}/{letters}/{source}/{source}_{version.split(':', 1)[-1]}.changelog"


def _read_entry(packed: bytes) -> list[str]:
    """Return the lines of the newest entry, with printable characters alone, or nothing."""
    try:
        # Not by core.compression: only the beginning is needed.
        text = zlib.decompressobj(31).decompress(packed, _LONGEST).decode(errors="replace")
    except zlib.error:
        return []
    lines = text.lstrip().split("\n")
    if not _HEADING.fullmatch(lines[0]):
        return []
    entry: list[str] = []
    for line in lines[:-1]:  # the last one may be cut
        entry.append(_make_printable(line))
        if line.startswith(" -- "):
            return entry
    return [*entry, "  …"]


def _make_printable(line: str) -> str:
    line = line.expandtabs().rstrip()
    if line.isprintable():
        return line
    return "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in line)
