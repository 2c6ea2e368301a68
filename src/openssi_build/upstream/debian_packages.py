"""Debian's binary and source packages as its index lists them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from pathlib import Path

from debian.deb822 import Deb822

from openssi.core.run import output, run
from openssi_build.cache import hash_once, make_once_checked


@dataclass(frozen=True)
class DebianPackage:
    """One version of a binary package as the archive has it."""

    name: str
    version: str
    architecture: str
    filename: str  # last part of its path in the pool
    sha256: str
    source: str
    source_version: str
    built_using: str  # as the field of that name: sources other than its own that are in it

    @property
    def downloaded_name(self) -> str:
        """The name that apt gives the downloaded file; it has the version's epoch, which ``filename`` lacks."""
        return f"{self.name}_{self.version.replace(':', '%3a')}_{self.architecture}.deb"

    @property
    def sources(self) -> list[tuple[str, str]]:
        """The source packages that its programs come from, its own first, with their versions."""
        others = re.findall(r"(\S+) \(= (\S+)\)", self.built_using)
        return [(self.source, self.source_version), *others]


@dataclass(frozen=True)
class DebianSource:
    """One version of a source package as the archive has it."""

    name: str
    version: str
    dsc: str  # name of the .dsc
    files: dict[str, str]  # SHA256 by name, the .dsc among them
    format: str
    build_depends: str  # Build-Depends, -Arch and -Indep, as in the .dsc

    @property
    def sha256(self) -> str:
        """The SHA256 of the .dsc, which fixes all other files."""
        return self.files[self.dsc]


def parse_source(stanza: str) -> DebianSource:
    """Return the source package of a stanza of Sources."""
    fields = Deb822(stanza)
    sums = (line.split() for line in fields["checksums-sha256"].splitlines() if line)
    digest_by_name = {name: sha256 for sha256, _, name in sums}
    depends = (fields.get(key, "") for key in ("build-depends", "build-depends-arch", "build-depends-indep"))
    return DebianSource(
        name=fields["package"],
        version=fields["version"],
        dsc=next(name for name in digest_by_name if name.endswith(".dsc")),
        files=digest_by_name,
        format=fields["format"],
        build_depends=", ".join(field for field in depends if field),
    )


def read_debian_package(deb: Path, sha256: str) -> DebianPackage:
    """Return the package by the control file of ``deb``; ``sha256`` is the file's."""
    stanza = output(["dpkg-deb", "--field", deb], timeout=60).decode()
    return parse_package(f"{stanza.rstrip()}\nFilename: {deb.name}\nSHA256: {sha256}\n")


def parse_package(stanza: str) -> DebianPackage:
    """Return the package of a stanza of Packages."""
    fields = Deb822(stanza)
    source, _, bracket = fields.get("source", fields["package"]).partition(" ")
    return DebianPackage(
        name=fields["package"],
        version=fields["version"],
        architecture=fields["architecture"],
        filename=fields["filename"].rsplit("/", 1)[-1],
        sha256=fields["sha256"],
        source=source,
        source_version=bracket.strip("()") or fields["version"],
        built_using=fields.get("built-using", ""),
    )


def extract_packages(debs: Iterable[Path], directory: Path) -> None:
    """Unpack the files of all ``debs`` into ``directory``, which is made, mode 755."""
    for deb in debs:
        run(["dpkg-deb", "--extract", deb, directory], timeout=300)
    directory.chmod(0o755)


def unpack_packages(
    top: Path, debs: Sequence[Path], unpack: Callable[[Sequence[Path], Path], None] = extract_packages
) -> Path:
    """Return the tree that ``unpack`` makes of ``debs``, kept below ``top`` by their content; callers only read it."""
    digests = [hash_once(deb) for deb in debs]
    key = digests[0] if len(digests) == 1 else sha256("".join(digests).encode()).hexdigest()
    return make_once_checked(top / key[:32], partial(unpack, debs))
