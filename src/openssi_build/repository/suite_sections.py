"""The suites as the web page shows them: packages with versions, dependencies and changes, sources, boot images."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from openssi.core import files
from openssi_build import client_files
from openssi_build.repository import image_versions, plan
from openssi_build.repository.formats import changelog, deb822, own_stanzas
from openssi_build.repository.image_versions import CURRENT, SUMS
from openssi_build.repository.index import tables
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.settings import RepositorySettings, SuiteSettings

_RELATIONS = (
    "Pre-Depends",
    "Depends",
    "Recommends",
    "Suggests",
    "Enhances",
    "Breaks",
    "Conflicts",
    "Replaces",
    "Provides",
)
_RELATIONS_OF_SOURCE = ("Build-Depends", "Build-Depends-Arch", "Build-Depends-Indep")


class PackageFile(NamedTuple):
    """A version of a package for an architecture."""

    version: str
    architecture: str  # or ``source``
    size: str  # for a source, the sum of its files
    path: str  # of the .deb or the .dsc


@dataclass(frozen=True)
class ListedPackage:
    """A binary or source package with all its versions; the other fields are those of the newest one."""

    name: str
    about: str  # the short description; empty for a source
    source: str  # the name of its source package
    files: Sequence[PackageFile]  # newest version first
    relations: Mapping[str, str]  # by field
    changes: str = ""  # the newest entry of its changelog
    same_changes: str = ""  # the package before it that has the same


@dataclass(frozen=True)
class BootImages:
    """The current boot images of an architecture."""

    architecture: str
    version: str
    directory: str  # below the repository, with a slash at the end
    names: frozenset[str]


@dataclass(frozen=True)
class SuiteSection:
    """A suite on the page. Its packages are described when they are asked for: one page of many needs little memory."""

    suite: SuiteSettings
    client_source: str  # the .sources file
    preference: str
    packages: Mapping[str, Sequence[bytes]]  # stanzas by name, sorted
    sources: Mapping[str, Sequence[bytes]]
    changelogs: Mapping[tuple[bytes, bytes], bytes]  # items by package and version
    images: Sequence[BootImages]
    package_count: int  # of names, also of those that were not read
    source_count: int

    def list_packages(self, names: Sequence[str] = ()) -> list[ListedPackage]:
        """Return those of the packages ``names`` that the suite has, by default all."""
        rows = []
        firsts: dict[str, str] = {}  # the first package with these changes: all of a source have the same
        for name in filter(self.packages.__contains__, names or self.packages):
            package = describe_package(name, self.packages[name])
            item = self.changelogs.get((name.encode(), package.files[0].version.encode()))
            text = changelog.parse_entry(item) if item else ""
            same = firsts.setdefault(text, name) if text else name
            first = same == name
            rows.append(replace(package, changes=text if first else "", same_changes="" if first else same))
        return rows

    def list_sources(self, names: Sequence[str] = ()) -> list[ListedPackage]:
        """Return those of the source packages ``names`` that the suite has, by default all."""
        return [describe_package(name, self.sources[name]) for name in names or self.sources if name in self.sources]


def format_size(count: float) -> str:
    """Return ``count`` bytes in a readable unit."""
    for unit in ("B", "kB", "MB"):
        if count < 1000:
            return f"{count:.0f} {unit}"
        count /= 1000
    return f"{count:.1f} GB"


def is_shown(table: str) -> bool:
    """Return True if a section shows the items of the table with this name."""
    return tables.has_stanzas(table) or table.endswith("/changelogs")


def read_section(repo: Path, snapshot: Snapshot, suite: SuiteSettings, settings: RepositorySettings) -> SuiteSection:
    """Return the section of ``suite`` in ``snapshot``, of which only the Releases, the indexes and SHA256SUMS are read."""
    items = tables.read_suite_items(repo / snapshot.directory, suite, is_shown)
    return make_section(repo, snapshot, suite, settings, items)


def make_section(
    repo: Path, snapshot: Snapshot, suite: SuiteSettings, settings: RepositorySettings, items: Mapping[str, list[bytes]]
) -> SuiteSection:
    """Return the section of ``suite`` in ``snapshot`` with the ``items`` of the tables that are shown; only SHA256SUMS are read."""
    by_kind: dict[str, dict[str, list[bytes]]] = {"packages": {}, "sources": {}, "changelogs": {}}
    for table, own in items.items():
        by_name = by_kind[table.rpartition("/")[2].partition("-")[0]]
        for item in own:
            by_name.setdefault(own_stanzas.stanza_value(item, b"Package").decode(), []).append(item)
    changelogs = chain.from_iterable(by_kind["changelogs"].values())
    return SuiteSection(
        suite,
        client_files.render_sources(settings, suite),
        client_files.render_preferences(settings, suite),
        dict(sorted(by_kind["packages"].items())),
        dict(sorted(by_kind["sources"].items())),
        {
            (own_stanzas.stanza_value(item, b"Package"), own_stanzas.stanza_value(item, b"Version")): item
            for item in changelogs
        },
        [
            _read_images(repo, place, version)
            for place, version in sorted(snapshot.current.items())
            if place.startswith(suite.prefix)
        ],
        len(by_kind["packages"]),
        len(by_kind["sources"]),
    )


def describe_package(name: str, stanzas: Iterable[bytes]) -> ListedPackage:
    """Return the package ``name``, of which ``stanzas`` are all versions, without its changes."""
    ordered = plan.sort_by_version(stanzas)[::-1]
    newest = ordered[0]
    fields = deb822.parse_stanza(newest, name)
    of_source = own_stanzas.stanza_identity(newest)[2] == b"source"
    return ListedPackage(
        name,
        "" if of_source else own_stanzas.stanza_value(newest, b"Description").decode(),
        own_stanzas.stanza_source(newest)[0].decode(),
        [_describe_file(stanza) for stanza in ordered],
        {
            field: " ".join(fields[field.encode()].decode().split())
            for field in (_RELATIONS_OF_SOURCE if of_source else _RELATIONS)
            if field.encode() in fields
        },
    )


def _describe_file(stanza: bytes) -> PackageFile:
    _, version, architecture = (part.decode() for part in own_stanzas.stanza_identity(stanza))
    pool_files = own_stanzas.stanza_files(stanza)
    return PackageFile(version, architecture, format_size(sum(size for _, size, _ in pool_files)), pool_files[0][0])


def sums_path(place: str, version: str) -> str:
    """Return the path of the SHA256SUMS of a version of boot images."""
    return f"{place}/{version}/images/{SUMS}"


def _read_images(repo: Path, place: str, version: str) -> BootImages:
    sums = files.path_below(repo, sums_path(place, version)).read_text(errors="replace")
    names = frozenset(name for name, _ in image_versions.parse_sums(sums))
    return BootImages(place.rpartition("/netboot-")[2], version, f"{place}/{CURRENT}/images/", names)
