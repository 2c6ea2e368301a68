"""From tables to the files of a snapshot: the indexes in each compressed form, and the signed Release files."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from functools import cache
from hashlib import sha256
from pathlib import Path

from openssi.core import files
from openssi_build.cache import read_private_file
from openssi_build.repository.formats import changelog, release
from openssi_build.repository.formats.release import ListedFile, ReleaseSigner
from openssi_build.repository.index import tables
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.index.store import COMPRESSIONS, ChunkStore
from openssi_build.settings import RepositorySettings, SuiteSettings


def write_indexes(
    staging: Path,
    edited: Mapping[str, IndexTable],
    settings: RepositorySettings,
    store: ChunkStore,
    before: Path | None,
) -> dict[str, ListedFile]:
    """Write every index in every compressed form below ``staging``; return size and hash by path, plain forms included.

    Release must list the plain form of an index though no such file exists: otherwise apt ignores the index without a
    message. Indexes with equal content are hard links to one file, those of suites also to that of the snapshot in the directory
    ``before``.
    """
    earlier = tables.read_listed_files(before, settings) if before else {}
    written: dict[tuple[str, ...], tuple[ListedFile, dict[str, ListedFile], Path]] = {}
    indexes: dict[str, ListedFile] = {}
    shared = cache(store.compressed)  # a table of packages is a part of up to four indexes
    for path, parts in tables.index_layout(settings).items():
        names = tuple(chunk.name for part in parts for chunk in edited[part].chunks)
        target = staging / path
        target.parent.mkdir(parents=True, exist_ok=True)
        if names in written:
            plain, forms, source = written[names]
            for suffix in forms:
                os.link(f"{source}.{suffix}", f"{target}.{suffix}")
        else:
            plain = store.hash_joined(names, store.text)
            effort = tables.table_form(parts[0]).effort
            compressed = shared if tables.has_stanzas(parts[0]) else store.compressed
            # Only where the cache fits: a publish without it makes all files again.
            unchanged = earlier if names in store.joined and earlier.get(path) == plain else {}
            forms = {
                suffix: _link_if_intact(f"{path}.{suffix}", before, staging, unchanged)
                or _write_form(Path(f"{target}.{suffix}"), suffix, (compressed(name, suffix, effort) for name in names))
                for suffix in settings.compress
            }
            written[names] = plain, forms, target
        indexes[path] = plain
        indexes |= {f"{path}.{suffix}": index for suffix, index in forms.items()}
    return indexes


def _link_if_intact(
    path: str, before: Path | None, staging: Path, listed: Mapping[str, ListedFile]
) -> ListedFile | None:
    """Link ``path`` of ``before`` into ``staging`` and return its entry in ``listed``; None unless it is our file with that hash."""
    content = read_private_file(f"{before}/{path}") if before and path in listed else None
    if content is None or sha256(content).hexdigest() != listed[path].sha256:
        return None
    os.link(f"{before}/{path}", staging / path)
    return listed[path]


def _write_form(target: Path, suffix: str, chunks: Iterable[bytes]) -> ListedFile:
    content = b"".join(COMPRESSIONS[suffix].join(chunks))
    files.write_file(target, content)
    return ListedFile(len(content), sha256(content).hexdigest())


def write_releases(
    staging: Path,
    indexes: Mapping[str, ListedFile],
    trees: Mapping[str, SuiteSettings],
    settings: RepositorySettings,
    signer: ReleaseSigner,
    *,
    date: int,
    valid_until: int,
    record: str,
) -> None:
    """Write Release, Release.gpg and InRelease of ``trees``, suites by prefix, below ``staging``.

    ``date`` and ``valid_until`` (0: none) are seconds since 1970; the signatures are made at ``date``. ``record`` is the SHA256
    of the snapshot.json that describes them.
    """
    for prefix, suite in trees.items():
        files_of_tree = {
            path.removeprefix(prefix): index
            for path, index in indexes.items()
            if (path.startswith(prefix) if prefix else not path.startswith("dists/"))
        }
        text = format_tree_release(
            prefix, files_of_tree, suite, settings, signer, date=date, valid_until=valid_until, record=record
        )
        (staging / prefix).mkdir(parents=True, exist_ok=True)
        files.write_file(staging / f"{prefix}Release", text)
        files.write_file(staging / f"{prefix}Release.gpg", signer.detach(text, date))
        files.write_file(staging / f"{prefix}InRelease", signer.clearsign(text, date))


def format_tree_release(
    prefix: str,
    listed: Mapping[str, ListedFile],
    suite: SuiteSettings,
    settings: RepositorySettings,
    signer: ReleaseSigner,
    *,
    date: int,
    valid_until: int,
    record: str,
) -> bytes:
    """Return the Release of the tree of ``suite`` below ``prefix``, which lists ``listed`` by path; the others are as in write_releases()."""
    fields = _release_fields(suite, settings, signer, date, valid_until, flat=not prefix)
    return release.format_release(fields | {release.RECORD_FIELD: record}, listed)


def _release_fields(
    suite: SuiteSettings,
    settings: RepositorySettings,
    signer: ReleaseSigner,
    date: int,
    valid_until: int,
    *,
    flat: bool,
) -> dict[str, str]:
    component = suite.components[0] if flat else ""
    return {
        "Origin": settings.origin,
        "Label": settings.label,
        "Suite": suite.suite,
        "Codename": suite.codename,
        changelog.FIELD: changelog.format_changelog_address(settings.uri, component) if settings.uri else "",
        "Date": release.format_date(date),
        "Valid-Until": release.format_date(valid_until) if valid_until else "",
        "NotAutomatic": "yes" if suite.not_automatic else "",
        "ButAutomaticUpgrades": "yes" if suite.but_automatic_upgrades else "",
        "Acquire-By-Hash": "yes",
        # Without ``all`` here apt ignores binary-all and prints nothing.
        "Architectures": " ".join(("all", *suite.architectures)),
        # binary-ARCH has the packages of ``all``, too. A copy by apt-mirror lacks binary-all: apt must not ask for it.
        "No-Support-for-Architecture-all": "" if flat else "Packages",
        "Components": "" if flat else " ".join(suite.components),
        "Description": settings.description,
        "Signed-By": ",".join(signer.client_fingerprints),
    }
