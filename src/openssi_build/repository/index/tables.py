"""The indexes of a repository as tables of items, and their cache between two publishes.

There is a table for each architecture of a component: ``binary-amd64/Packages`` is the table of ``amd64`` followed by that of
``all``, so that a package is compressed once, however many indexes name it.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from hashlib import sha256
from itertools import chain
from pathlib import Path

from openssi.core import files
from openssi.core.compression import decompress_file
from openssi.core.errors import Error
from openssi_build.repository.formats import own_stanzas, release
from openssi_build.repository.formats.own_release import read_own_release
from openssi_build.repository.index.chunks import Chunk, IndexTable, TableForm
from openssi_build.repository.index.store import ChunkStore, StaleCache
from openssi_build.settings import RepositorySettings, SuiteSettings


def _split_stanzas(text: bytes) -> list[bytes]:
    return [stanza + b"\n\n" for stanza in text[:-2].split(b"\n\n")] if text else []


def _stanza_key(stanza: bytes) -> bytes:
    return stanza[9 : stanza.index(b"\n")]  # every stanza of our own making begins with "Package: "


def _split_lines(text: bytes) -> list[bytes]:
    return text.splitlines(keepends=True) if b"\r" not in text else [line + b"\n" for line in text[:-1].split(b"\n")]


def _line_key(line: bytes) -> bytes:
    return line[: line.rindex(b" ")].rstrip(b" ")


# Chunks are small, so that a change of many packages compresses little again: 100 packages of 10,000 in a seventh of the time of
# effort 4 on 512 KiB. That would make an index of 10,000 packages a quarter smaller; one of 20 packages is one chunk anyway.
# Effort 3 takes xz a third longer, for 2 % of the size.
STANZAS = TableForm(_split_stanzas, _stanza_key, 32 << 10, effort=2)
# The paths of one package are far apart, so many chunks change with it; and few clients fetch Contents.
CONTENTS = TableForm(_split_lines, _line_key, 32 << 10, effort=1)
# Part of the cache's name: with a cache of other cuts, the indexes would differ from those of a publish without cache.
CUT = " ".join(str(number) for form in (STANZAS, CONTENTS) for number in (form.target, form.effort))


def format_contents_line(path: bytes, locations: Iterable[bytes]) -> bytes:
    """Return the line of Contents for ``path``; ``locations`` are the packages that install it, as section/name."""
    return b"%-55s %s\n" % (path, b",".join(sorted(locations)))


def parse_locations(line: bytes) -> set[bytes]:
    """Return the packages that a line of Contents names."""
    return set(line[line.rindex(b" ") + 1 : -1].split(b","))


def table_form(name: str) -> TableForm:
    """Return the form of the table ``name``."""
    return CONTENTS if name.rpartition("/")[2].startswith("contents-") else STANZAS


def has_stanzas(name: str) -> bool:
    """Return True if the items of the table ``name`` are the stanzas of packages or sources."""
    return name.rpartition("/")[2].startswith(("packages-", "sources"))


def select_place(tables: Mapping[str, IndexTable], place: str) -> dict[str, IndexTable]:
    """Return the tables of a component, ``SUITE/COMPONENT``, without that in their names."""
    return {name.removeprefix(f"{place}/"): table for name, table in tables.items() if name.startswith(f"{place}/")}


def stanzas_by_place(tables: Mapping[str, IndexTable]) -> dict[str, set[bytes]]:
    """Return the stanzas of ``tables`` by component, ``SUITE/COMPONENT``."""
    stanzas: dict[str, set[bytes]] = {}
    for name, table in tables.items():
        if has_stanzas(name):
            stanzas.setdefault(name.rpartition("/")[0], set()).update(table.items())
    return stanzas


def suite_layout(suite: SuiteSettings) -> dict[str, tuple[str, ...]]:
    """Return the tables that make up each index of ``suite``, in order; paths are below the repository.

    ``binary-<arch>`` has the packages of ``all`` too, for clients and mirrors that read nothing else.
    """
    indexes: dict[str, tuple[str, ...]] = {}
    for component in suite.components:
        place = f"{suite.codename}/{component}"
        top = f"dists/{place}"
        for architecture in suite.architectures:
            indexes[f"{top}/binary-{architecture}/Packages"] = (
                f"{place}/packages-{architecture}",
                f"{place}/packages-all",
            )
        indexes[f"{top}/binary-all/Packages"] = (f"{place}/packages-all",)
        for architecture in (*suite.architectures, "all"):
            indexes[f"{top}/Contents-{architecture}"] = (f"{place}/contents-{architecture}",)
        indexes[f"{top}/source/Sources"] = (f"{place}/sources",)
        indexes[f"{top}/i18n/Translation-en"] = (f"{place}/translation",)
        indexes[f"{top}/Changelogs"] = (f"{place}/changelogs",)  # ours: apt does not request it
    return indexes


def index_layout(settings: RepositorySettings) -> dict[str, tuple[str, ...]]:
    """Return the tables that make up each index of all suites, as suite_layout() does.

    The indexes at the top serve ``deb URL ./``: they have the packages of the first suite.
    """
    first = settings.suites[0]
    places = [f"{first.codename}/{component}" for component in first.components]
    indexes = {path: parts for suite in settings.suites for path, parts in suite_layout(suite).items()}
    return indexes | {
        "Packages": tuple(
            f"{place}/packages-{architecture}" for place in places for architecture in (*first.architectures, "all")
        ),
        "Sources": tuple(f"{place}/sources" for place in places),
        "en": tuple(f"{place}/translation" for place in places),
    }


def table_names(settings: RepositorySettings) -> list[str]:
    """Return the names of all tables: ``SUITE/COMPONENT/TABLE``."""
    return list(dict.fromkeys(part for parts in index_layout(settings).values() for part in parts))


def release_trees(settings: RepositorySettings) -> dict[str, SuiteSettings]:
    """Return the suite of each tree that has a Release by its prefix: the first suite's, the flat one's, which is empty, the others'."""
    first, *others = settings.suites
    return {first.prefix: first, "": first} | {suite.prefix: suite for suite in others}


