"""Choosing what `inv promote` publishes in another suite: whole source versions, as they were built."""

from __future__ import annotations

import fnmatch
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from openssi.core.errors import Error
from openssi_build.repository import image_versions, plan
from openssi_build.repository.formats import own_stanzas
from openssi_build.repository.formats.deb822 import LONGEST_NAME
from openssi_build.repository.formats.relations import Dependency, list_dependencies
from openssi_build.repository.image_versions import CURRENT, SUMS, ListedImages, PublishedImages
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.index.tables import has_stanzas
from openssi_build.settings import RepositorySettings

# By operator of a relation: how an installed version may compare with the one that it names, deb-control(5).
_SIGNS = {"<<": (-1,), "<=": (-1, 0), "<": (-1, 0), "=": (0,), "": (0,), ">=": (0, 1), ">": (0, 1), ">>": (1,)}


@dataclass
class Promotion:
    """The packages and boot images to publish, by ``SUITE/COMPONENT`` of the suite that gets them."""

    packages: dict[str, list[Path]] = field(default_factory=dict)
    images: dict[str, list[PublishedImages]] = field(default_factory=dict)
    stanzas: list[bytes] = field(default_factory=list)  # of the packages
    remarks: list[str] = field(default_factory=list)  # lines about what clients of that suite will not get


class _Published(NamedTuple):
    component: str
    name: str
    version: str
    architecture: str
    source: tuple[bytes, bytes]  # name and version of the source package
    stanza: bytes


def choose_packages(
    repository: Path,
    tables: Mapping[str, IndexTable],
    boot: ListedImages,
    settings: RepositorySettings,
    names: Sequence[str],
    source: str,
    to: str,
) -> Promotion:
    """Return the packages and boot images of the suite ``source`` that ``names`` mean, for the suite ``to``.

    A name is NAME, then the newest version is meant, or NAME=VERSION; ``*`` stands for any characters. With a package go all others
    of the same source version, and the source. Raises Error for a name that the suite lacks.
    """
    for suite in (source, to):
        settings.find_suite(suite)
    if source == to:
        raise Error(f"--to {to}: expected another suite than that of --from")
    published: dict[str, list[_Published]] = {}
    for package in _list_published(tables, source):
        published.setdefault(package.name, []).append(package)
    choice = Promotion()
    sources: set[tuple[bytes, bytes]] = set()
    for name in names:
        origins = _find_sources(published, name)
        images = list(_find_images(repository, boot, name, source))
        if not origins and not images:
            raise Error(f"{name}: not in {source}", hint=_describe_versions(published, name.partition("=")[0]))
        sources |= origins
        for component, version in images:
            if version.architecture in settings.find_suite(to).architectures:
                choice.images.setdefault(settings.find_place(to, component), []).append(version)
            else:
                choice.remarks.append(
                    f"left out: boot images {version.version}: {to} has no architecture {version.architecture}"
                )
    architectures = ("all", "source", *settings.find_suite(to).architectures)
    newest_versions: dict[tuple[str, str], str] = {}  # the newest version by name and architecture
    packages = [package for package in chain.from_iterable(published.values()) if package.source in sources]
    namesakes = list(_list_published(tables, to, {package.name.encode() for package in packages}))
    present = {(package.component, package.stanza) for package in namesakes}
    for package in packages:
        if package.architecture in architectures:
            if (package.component, package.stanza) not in present:
                place, path = settings.find_place(to, package.component), own_stanzas.stanza_files(package.stanza)[0][0]
                choice.packages.setdefault(place, []).append(repository / path)
                choice.stanzas.append(package.stanza)
            if package.architecture != "source":
                newest_versions[package.name, package.architecture] = package.version
        else:
            choice.remarks.append(
                f"left out: {package.name} {package.version}: {to} has no architecture {package.architecture}"
            )
    choice.remarks += _warn_of_newer(namesakes, to, newest_versions)
    choice.remarks += _warn_of_dependencies(tables, to, published, sources)
    return choice


