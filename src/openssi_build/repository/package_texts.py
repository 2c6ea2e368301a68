"""Texts of packages that are published as files of their own: changelogs for `apt-get changelog`, and the manual for the web page.

They follow from the signed indexes and packages alone, so that whoever verifies a repository can make them again.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable, Iterator, Mapping, Set
from functools import cmp_to_key
from itertools import chain
from pathlib import Path

from openssi.core import files
from openssi_build.repository import plan, pool, retired
from openssi_build.repository.formats import changelog, deb, own_stanzas, release
from openssi_build.repository.formats.own_release import read_own_release
from openssi_build.repository.index import tables
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.snapshot_records import PublishChanges, Snapshot
from openssi_build.repository.suite_sections import is_shown

MANUAL = "openssi-doc"  # the package, and the directory with its pages
GUIDE = f"{MANUAL}/INSTALL.html"
_DIRECTORIES = (changelog.DIRECTORY, MANUAL)
_NAME = r"[0-9A-Za-z][0-9A-Za-z_.+~:-]{0,239}"  # as long as one in the pool
# The files, and their directories with a slash at the end.
TEXT_PATH = re.compile(
    rf"{changelog.DIRECTORY}/(?:(?:{_NAME}/){{0,3}}|(?:{_NAME}/){{3}}(?={_NAME}$).+\.changelog)|{MANUAL}/(?:{_NAME}\.html)?"
)
_FEW = 100  # changed packages, whose siblings are searched; for more, reading all is quicker
_PAGES = b"usr/share/doc/openssi/html/"

TableItems = Mapping[str, Iterable[bytes]]  # by SUITE/COMPONENT/TABLE; the first component of the first suite is first


def read_shown_items(repo: Path, snapshot: Snapshot) -> dict[str, list[bytes]]:
    """Return the stanzas and changelogs of all suites that the Releases of ``snapshot`` name."""
    suites = retired.read_suites(repo, snapshot).values()
    top = repo / snapshot.directory
    return {name: items for suite in suites for name, items in tables.read_suite_items(top, suite, is_shown).items()}


def announces_changelogs(repo: Path, snapshot: Snapshot) -> bool:
    """Return True if the Release of ``snapshot`` tells apt where changelogs are."""
    text = read_own_release(repo / snapshot.directory, "")
    return text is not None and changelog.FIELD in release.parse_release_fields(text)


def render_changelogs(items: TableItems) -> Iterator[tuple[str, str]]:
    """Yield path and text of the changelog of each version of a source: its entry, then those of its older published versions."""
    for (component, source), entries in _group_entries(items).items():
        texts: dict[str, str] = {}
        history: dict[bytes, str] = {}
        for version in sorted(sorted(entries), key=cmp_to_key(plan.compare_versions)):
            entry = entries[version]
            history.setdefault(entry.split(b"\n", 3)[3], f"{changelog.parse_entry(entry)}\n")
            texts[changelog.format_changelog_path(component, source, version)] = "\n".join(reversed(history.values()))
        yield from ((path, text) for path, text in texts.items() if TEXT_PATH.fullmatch(path))


def _group_entries(items: TableItems) -> dict[tuple[str, str], dict[str, bytes]]:
    """Return the items of Changelogs by component and source, then by the version of that; of several packages the first one's."""
    first_suite, first_component, _ = next(iter(items), "//").split("/")
    entries: dict[tuple[str, str], dict[str, bytes]] = {}
    for place in (table.removesuffix("/changelogs") for table in items if table.endswith("/changelogs")):
        by_package = {tuple(item.split(b"\n", 2)[:2]): item for item in items[f"{place}/changelogs"]}
        suite, _, component = place.partition("/")
        # The flat tree has all components of the first suite, and its clients know of none.
        components = {component, first_component} if suite == first_suite else {component}
        for stanza in (stanza for table in items if table.startswith(f"{place}/packages-") for stanza in items[table]):
            key = tuple(b"%s: %s" % (name, own_stanzas.stanza_value(stanza, name)) for name in (b"Package", b"Version"))
            if item := by_package.get(key):
                source, version = (part.decode() for part in own_stanzas.stanza_source(stanza))
                for versions in (entries.setdefault((name, source), {}) for name in components):
                    versions[version] = min(item, versions.get(version, item))
    return entries


def find_manual(items: TableItems) -> dict[str, str]:
    """Return path and SHA256 of the newest package MANUAL of the first component that has one; nothing if none has."""
    for table in (table for table in items if table.endswith("/packages-all")):
        if stanzas := [stanza for stanza in items[table] if stanza.startswith(b"Package: %s\n" % MANUAL.encode())]:
            path, _, digest = own_stanzas.stanza_files(stanzas[-1])[0]
            return {path: digest}
    return {}


def render_manual(repo: Path, items: TableItems) -> Iterator[tuple[str, str]]:
    """Yield path and text of the pages in the package that find_manual() finds; raises Error unless it is as it was signed."""
    for path, digest in find_manual(items).items():
        archive, _ = pool.load_published_file(pool.find_pool_file(repo, path), digest)
        span = deb.find_members(archive, path)[1]
        names = [name for name in deb.read_installed_files(archive, span, path)[0] if name.startswith(_PAGES)]
        for name, content in deb.read_installed_files(archive, span, path, names)[1].items():
            if TEXT_PATH.fullmatch(page := f"{MANUAL}/{name.removeprefix(_PAGES).decode('latin-1')}"):
                yield page, content.decode(errors="replace")


