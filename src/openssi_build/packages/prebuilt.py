"""Packages that were built elsewhere: files, the .changes of a build, and directories of them."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Callable, Iterable, Iterator
from hashlib import sha256
from itertools import takewhile
from pathlib import Path

from debian.deb822 import Changes

from openssi.core.errors import Error
from openssi_build.project import Project
from openssi_build.repository import pool
from openssi_build.repository.formats import control, deb, deb822
from openssi_build.repository.refusals import Refusals

PACKAGES = (".deb", ".ddeb", ".udeb", ".dsc")  # Ubuntu calls packages of debug symbols .ddeb
_EXPECTED = "expected a .deb, a .dsc, a .changes or a directory of them"
_Listed = tuple[Path, Path | None]  # a package, and the .changes that lists it


def list_included_packages(project: Project) -> dict[str, list[Path]]:
    """Return the packages of the [[include]] tables by SUITE/COMPONENT; Error for a pattern that matches nothing."""
    paths: dict[str, list[Path]] = {}
    for table in project.settings.include:
        for pattern in table.files:
            matches = sorted(_find_matches(project.root, pattern, project.say))
            if not matches:
                raise Error(f"openssi.toml: include: key 'files': {pattern!r} matches no file")
            for place, packages in find_packages(project, matches, table.suite, table.component).items():
                paths[place] = list(dict.fromkeys([*paths.get(place, ()), *packages]))
    return paths


def _find_matches(root: Path, pattern: str, say: Callable[[str], None]) -> Iterator[Path]:
    """Yield the paths that ``pattern`` matches below ``root``.

    A link to a directory is followed if its name is written in the pattern; one that was found is left out, with a line.
    """
    written = [not glob.has_magic(part) for part in Path(pattern).parts]
    if "**" in Path(pattern).parts:  # of any depth: the parts after it may match anywhere
        written = list(takewhile(bool, written))
    for match in glob.glob(pattern, root_dir=root, recursive=True):  # noqa: PTH207 - Path.glob() takes no absolute pattern
        parts = Path(match).parts
        places = (at for at in range(len(parts)) if at >= len(written) or not written[at])
        links = (path for at in places if (path := root.joinpath(*parts[: at + 1])).is_symlink() and path.is_dir())
        if link := next(links, None):
            say(f"{match}: left out: {link} is a link to a directory, and not written in {pattern!r}")
        else:
            yield root / match


def find_packages(project: Project, paths: Iterable[Path], suite: str, component: str) -> dict[str, list[Path]]:
    """Return the .deb and .dsc files that ``paths`` name, each once, by SUITE/COMPONENT: see _choose_place().

    ``paths`` are packages, .changes files, and directories with all of these below them. A line is printed for each package of Debian's
    installer that is left out of a directory or a .changes. Raises Error for a path without packages, and for a file that differs from
    its .changes; for several of them after a line for each.
    """
    pairs: list[_Listed] = []
    refusals = Refusals(project.say)
    for path in paths:
        try:
            packages = _list_packages(path.absolute(), refusals)
        except Error as problem:
            refusals.note(problem)
            continue
        if not packages:
            refusals.note(Error(f"{path}: no packages in it", hint=_EXPECTED))
        for package, changes in packages:
            if package != path.absolute() and package.suffix != ".dsc" and _is_for_installer(package):
                project.say(f"{package}: left out: a package of Debian's installer")
            else:
                pairs.append((package, changes))
    refusals.raise_any()
    listed_packages = {package for package, changes in pairs if changes}
    pairs = [(package, changes) for package, changes in pairs if changes or package not in listed_packages]
    lists = dict.fromkeys(changes for _, changes in pairs)
    places = {changes: _choose_place(project, changes, suite, component) for changes in lists}
    paths_by_place: dict[str, dict[Path, None]] = {}
    for package, changes in pairs:
        paths_by_place.setdefault(places[changes], {})[package] = None
    return {place: list(packages) for place, packages in paths_by_place.items()}


def _choose_place(project: Project, changes: Path | None, suite: str, component: str) -> str:
    """Return the SUITE/COMPONENT that gets the packages of ``changes``, or those without any; Error if there is none.

    Without ``suite`` it is the one that a .changes names as its Distribution, by codename or suite, else that of builds. The first suite
    has the name of a Debian release, which says nothing: that of builds gets those, too.
    """
    repository = project.settings.repository
    if suite or changes is None or len(repository.suites) == 1:
        return repository.find_place(suite, component)
    named = re.search(rb"^Distribution:[ \t]*([!-~]+)", pool.load_file(changes)[0], re.MULTILINE | re.IGNORECASE)
    distribution = named[1].decode() if named else ""
    match = next((table for table in repository.suites if distribution in (table.codename, table.suite)), None)
    place = repository.find_place(match.codename if match and match != repository.suites[0] else "", component)
    if distribution and not match:
        project.say(f"warning: {changes}: Distribution: openssi.toml has no suite {distribution}: they go to {place}")
    return place


def _is_for_installer(path: Path) -> bool:
    try:
        archive, _ = pool.load_file(path)
        text = deb.read_control(archive, deb.find_members(archive, str(path))[0], str(path))
        text = text.decode("latin-1").encode()  # whether its encoding is accepted is decided later
        return control.is_for_installer(deb822.parse_stanza(text, str(path)))
    except Error:
        return False  # the publish refuses it, with all others


def _list_packages(path: Path, refusals: Refusals) -> list[_Listed]:
    """Return the packages that ``path`` is, lists or holds; one that a .changes in a directory lists is there twice."""
    if path.is_dir():
        files = sorted(file for file in path.rglob("*") if file.is_file())
        lists = [file for file in files if file.suffix == ".changes"]
        listed_files: list[_Listed] = [
            (file, changes) for changes in lists for file in _read_changes(changes, refusals, whole=False)
        ]
        return [*listed_files, *((file, None) for file in files if file.suffix in PACKAGES)]
    if not path.exists():
        raise Error(f"{path}: no such file", hint=_EXPECTED)
    if path.suffix == ".changes":
        return [(file, path) for file in _read_changes(path, refusals, whole=True)]
    if path.suffix not in PACKAGES:
        raise Error(
            f"{path}: not a package", hint="inv add --from takes it" if path.suffix == ".sources" else _EXPECTED
        )
    return [(path, None)]


def _read_changes(path: Path, refusals: Refusals, *, whole: bool) -> Iterator[Path]:
    """Yield the packages that a .changes lists, deb-changes(5), and note those of another size or hash; ``whole``: none may lack."""
    try:
        changes = Changes(bytes(pool.load_file(path)[0]))
        listed_files = [(path.with_name(entry["name"]), entry) for entry in changes.get("Checksums-Sha256", [])]
    except (KeyError, TypeError, ValueError):
        raise Error(f"{path}: Checksums-Sha256: expected a hash, a size and a name in each line") from None
    for file, entry in listed_files:
        if file.parent != path.parent or file.suffix not in PACKAGES:
            continue
        if os.path.lexists(file):
            content, _ = pool.load_file(file)
            if str(len(content)) != entry["size"] or sha256(content).hexdigest() != entry["sha256"]:
                refusals.note(Error(f"{file}: size or SHA256 differs from {path.name}"), file=str(file))
        elif whole:
            refusals.note(Error(f"{file}: missing, though {path.name} lists it"), file=str(file))
        else:
            continue
        yield file
