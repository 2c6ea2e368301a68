"""Derived packages: a Debian source package with our patches, versioned to sort below Debian's own.

Source and binaries are built in a clean chroot of the suite and kept by content in ``cache/derived/<key>/``.
"""

from __future__ import annotations

import hashlib
import json
import re
import shutil
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from email.utils import format_datetime, parsedate_to_datetime
from pathlib import Path

from debian.changelog import Changelog
from debian.deb822 import Deb822

from openssi.core.digests import hash_file
from openssi.core.errors import CommandError, Error
from openssi_build.cache import make_once_checked
from openssi_build.packages.buildinfo import SUFFIX, settle_buildinfo
from openssi_build.packages.building import BUILD_TOOLS, give_to_builder, parse_build_dependencies, run_buildpackage
from openssi_build.packages.recipes import Derivation, Recipe, derived_version, read_derivations
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot
from openssi_build.upstream.debian_packages import DebianSource

# Part of the key of every build: raise it when _build() changes its result.
_RECIPE = 2


@dataclass(frozen=True)
class DerivedResult:
    """The files of the derived packages, and a line for each package that failed."""

    files: list[Path] = field(default_factory=list)  # .deb, .dsc and the files of the .dsc, sorted
    problems: list[str] = field(default_factory=list)  # one line each


def build_derived_packages(project: Project, *, strict: bool = False) -> DerivedResult:
    """Build every derived package of the checkout that the cache lacks; return files and problems.

    A source that the mirror does not have, a patch that does not apply or a build that fails becomes a problem,
    and the others are built; with ``strict`` it is raised as Error.
    """
    result = DerivedResult()
    for derivation in read_derivations(project.root):
        try:
            result.files.extend(build_derived_package(project, derivation))
        except Error as problem:
            if strict:
                raise
            result.problems.append(f"derived package {derivation.name} is left out: {problem}")
    result.files.sort()
    return result


def make_derived_packages(project: Project, *, strict: bool = False) -> None:
    """Build the derived packages as build_derived_packages() does; print their files, and a warning for each problem."""
    result = build_derived_packages(replace(project, strict=strict), strict=strict)
    for line in (*map(str, result.files), *(f"warning: {problem}" for problem in result.problems)):
        project.say(line)


def build_derived_package(project: Project, derivation: Derivation) -> list[Path]:
    """Return source and binary files of one derived package, built where the cache lacks it; raises Error naming the failed step."""
    apt = project.apt()
    recipe = derivation.recipe
    source = apt.show_source(f"{derivation.name}={recipe.version}" if recipe.version else derivation.name)
    if source.format != "3.0 (quilt)":
        raise Error(f"{source.name} {source.version}: source format {source.format}: only 3.0 (quilt) takes patches")
    maintainer = _maintainer(project.sources)
    packages = [
        *BUILD_TOOLS,
        *parse_build_dependencies(source.build_depends, project.architecture, recipe.build_profiles),
    ]
    key = _key(derivation, source, project.suite, project.architecture, packages, maintainer)

    def make(directory: Path) -> None:
        project.say(f"{source.name} {source.version}: building with {len(derivation.every_patch)} patch(es) of ours")
        dsc = apt.fetch_source(source)
        tarball = project.chroot_base(packages)
        log = project.log / f"derived-{source.name}.log"
        log.unlink(missing_ok=True)

        def attempt() -> None:
            with Chroot(tarball) as chroot:
                _build(chroot, dsc, source, derivation, maintainer, directory, log)

        try:
            attempt()
        except _BuildError as problem:
            # Test suites measure time: a build that fails on a loaded machine is tried again.
            project.say(f"{problem.message}; trying again")
            log.rename(log.with_suffix(".first.log"))
            attempt()

    return sorted(make_once_checked(project.cache / "derived" / key, make, project.say).iterdir())


def _key(
    derivation: Derivation,
    source: DebianSource,
    suite: str,
    architecture: str,
    packages: Sequence[str],
    maintainer: str,
) -> str:
    """Return the name of the build in the cache: source package, recipe, patches, chroot and this code."""
    recipe = derivation.recipe
    content = json.dumps([
        _RECIPE, source.sha256, suite, architecture, sorted(packages), maintainer,
        [recipe.revision, recipe.change, recipe.build_profiles, recipe.build_options],
        [(patch.name, hash_file(patch)) for patch in derivation.every_patch],
    ])  # fmt: skip
    return f"{source.name}-{hashlib.sha256(content.encode()).hexdigest()[:16]}"


class _BuildError(Error):
    """dpkg-buildpackage failed."""