def build_tables(
    settings: RepositorySettings, store: ChunkStore, items: Mapping[str, list[bytes]]
) -> dict[str, IndexTable]:
    """Return a table for each table name, built of its sorted ``items``; a name without items gets an empty table."""
    return {name: IndexTable.build(table_form(name), items.get(name, []), store) for name in table_names(settings)}


def save_tables(path: Path, tables: Mapping[str, IndexTable]) -> None:
    """Save the names of the chunks of ``tables`` in ``path``."""
    chunks = {name: [chunk.name for chunk in table.chunks] for name, table in tables.items()}
    files.write_file(path, json.dumps(chunks, indent=0), durable=False)


def load_tables(
    path: Path, directory: Path, settings: RepositorySettings, store: ChunkStore
) -> dict[str, IndexTable] | None:
    """Return the tables that save_tables() saved, or None if their texts are not those that the Releases of ``directory`` list."""
    listed_files = read_listed_files(directory, settings)
    loaded: dict[str, IndexTable] = {}
    chunks: dict[str, Chunk] = {}
    try:
        names = json.loads(path.read_bytes())
        for index, parts in index_layout(settings).items():
            if loaded.keys() >= set(parts):
                continue
            form, joined = table_form(parts[0]), tuple(name for part in parts for name in names[part])
            if store.hash_joined(joined, partial(_load_chunk, form, store, chunks)) != listed_files[index]:
                raise StaleCache(f"{path}: not of {index}")
            store.joined.add(joined)
            loaded |= {part: IndexTable(form, tuple(chunks[name] for name in names[part]), store) for part in parts}
    except (OSError, ValueError, KeyError, TypeError, IndexError, RecursionError, StaleCache):
        store.distrust()
        return None
    store.trust(chunks)
    return loaded


