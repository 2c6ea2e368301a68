"""Comparing the packages of a repository with what is built here from their sources, or with Debian's own."""

from __future__ import annotations

import tarfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from openssi.core import files
from openssi.core.digests import hash_file
from openssi.core.errors import Error
from openssi_build.packages.archive_keyring import remake_keyring_package
from openssi_build.packages.reproduce import compare_files
from openssi_build.packages.source_rebuild import rebuild_source
from openssi_build.project import Project
from openssi_build.rebuild.published import PublishedRepository
from openssi_build.repository import plan
from openssi_build.repository.formats import own_stanzas
from openssi_build.repository.keyring_package import KEYRING_PACKAGE
from openssi_build.upstream.debian_packages import DebianPackage, parse_package, parse_source


class Verdict(NamedTuple):
    """The comparison of one package, or of the boot images."""

    package: str
    version: str
    difference: str  # the first one, or the reason why there is nothing to compare with; empty: bit-identical


class _PublishedPackage(NamedTuple):
    path: str
    package: DebianPackage


def compare_packages(
    project: Project, repository: PublishedRepository, directory: Path, only: str = ""
) -> Iterator[Verdict]:
    """Yield the verdict on the newest version of each package; with ``only``, of those from the source package of that name.

    Packages whose source is published are built below ``directory``; the others must be those of Debian's mirror.
    """
    sources = {own_stanzas.stanza_identity(stanza)[:2]: stanza for stanza in repository.read_stanzas("source/Sources")}
    built: dict[bytes, list[_PublishedPackage]] = {}
    for published in _read_newest_packages(project, repository):
        package = published.package
        if only in ("", package.source):
            stanza = sources.get((package.source.encode(), package.source_version.encode()))
            if stanza is None and package.name == KEYRING_PACKAGE:
                yield Verdict(package.name, package.version, _compare_keyring(repository, published, directory))
            elif stanza is None:
                yield Verdict(package.name, package.version, _compare_with_debian(project, package))
            else:
                built.setdefault(stanza, []).append(published)
    for stanza, packages in built.items():
        yield from _compare_with_rebuild(project, repository, stanza, packages, directory)


def _read_newest_packages(project: Project, repository: PublishedRepository) -> Iterator[_PublishedPackage]:
    by_name: dict[bytes, list[bytes]] = {}
    for stanza in repository.read_stanzas(f"binary-{project.architecture}/Packages"):
        by_name.setdefault(own_stanzas.stanza_identity(stanza)[0], []).append(stanza)
    for _, stanzas in sorted(by_name.items()):
        newest = plan.sort_by_version(stanzas)[-1]
        yield _PublishedPackage(own_stanzas.stanza_files(newest)[0][0], parse_package(newest.decode()))


def _compare_keyring(repository: PublishedRepository, published: _PublishedPackage, directory: Path) -> str:
    """Return the difference of the keyring package from one with its keys, source and pin, and the scripts of this toolchain."""
    path, package = published
    theirs = repository.fetch_file(path, package.sha256, directory / "published" / package.filename)
    ours = remake_keyring_package(theirs, directory / KEYRING_PACKAGE)
    is_same = hash_file(ours) == package.sha256
    return "" if is_same else describe_difference(repository, path, package.sha256, ours, directory / "published")


def _compare_with_debian(project: Project, package: DebianPackage) -> str:
    """Return the difference of a package without a published source from Debian's of that version."""
    for debian in project.apt().versions(package.name):
        if debian.version == package.version:
            return "" if debian.sha256 == package.sha256 else "not the file that Debian has of this version"
    return "no source is published, and Debian's mirror does not have this version"


def _compare_with_rebuild(
    project: Project,
    repository: PublishedRepository,
    stanza: bytes,
    packages: Sequence[_PublishedPackage],
    directory: Path,
) -> Iterator[Verdict]:
    source = parse_source(stanza.decode())
    project.say(f"{source.name} {source.version}: building it again")
    try:
        place = files.path_below(directory, source.name)
        for path, _, digest in own_stanzas.stanza_files(stanza):
            repository.fetch_file(path, digest, place / Path(path).name)
        built = {deb.name: deb for deb in rebuild_source(project, source, place)}
    except Error as problem:
        for _, package in packages:
            yield Verdict(package.name, package.version, str(problem))
        return
    for path, package in packages:
        difference = ""
        ours = built.get(package.filename)
        if ours is None:
            difference = "the source does not make it"
        elif hash_file(ours) != package.sha256:
            difference = describe_difference(repository, path, package.sha256, ours, directory / "published")
        yield Verdict(package.name, package.version, difference)


def describe_difference(repository: PublishedRepository, path: str, digest: str, ours: Path, directory: Path) -> str:
    """Return the first difference of the published file at ``path`` from ``ours``; it is put into ``directory``."""
    try:
        lines = compare_files(repository.fetch_file(path, digest, directory / ours.name), ours)
    except (Error, tarfile.TarError) as problem:
        return f"differs, and cannot be read: {problem}"
    # The checksums of the files in a package only follow from them.
    return next((line for line in lines if not line.startswith("control.tar: ./md5sums: ")), lines[0])