def _build(
    chroot: Chroot, dsc: Path, source: DebianSource, derivation: Derivation, maintainer: str, directory: Path, log: Path
) -> None:
    """Build the package in ``chroot`` and copy the files that it makes into ``directory``."""
    for name in source.files:
        chroot.copy_in(dsc.parent / name, f"build/{name}")
    # apt has checked the files against the signed index.
    argv = ["dpkg-source", "--no-check", "--skip-patches", "--extract", source.dsc, "source"]
    chroot.run(argv, cwd="/build", log_to=log, timeout=600)
    tree = chroot.path / "build" / "source"
    _apply(chroot, tree, derivation, log)
    version = _add_changelog(tree / "debian" / "changelog", derivation.recipe, maintainer)
    give_to_builder(chroot)
    try:
        run_buildpackage(chroot, "/build/source", "full", _environment(derivation.recipe), log)
    except CommandError as problem:
        raise _BuildError(f"{version}: does not build: exit status {problem.status}", hint=f"see {log}") from None
    _collect(chroot, source.name, version, directory)


def _environment(recipe: Recipe) -> dict[str, str]:
    """Return the variables of dpkg-buildpackage; a profile such as nocheck is an option too."""
    options = ["noautodbgsym", *recipe.build_profiles, *recipe.build_options]
    return {
        "DEB_BUILD_OPTIONS": " ".join(options),
        "DEB_BUILD_PROFILES": " ".join(recipe.build_profiles),
    }


def _apply(chroot: Chroot, tree: Path, derivation: Derivation, log: Path) -> None:
    """Apply Debian's series, then ours patch by patch, so that the one that does not apply can be named."""
    series = tree / "debian" / "patches" / "series"
    series.parent.mkdir(exist_ok=True)
    chroot.run(["dpkg-source", "--before-build", "source"], cwd="/build", log_to=log, timeout=600)
    for patch in derivation.patches:
        shutil.copyfile(patch, series.parent / patch.name)
        before = series.read_text() if series.exists() else ""
        series.write_text(f"{before.rstrip()}\n{patch.name}\n".lstrip())
        # dpkg-source is silent about a patch that does not fit, and leaves it out.
        _patch(chroot, f"debian/patches/{patch.name}", derivation.name, log, "--dry-run")
        chroot.run(["dpkg-source", "--before-build", "source"], cwd="/build", log_to=log, timeout=600)
    if derivation.debian:
        chroot.copy_in(derivation.debian, f"build/{derivation.debian.name}")
        _patch(chroot, f"../{derivation.debian.name}", derivation.name, log)


def _patch(chroot: Chroot, patch: str, source: str, log: Path, *options: str) -> None:
    """Apply ``patch``, a path as seen from the source; raises Error if a line of it does not fit."""
    argv = [
        "patch",
        "--batch",
        "--forward",
        "--no-backup-if-mismatch",
        "--strip=1",
        "--fuzz=0",
        f"--input={patch}",
        *options,
    ]
    try:
        chroot.run(argv, cwd="/build/source", log_to=log, timeout=600)
    except CommandError:
        raise Error(
            f"{Path(patch).name}: no longer applies to Debian's {source}", hint=f"refresh it; see {log}"
        ) from None


def _maintainer(root: Path) -> str:
    """Return the maintainer of our own source package, who answers for the derived ones too."""
    with (root / "debian" / "control").open(encoding="utf-8") as stream:
        return str(Deb822(stream)["Maintainer"])


def _add_changelog(path: Path, recipe: Recipe, maintainer: str) -> str:
    """Put our entry on top of Debian's changelog, dated a minute a revision after Debian's; return the version."""
    changelog = Changelog(path.read_text("utf-8"), strict=False)
    last = changelog[0]
    version = derived_version(str(last.version), recipe.revision)
    date: datetime = parsedate_to_datetime(last.date or "") + timedelta(minutes=recipe.revision)
    changelog.new_block(
        package=changelog.package,
        version=version,
        distributions=last.distributions,
        urgency="medium",
        author=maintainer,
        date=format_datetime(date),
        changes=["", f"  * {recipe.change.strip()}", ""],
    )
    path.write_text(str(changelog), "utf-8")
    return version


def _collect(chroot: Chroot, name: str, version: str, directory: Path) -> None:
    """Copy .dsc, its files, the .debs and the .buildinfo from /build of ``chroot`` into ``directory``, which is made."""
    upstream = version.partition(":")[2] or version
    directory.mkdir()
    dsc = chroot.copy_out(f"/build/{name}_{upstream}.dsc", directory)
    file_names = re.findall(r"^ [0-9a-f]{64} \d+ (\S+)$", dsc.read_text(), re.MULTILINE)
    built = [path.name for pattern in ("*.deb", f"*{SUFFIX}") for path in (chroot.path / "build").glob(pattern)]
    for file in (*file_names, *built):
        chroot.copy_out(f"/build/{file}", directory)
    for path in directory.glob(f"*{SUFFIX}"):
        settle_buildinfo(path)