def _load_chunk(form: TableForm, store: ChunkStore, chunks: dict[str, Chunk], name: str) -> bytes:
    """Put the chunk that is stored as ``name`` into ``chunks``, and return its text."""
    text = store.read_unchecked(name)
    first_line = text[: text.index(b"\n") + 1]  # it has the key of its item
    chunks[name] = Chunk(name, len(text), form.key(first_line))
    return text


def read_listed_files(directory: Path, settings: RepositorySettings) -> dict[str, release.ListedFile]:
    """Return the files that the Releases of all suites list, by path below ``directory``."""
    return {path: file for suite in settings.suites for path, file in _read_listed(directory, suite).items()}


def _read_listed(directory: Path, suite: SuiteSettings) -> dict[str, release.ListedFile]:
    """Return the files that the Release of ``suite`` lists, by path below ``directory``; none if it was never published."""
    release_text = read_own_release(directory, suite.prefix)
    return (
        {suite.prefix + name: file for name, file in release.parse_listed_files(release_text).items()}
        if release_text
        else {}
    )


def _read_plain(directory: Path, path: str, listed: Mapping[str, release.ListedFile]) -> bytes:
    """Return the text of a published index, read from any compressed form present and checked against Release."""
    for suffix in ("xz", "zst", "gz"):
        source = directory / f"{path}.{suffix}"
        if not source.exists():
            continue
        text = decompress_file(source)
        if path in listed and sha256(text).hexdigest() != listed[path].sha256:
            raise Error(
                f"{source}: damaged: its hash is not the one in Release", hint="inv rollback to an older snapshot"
            )
        return text
    if path in listed and listed[path].size:
        raise Error(
            f"{directory / path}: Release lists it, but no compressed form of it exists",
            hint="inv rollback to an older snapshot",
        )
    return b""


def read_stanzas(directory: Path, index: str) -> list[bytes]:
    """Return the stanzas of the top-level index ``Packages`` or ``Sources`` of ``directory``, sorted by name, then version."""
    release_text = read_own_release(directory, "")
    if release_text is None:
        return []
    listed_files = release.parse_listed_files(release_text)
    return STANZAS.split(_read_plain(directory, index, listed_files))


def read_published_tables(directory: Path, settings: RepositorySettings, store: ChunkStore) -> dict[str, IndexTable]:
    """Rebuild the tables from the published ``directory``, a repository or a snapshot; those of a suite that it lacks are empty."""
    items: dict[str, list[bytes]] = {name: [] for name in table_names(settings)}
    for suite in settings.suites:
        items |= read_suite_items(directory, suite)
    return build_tables(settings, store, items)


def read_suite_items(
    directory: Path, suite: SuiteSettings, select: Callable[[str], bool] = bool
) -> dict[str, list[bytes]]:
    """Return the items of each table of ``suite`` in the published ``directory``, as far as its Release lists the indexes.

    ``select`` chooses tables by their names.
    """
    listed_files = _read_listed(directory, suite)
    items: dict[str, list[bytes]] = {}
    for path, (table, *more) in suite_layout(suite).items():
        if not select(table) or path not in listed_files or (not more and items.get(table)):
            continue
        items.setdefault(table, [])
        for item in table_form(table).split(_read_plain(directory, path, listed_files)):
            if not more or own_stanzas.stanza_value(item, b"Architecture") != b"all":
                items[table].append(item)
    return items


def find_suite_items(
    tables: Mapping[str, IndexTable], suite: SuiteSettings, select: Callable[[str], bool], keys: Sequence[bytes]
) -> dict[str, list[bytes]]:
    """Return the items with these ``keys`` of each table of ``suite``, like read_suite_items(), but from ``tables``."""
    names = filter(select, (parts[0] for parts in suite_layout(suite).values()))
    return {name: list(chain.from_iterable(tables[name].find(keys).values())) for name in names}