def render_package_texts(repo: Path, snapshot: Snapshot, items: TableItems) -> dict[str, str]:
    """Return all texts of ``snapshot``, whose tables have ``items``, by path."""
    texts = dict(render_manual(repo, items))
    return texts | dict(render_changelogs(items)) if announces_changelogs(repo, snapshot) else texts


def list_package_texts(repo: Path, snapshot: Snapshot, items: TableItems) -> set[str]:
    """Return the paths that render_package_texts() does, by Python's own library alone: the machine that signs has no other."""
    entries = _group_entries(items) if announces_changelogs(repo, snapshot) else {}
    paths = (changelog.format_changelog_path(*source, version) for source in entries for version in entries[source])
    return {*filter(TEXT_PATH.fullmatch, paths), *dict(render_manual(repo, items))}


def update_package_texts(
    repo: Path, snapshot: Snapshot, published: Mapping[str, IndexTable], changes: PublishChanges
) -> None:
    """Write the texts that ``snapshot``, with the tables ``published``, changes; ``repo`` has those of the one before."""
    shown = {name: table for name, table in published.items() if is_shown(name)}
    if any(change.package == MANUAL for change in chain(*changes)):
        write_package_texts(repo, dict(render_manual(repo, _find_items(shown, {MANUAL}))), [MANUAL])
    if not announces_changelogs(repo, snapshot):
        return
    sources = _find_changed_sources(repo, shown, changes)
    if sources is None:
        items = {name: list(table.items()) for name, table in shown.items()}
        write_package_texts(repo, dict(render_changelogs(items)), [changelog.DIRECTORY])
    elif sources:
        items = _find_items(shown, sources | _find_binaries(shown, sources))
        texts = {path: text for path, text in render_changelogs(items) if path.split("/")[3] in sources}
        components = {name.split("/")[1] for name in shown}
        paths = (
            changelog.format_changelog_path(component, source, "") for component in components for source in sources
        )
        write_package_texts(repo, texts, [path.rpartition("/")[0] for path in paths])


def _find_items(shown: Mapping[str, IndexTable], names: Set[str]) -> dict[str, list[bytes]]:
    keys = [name.encode() for name in names]
    return {name: list(chain.from_iterable(table.find(keys).values())) for name, table in shown.items()}


def _find_changed_sources(repo: Path, shown: Mapping[str, IndexTable], changes: PublishChanges) -> set[str] | None:
    """Return the sources of the binary packages of ``changes``; None if all changelogs are to be made again."""
    added, dropped = ([one for one in own if one.architecture not in ("source", "images")] for own in changes)
    if len(added) + len(dropped) > _FEW or not (repo / changelog.DIRECTORY).is_dir():
        return None
    items = _find_items(shown, {change.package for change in added})
    stanzas = chain.from_iterable(items[name] for name in items if tables.has_stanzas(name))
    sources = {own_stanzas.stanza_source(stanza)[0].decode() for stanza in stanzas}
    for change in dropped:  # its stanza is gone, but the pool names the source, if it is laid out as Debian's
        parts = "".join(change.paths[:1]).split("/")
        if len(parts) != 5 or not repo.joinpath(changelog.DIRECTORY, *parts[1:4]).is_dir():
            return None
        sources.add(parts[3])
    return sources


def _find_binaries(shown: Mapping[str, IndexTable], sources: Set[str]) -> set[str]:
    """Return the packages that name one of ``sources``; those that are called like their source need not."""
    field = re.compile(rb"\nSource:\s*(?:%s)[\s(]" % b"|".join(re.escape(source.encode()) for source in sources))
    texts = chain.from_iterable(table.texts() for name, table in shown.items() if tables.has_stanzas(name))
    stanzas = (text[: match.start()].rpartition(b"\n\n")[2] for text in texts for match in field.finditer(text))
    return {own_stanzas.stanza_value(stanza, b"Package").decode() for stanza in stanzas}


def write_package_texts(repo: Path, texts: Mapping[str, str], directories: Iterable[str] = _DIRECTORIES) -> None:
    """Make ``texts``, by path, the only ones in ``directories`` of ``repo``; files that are up to date are not touched."""
    missing = set(texts)
    tops = [files.path_below(repo, f"{name}/any").parent for name in directories]  # refuses a link
    for directory, _, names in (row for top in tops for row in os.walk(top, topdown=False)):
        paths = {directory.removeprefix(f"{repo}/") + f"/{name}" for name in names}
        for path in paths:
            if path not in texts:
                (repo / path).unlink()
            elif _has_text(f"{repo}/{path}", texts[path]):
                missing.remove(path)
        if not any(map(texts.__contains__, paths)):
            with contextlib.suppress(OSError):  # not empty
                Path(directory).rmdir()
    before = os.umask(0o022)  # a web server may serve this directory
    try:
        for path in missing:
            file = files.path_below(repo, path)
            file.parent.mkdir(parents=True, exist_ok=True)
            files.write_file(file, texts[path], durable=False)  # the next publish compares it again
    finally:
        os.umask(before)


def _has_text(path: str, text: str) -> bool:
    with open(path, "rb", buffering=0) as stream:  # noqa: PTH123 - for 10,000 files, making the Paths takes longer
        return stream.read() == text.encode()