def _warn_of_dependencies(
    tables: Mapping[str, IndexTable],
    suite: str,
    published: Mapping[str, Sequence[_Published]],
    sources: Set[tuple[bytes, bytes]],
) -> list[str]:
    """Return a line for each dependency of the ``published`` packages of ``sources`` that only others of them meet, and ``suite`` not."""
    binaries = [package for package in chain.from_iterable(published.values()) if package.architecture != "source"]
    needs = [
        (package, alternatives)
        for package in binaries
        if package.source in sources
        for alternatives in list_dependencies(package.stanza)
        if any(dependency.name in published for dependency in alternatives)
    ]
    names = {dependency.name.encode() for _, alternatives in needs for dependency in alternatives}
    offers: dict[str, list[_Published]] = {}  # of ``suite`` after the promotion
    for package in chain(_list_published(tables, suite, names), (one for one in binaries if one.source in sources)):
        offers.setdefault(package.name, []).append(package)
    lines = set()
    for package, alternatives in needs:
        if not _find_provider(package, alternatives, offers) and (
            other := _find_provider(package, alternatives, published)
        ):
            lines.add(
                f"warning: {package.name} {package.version} depends on {other.name}, and {suite} has no version that fits: "
                f"unless Debian has one, promote {other.name}={other.version} too"
            )
    return sorted(lines)


def _find_provider(
    package: _Published, alternatives: Sequence[Dependency], offers: Mapping[str, Sequence[_Published]]
) -> _Published | None:
    """Return a binary package of ``offers``, by name, that is one of the ``alternatives`` that ``package`` depends on."""
    for name, operator, version in alternatives:
        for other in reversed(offers.get(name, ())):
            fits = "all" in (package.architecture, other.architecture) or package.architecture == other.architecture
            if fits and other.architecture != "source" and len(version) <= LONGEST_NAME:
                order = plan.compare_versions(other.version, version) if version else 0
                if (order > 0) - (order < 0) in _SIGNS[operator]:
                    return other
    return None


def _warn_of_newer(packages: Iterable[_Published], suite: str, versions: Mapping[tuple[str, str], str]) -> list[str]:
    """Return a line for each of the ``packages`` of ``suite`` that is newer than the one of its name and architecture in ``versions``."""
    lines = set()
    for package in packages:
        version = versions.get((package.name, package.architecture))
        if version and plan.compare_versions(package.version, version) > 0:
            lines.add(
                f"warning: {suite} has the newer {package.name} {package.version}: its clients do not take {version}"
            )
    return sorted(lines)


def _select_suite(tables: Mapping[str, IndexTable], suite: str) -> Iterable[tuple[str, IndexTable]]:
    """Yield the tables of the packages and sources of ``suite``, each with its component."""
    for name, table in tables.items():
        codename, _, component = name.rpartition("/")[0].partition("/")
        if codename == suite and has_stanzas(name):
            yield component, table


def _list_published(
    tables: Mapping[str, IndexTable], suite: str, names: Set[bytes] | None = None
) -> Iterable[_Published]:
    """Yield the packages and sources of ``suite``: all, or those with these ``names``."""
    for component, table in _select_suite(tables, suite):
        for stanza in table.items() if names is None else chain.from_iterable(table.find(names).values()):
            name, version, architecture = (part.decode() for part in own_stanzas.stanza_identity(stanza))
            yield _Published(component, name, version, architecture, own_stanzas.stanza_source(stanza), stanza)


def _find_sources(published: Mapping[str, Sequence[_Published]], pattern: str) -> set[tuple[bytes, bytes]]:
    """Return name and version of the sources of the packages, by name, that ``pattern`` means."""
    name, _, version = pattern.partition("=")
    sources = set()
    for match in [name] if name in published else fnmatch.filter(published, name):
        packages = {package.stanza: package for package in published[match] if version in ("", package.version)}
        if packages:
            sources.add(packages[plan.sort_by_version(packages)[-1]].source)
    return sources


def _find_images(
    repository: Path, boot: ListedImages, pattern: str, suite: str
) -> Iterable[tuple[str, PublishedImages]]:
    """Yield the boot images that ``pattern`` means, by the name of their directory, each with its component."""
    name, _, version = pattern.partition("=")
    for place, versions in boot.items():
        _, codename, component, directory = place.split("/")
        image_version = version or versions[CURRENT]
        if codename == suite and fnmatch.fnmatchcase(directory, name) and image_version in versions:
            source = repository / place / image_version / "images"
            image_paths = (path for path, _ in image_versions.parse_sums((source / SUMS).read_text()))
            architecture = directory.removeprefix("netboot-")
            yield component, PublishedImages(source, (*image_paths, SUMS, f"{SUMS}.gpg"), architecture, image_version)


def _describe_versions(published: Mapping[str, Sequence[_Published]], name: str) -> str:
    versions = dict.fromkeys(f"{name}={package.version}" for package in published.get(name, ()))
    return f"there are: {', '.join(versions)}" if versions else "inv list shows the packages of each suite"
