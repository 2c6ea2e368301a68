"""The version of our source package for callers that generate files into it: a published version never gets other bytes."""

from __future__ import annotations

import re
import tarfile
from collections.abc import Mapping
from datetime import UTC, datetime
from email.utils import format_datetime
from pathlib import Path

from debian.changelog import Changelog

from openssi_build.packages import source_package

_DEBIAN = ".debian.tar.xz"


def add_revision(root: Path, pool: Path, generated: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return ``generated``, with a changelog for version ``+kN`` if ``pool`` has the tree's version with other generated files.

    Generated files are part of the source package, so that each of its packages gets the new version.
    """
    version = source_package.read_source_version(root)
    form = re.compile(rf"{re.escape(f'{version.source}_{version.version}')}(?:\+k([0-9]+))?{re.escape(_DEBIAN)}")
    tarballs = {int(match[1] or 0): path for path in pool.rglob(f"*{_DEBIAN}") if (match := form.fullmatch(path.name))}
    if not tarballs:
        return dict(generated)
    newest = max(tarballs)
    number = newest if _has(tarballs[newest], generated) else newest + 1
    return {**generated, "debian/changelog": _changelog(root, version, number)} if number else dict(generated)


def _has(tarball: Path, generated: Mapping[str, bytes]) -> bool:
    """Return True when the ``tarball`` of a source package's debian directory has the files that are generated now."""
    with tarfile.open(tarball) as tar:
        streams = {entry.name.removeprefix("./"): tar.extractfile(entry) for entry in tar if entry.isfile()}
        packed = {name: stream.read() for name, stream in streams.items() if stream and name in generated}
    return packed == generated


def _changelog(root: Path, version: source_package.SourceVersion, number: int) -> bytes:
    """Return the changelog with an entry for ``number``; its date, too, depends on nothing else."""
    text = (root / "debian/changelog").read_text(encoding="utf-8")
    newest = Changelog(text, max_blocks=1)
    entry = (
        f"{version.source} ({version.version}+k{number}) {newest.distributions}; urgency={newest.urgency}\n\n"
        "  * Keys or apt configuration of the repository have changed.\n\n"
        f" -- {newest.author}  {format_datetime(datetime.fromtimestamp(version.epoch + number, UTC))}\n\n"
    )
    return (entry + text).encode()
