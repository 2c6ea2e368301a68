"""The plan of a publish: all changes are decided, and all errors raised, before anything is written."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from functools import cmp_to_key
from itertools import pairwise
from pathlib import Path

from openssi.core.errors import Error
from openssi_build.repository import pool
from openssi_build.repository.formats import deb, deb822, own_stanzas
from openssi_build.repository.index import tables
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.index.tables import has_stanzas
from openssi_build.repository.pool import IncomingFile, IncomingPackage
from openssi_build.settings import RepositorySettings

OTHER_BYTES = (
    "a published version never changes: raise the version, for our own packages by dch -i in debian/changelog or revision in "
    "packaging/derived/*/recipe.toml; while nobody uses the repository: inv build-repo --fresh"
)


_Stanzas = dict[str, dict[bytes, list[bytes]]]  # by the name of a table, then of a package


@dataclass
class PackagePlan:
    """The new items of each table by key, and the packages that are added and dropped."""

    changes: dict[str, dict[bytes, list[bytes]]] = field(default_factory=dict)
    added: list[IncomingPackage] = field(default_factory=list)
    dropped: list[bytes] = field(default_factory=list)  # stanzas
    skipped: list[IncomingPackage] = field(
        default_factory=list
    )  # older than the versions that are kept, so not published

    def extend(self, other: PackagePlan) -> None:
        """Take over what ``other`` adds, drops and skips, without the entries that its edited tables have."""
        self.added += [package.without_entries() for package in other.added]
        self.dropped += other.dropped
        self.skipped += other.skipped


def sort_by_version(stanzas: Iterable[bytes]) -> list[bytes]:
    """Return ``stanzas`` of one package, oldest version first."""
    return sorted(stanzas, key=cmp_to_key(_compare_stanzas))


def compare_versions(one: str, other: str) -> int:
    """Compare two versions as dpkg does: negative if ``one`` is older, 0 if they are equal."""
    from debian.debian_support import version_compare

    return int(version_compare(one, other))


def _compare_stanzas(one: bytes, other: bytes) -> int:
    return compare_versions(*(own_stanzas.stanza_value(stanza, b"Version").decode() for stanza in (one, other)))


def _refuse_equal_versions(ordered: Sequence[bytes], new: Mapping[bytes, IncomingPackage]) -> None:
    """Raise Error if clients take a package of ``new``, by stanza, for another one of ``ordered``, oldest version first.

    To dpkg 1.0, 01.0 and 1.0-0 are one version, and so is 1.0 for ``all`` and for an architecture.
    """
    for one, other in pairwise(ordered):
        package, published = (new.get(other), one) if other in new else (new.get(one), other)
        if package and _compare_stanzas(one, other) == 0:
            name, version, architecture = (part.decode() for part in package.identity)
            same = b" ".join(own_stanzas.stanza_identity(published)).decode()
            raise Error(
                f"{package.incoming[0].origin}: {name} {version} {architecture}: clients take it for {same}, which has other content",
                hint=OTHER_BYTES,
            )


def table_name(architecture: bytes) -> str:
    """Return the name of the table that has the packages of ``architecture`` (``source`` for source packages)."""
    return "sources" if architecture == b"source" else f"packages-{architecture.decode()}"


def plan_packages(
    repository: Path, current: dict[str, IndexTable], packages: Sequence[IncomingPackage], settings: RepositorySettings
) -> PackagePlan:
    """Return the plan that adds ``packages`` to the ``current`` tables of a component, and drops all but the newest ``keep`` versions of each.

    Raises Error when a version is there with other bytes.
    """
    plan = PackagePlan()
    by_table: dict[str, dict[bytes, list[IncomingPackage]]] = {}
    for package in packages:
        name, _, architecture = package.identity
        by_table.setdefault(table_name(architecture), {}).setdefault(name, []).append(package)
    for table, new in by_table.items():
        plan.changes[table] = {}
        for name, old in current[table].find(new).items():
            stanzas = _merge_versions(plan, old, new[name], settings.keep)
            if stanzas is not None:
                plan.changes[table][name] = stanzas
    changed = {name for table, items in plan.changes.items() if table.startswith("packages-") for name in items}
    if changed:
        published = {table: items.find(changed) for table, items in current.items() if table.startswith("packages-")}
        _drop_replaced(plan, published, settings.keep)
        _plan_texts(plan, published, current)
    _plan_contents(repository, plan, current)
    plan.changes = {table: changes for table, changes in plan.changes.items() if changes}
    return plan


def plan_removal(
    repository: Path, current: dict[str, IndexTable], identities: Set[tuple[bytes, bytes, bytes]]
) -> PackagePlan:
    """Return the plan that takes the packages ``identities`` (name, version, architecture) out of the ``current`` tables of a component."""
    plan = PackagePlan()
    names = {name for name, _, _ in identities}
    published = {table: items.find(names) for table, items in current.items() if table.startswith("packages-")}
    for table, stanzas_by_name in (published | {"sources": current["sources"].find(names)}).items():
        for name, stanzas in stanzas_by_name.items():
            remaining = [stanza for stanza in stanzas if own_stanzas.stanza_identity(stanza) not in identities]
            if remaining != stanzas:
                plan.changes.setdefault(table, {})[name] = remaining
                plan.dropped += [stanza for stanza in stanzas if stanza not in remaining]
    _plan_texts(plan, published, current)
    _plan_contents(repository, plan, current)
    plan.changes = {table: changes for table, changes in plan.changes.items() if changes}
    return plan


def check_names(packages: Iterable[tuple[bytes, str]], allowed: Sequence[str]) -> None:
    """Raise Error unless ``allowed`` has the name of each of ``packages``, given with its place; ``lib*`` allows a beginning.

    Clients prefer whatever is published to Debian's package of that name. So a name must be known before.
    """
    names = {name.encode() for name in allowed if not name.endswith("*")}
    beginnings = tuple(name[:-1].encode() for name in allowed if name.endswith("*"))
    unknown: dict[bytes, str] = {}
    for name, place in packages:
        if name not in names and not name.startswith(beginnings):
            unknown.setdefault(name, place)
    if unknown:
        (name, place), *others = unknown.items()
        more = f"; nor are {', '.join(other.decode() for other, _ in others)}" if others else ""
        raise Error(
            f"{place}: package {name.decode()} is not one of ours: clients would prefer it to Debian's{more}",
            hint="to publish it, add its name to packages of [repository] in openssi.toml",
        )


def refuse_essential(packages: Iterable[IncomingPackage], accepted: Collection[str]) -> None:
    """Raise Error for an essential package of ``packages`` whose name is not ``accepted``."""
    for package in packages:
        name = package.identity[0].decode()
        if re.search(rb"\nEssential:\s*[Yy]", package.stanza) and name not in accepted:
            raise Error(
                f"{package.incoming[0].origin}: {name} is Essential: every client would install it with its next upgrade",
                hint=deb822.ACCEPT_HINT,
            )


def _merge_versions(plan: PackagePlan, old: list[bytes], new: list[IncomingPackage], keep: int) -> list[bytes] | None:
    """Return the new stanzas of one package name, oldest version first, or None when nothing changes."""
    stanza_by_identity = {own_stanzas.stanza_identity(stanza): stanza for stanza in old}
    new_by_stanza: dict[bytes, IncomingPackage] = {}
    for package in new:
        before = stanza_by_identity.get(package.identity)
        if before is None:
            stanza_by_identity[package.identity] = package.stanza
            new_by_stanza[package.stanza] = package
        elif _stanza_hash(before) != _stanza_hash(package.stanza):
            raise _other_bytes(package, before, new_by_stanza.get(before))
    if not new_by_stanza:
        return None
    ordered = sort_by_version(stanza_by_identity.values())
    _refuse_equal_versions(ordered, new_by_stanza)
    newest = ordered[-keep:]
    for stanza in ordered[:-keep]:
        if stanza in new_by_stanza:
            plan.skipped.append(new_by_stanza[stanza])
        else:
            plan.dropped.append(stanza)
    plan.added += [new_by_stanza[stanza] for stanza in newest if stanza in new_by_stanza]
    return None if newest == old else newest


def _drop_replaced(plan: PackagePlan, published: _Stanzas, keep: int) -> None:
    """Count the versions of ``all`` and of an architecture together: clients see both under one name.

    ``published`` has the stanzas of each changed name before this publish.
    """
    new = {package.stanza: package for package in plan.added}
    merged = {table: items | plan.changes.get(table, {}) for table, items in published.items()}
    common = merged.pop("packages-all")
    for name in filter(common.get, common):
        others = {table: items[name] for table, items in merged.items() if items[name]}
        newest = {}
        for table, items in others.items():
            ordered = sort_by_version([*items, *common[name]])
            _refuse_equal_versions(ordered, new)
            newest[table] = set(ordered[-keep:])
        for table, items in others.items():
            _keep_stanzas(plan, new, table, name, items, newest[table])
        if len(others) == len(merged):  # else an architecture has no other versions than those of ``all``
            _keep_stanzas(plan, new, "packages-all", name, common[name], set().union(*newest.values()))
        for table, before in published.items():
            if plan.changes.get(table, {}).get(name) == before[name]:
                del plan.changes[table][name]  # the new package is skipped
    plan.added = [package for package in plan.added if package.stanza in new]


def _keep_stanzas(
    plan: PackagePlan,
    new: dict[bytes, IncomingPackage],
    table: str,
    name: bytes,
    items: list[bytes],
    kept_stanzas: set[bytes],
) -> None:
    """Take the stanzas that are not in ``kept_stanzas`` out of the table, and the packages that are skipped so out of ``new``."""
    if kept_stanzas.issuperset(items):
        return
    plan.changes.setdefault(table, {})[name] = [stanza for stanza in items if stanza in kept_stanzas]
    for stanza in items:
        if stanza in kept_stanzas:
            continue
        if stanza in new:
            plan.skipped.append(new.pop(stanza))
        else:
            plan.dropped.append(stanza)


def _stanza_hash(stanza: bytes) -> str:
    return own_stanzas.stanza_files(stanza)[0][2]


def _other_bytes(package: IncomingPackage, before: bytes, other_package: IncomingPackage | None) -> Error:
    name, version, architecture = (part.decode() for part in package.identity)
    path, _, digest = own_stanzas.stanza_files(before)[0]
    place = str(other_package.incoming[0].origin) if other_package else f"the published {path}"
    origin = package.incoming[0]
    return Error(
        f"{origin.origin}: {name} {version} {architecture} with SHA256 {origin.note.sha256[:16]}…, but {place} is the same "
        f"version with SHA256 {digest[:16]}…",
        hint=OTHER_BYTES,
    )


def refuse_clashes(current: Mapping[str, IndexTable], new: Mapping[str, Sequence[IncomingPackage]]) -> None:
    """Raise Error if a package of ``new``, by SUITE/COMPONENT, is in another place with other bytes: a version is one file in all suites."""
    names = {package.identity[0] for packages in new.values() for package in packages}
    origins: dict[tuple[bytes, bytes, bytes], tuple[str, str]] = {}  # place and hash
    for name, table in current.items():
        if has_stanzas(name):
            for stanza in (stanza for stanzas in table.find(names).values() for stanza in stanzas):
                origins[own_stanzas.stanza_identity(stanza)] = name.rpartition("/")[0], _stanza_hash(stanza)
    for place, packages in new.items():
        for package in packages:
            other, digest = origins.setdefault(package.identity, (place, _stanza_hash(package.stanza)))
            if other != place and digest != _stanza_hash(package.stanza):
                name, version, architecture = (part.decode() for part in package.identity)
                suites = f"--from {other.partition('/')[0]} --to {place.partition('/')[0]}"
                raise Error(
                    f"{package.incoming[0].origin}: {name} {version} {architecture}: {other} has the same version with other "
                    "content",
                    hint=f"publish that one: inv promote {name}={version} {suites}; or raise the version",
                )


def refuse_shared_paths(packages: Iterable[IncomingPackage]) -> None:
    """Raise Error if two of ``packages`` would have files with one path and different content."""
    places: dict[str, IncomingFile] = {}
    for package in packages:
        for file in package.incoming:
            other = places.setdefault(file.path, file)
            if other.note.sha256 != file.note.sha256:
                raise Error(f"{file.origin} and {other.origin} would both be {file.path}, with different content")


def _plan_texts(plan: PackagePlan, published: _Stanzas, current: Mapping[str, IndexTable]) -> None:
    """Plan Translation-en and Changelogs: one item for each description, and for each version, of a changed package."""
    for table, link, new in (
        ("translation", b"Description-md5", [package.translation for package in plan.added]),
        ("changelogs", b"Version", [package.changelog for package in plan.added]),
    ):
        new_by_name: dict[bytes, list[bytes]] = {}
        # Sorted, since the architectures of a version may differ in their changelogs: whatever their order, the same one is taken.
        for item in sorted(filter(None, new)):
            new_by_name.setdefault(own_stanzas.stanza_value(item, b"Package"), []).append(item)
        referred: dict[bytes, set[bytes]] = {name: set() for name in published["packages-all"]}
        for stanzas_table, old in published.items():
            for name, stanzas in (old | plan.changes.get(stanzas_table, {})).items():
                referred[name].update(own_stanzas.stanza_value(stanza, link) for stanza in stanzas)
        changes = plan.changes[table] = {}
        for name, old_items in current[table].find(referred).items():
            items = {own_stanzas.stanza_value(item, link): item for item in (*new_by_name.get(name, ()), *old_items)}
            remaining = [items[value] for value in sorted(items) if value in referred[name]]
            if remaining != old_items:
                changes[name] = remaining


def contents_location(section: bytes, package: bytes) -> bytes:
    """Return the name of a package in Contents: ``section/name``."""
    return section + b"/" + package if section else package


def _plan_contents(repository: Path, plan: PackagePlan, current: dict[str, IndexTable]) -> None:
    """Plan Contents: add the paths of new packages, and remove those that only dropped packages install."""
    new: dict[str, dict[bytes, set[bytes]]] = {}
    removed: dict[str, dict[bytes, set[bytes]]] = {}
    for package in plan.added:
        name, _, architecture = package.identity
        _note_paths(new, architecture, package.paths, contents_location(package.section, name))
    added_stanzas = {package.stanza for package in plan.added}
    for stanza in plan.dropped:
        name, _, architecture = own_stanzas.stanza_identity(stanza)
        if architecture == b"source":
            continue
        paths, place = _read_contents(repository, stanza, current)
        for stanza_now in plan.changes[table_name(architecture)][name]:
            if stanza_now not in added_stanzas:
                others, same = _read_contents(repository, stanza_now, current)
                _note_paths(new, architecture, others, same)
        _note_paths(removed, architecture, paths, place)
    for table in {*new, *removed}:
        added, dropped = new.get(table, {}), removed.get(table, {})
        old = current[table].find({*added, *dropped})
        plan.changes[table] = {}
        for path, lines in old.items():
            places = set().union(*(tables.parse_locations(line) for line in lines))
            places = (places - dropped.get(path, set())) | added.get(path, set())
            after = [tables.format_contents_line(path, places)] if places else []
            if after != lines:
                plan.changes[table][path] = after


def _note_paths(
    where: dict[str, dict[bytes, set[bytes]]], architecture: bytes, paths: list[bytes], place: bytes
) -> None:
    if not paths:
        return
    table = where.setdefault(f"contents-{architecture.decode()}", {})
    places = {place}  # one set for all paths: nearly all of them belong to one package
    for path in paths:
        if path and b"\n" not in path:  # Contents cannot represent a line break
            table[path] = table[path] | places if path in table else places


def _read_contents(repository: Path, stanza: bytes, current: Mapping[str, IndexTable]) -> tuple[list[bytes], bytes]:
    """Return the paths that a published package installs, and its name in Contents.

    Where the file is gone, since the package was withdrawn, or is refused by now, they are those that Contents has for all its versions.
    """
    place = contents_location(
        own_stanzas.stanza_value(stanza, b"Section"), own_stanzas.stanza_value(stanza, b"Package")
    )
    path, _, digest = own_stanzas.stanza_files(stanza)[0]
    if (repository / path).exists():
        archive, _ = pool.load_published_file(repository / path, digest)
        with contextlib.suppress(Error):  # it must be possible to take such a package out
            return deb.read_installed_files(archive, deb.find_members(archive, path)[1], path)[0], place
    contents = current[f"contents-{own_stanzas.stanza_identity(stanza)[2].decode()}"]
    return [contents.form.key(line) for line in contents.items() if place in tables.parse_locations(line)], place
