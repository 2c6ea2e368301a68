"""Withdrawn packages: their files are removed at once, and no later snapshot has them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from openssi.core.errors import Error
from openssi_build.repository import placing, plan, pool, retired, snapshots
from openssi_build.repository.formats import own_stanzas
from openssi_build.repository.index import tables
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.pool import IncomingPackage
from openssi_build.repository.snapshot_records import PackageChange, Withdrawal


class ChosenVersion(NamedTuple):
    """The version of a package that is to be withdrawn: where it is published now, and where it was."""

    version: str
    published: set[tuple[bytes, bytes, bytes]]  # package, version, architecture or ``source``
    dropped: tuple[PackageChange, ...]


def choose_version(
    repository: Path, current: Mapping[str, IndexTable], withdrawn: Sequence[Withdrawal], name: str, version: str
) -> ChosenVersion:
    """Return ``version`` of the package ``name``, or the only one if it is empty; Error when there is none, or several."""
    identities = {
        own_stanzas.stanza_identity(stanza)
        for stanza in chain.from_iterable(tables.stanzas_by_place(current).values())
        if own_stanzas.stanza_value(stanza, b"Package") == name.encode()
    }
    dropped = _list_dropped(repository, withdrawn, name)
    published = {identity[1].decode() for identity in identities}
    versions = published | {change.version for change in dropped}
    meant = versions & {version} if version else published or versions
    if not versions and name.startswith("netboot-"):  # older snapshots list them, and their Releases must stay complete
        raise Error(
            f"{name}: boot images cannot be withdrawn",
            hint="inv build-repo replaces them; the old ones stay as long as older snapshots: replace keys that they hold",
        )
    if len(meant) != 1:
        is_withdrawn = any(entry.package == name and version in ("", entry.version) for entry in withdrawn)
        defect = "several versions are published" if meant else "withdrawn already" if is_withdrawn else "not published"
        choices = ", ".join(f"{name}={other}" for other in sorted(versions))
        hint = f"there are: {choices}" if choices else "no package has that name"
        raise Error(f"{' '.join(filter(None, (name, version)))}: {defect}", hint=hint)
    (version,) = meant
    return ChosenVersion(
        version,
        {identity for identity in identities if identity[1] == version.encode()},
        tuple(change for change in dropped if change.version == version),
    )


def _list_dropped(repository: Path, withdrawn: Sequence[Withdrawal], name: str) -> list[PackageChange]:
    """Return the packages ``name`` that kept snapshots have dropped and nobody has withdrawn: `inv rollback` publishes them again."""
    identities = {entry[:3] for entry in withdrawn}
    return [
        change
        for number in snapshots.snapshot_numbers(repository)[1:]  # the files that the first one dropped are gone
        for change in snapshots.read_changes(repository, number).dropped
        if change.package == name and change.paths and change[:3] not in identities
    ]


def _read_source_files(repository: Path, name: str) -> dict[str, dict[str, str]]:
    """Return the files of each version of the source package ``name`` in all snapshots: their SHA256 by path."""
    files_by_version: dict[str, dict[str, str]] = {}
    for snapshot in snapshots.read_snapshots(repository):
        for suite in retired.read_suites(repository, snapshot).values():
            items = tables.read_suite_items(
                repository / snapshot.directory, suite, lambda table: table.endswith("/sources")
            )
            for stanza in chain.from_iterable(items.values()):
                package, version, _ = own_stanzas.stanza_identity(stanza)
                if package == name.encode():
                    files = {path: digest for path, _, digest in own_stanzas.stanza_files(stanza)}
                    files_by_version.setdefault(version.decode(), {}).update(files)
    return files_by_version


def record_withdrawal(
    repository: Path,
    withdrawn: Sequence[Withdrawal],
    dropped: Iterable[PackageChange],
    why: str,
    say: Callable[[str], None],
) -> tuple[Withdrawal, ...]:
    """Return ``withdrawn`` with the packages ``dropped``, all of one name and version.

    The upstream tarball belongs to the withdrawn files only if no other revision in a snapshot has it; ``say`` prints its fate.
    """
    copies: dict[tuple[str, str, str], set[str]] = {}  # each component has its own
    for change in dropped:
        copies.setdefault(change[:3], set()).update(change.paths)
    new = {identity: Withdrawal(*identity, tuple(sorted(paths)), why) for identity, paths in copies.items()}
    for identity, entry in new.items():
        if entry.architecture == "source":
            files = _read_source_files(repository, entry.package)
            withdrawn_versions = {
                withdrawal.version for withdrawal in (*withdrawn, entry) if withdrawal.package == entry.package
            }
            users = {
                path: version for version, paths in files.items() if version not in withdrawn_versions for path in paths
            }
            public = {(files[version][path], Path(path).name): path for path, version in users.items()}
            new[identity] = entry._replace(paths=tuple(sorted(files[entry.version].keys() - users.keys())))
            _, _, version = entry.version.rpartition(":")
            for path, digest in sorted(files[entry.version].items()):
                name = Path(path).name
                if copy := public.get((digest, name)):
                    say(f"stays public as {copy}: {entry.package} {users[copy]} has it")
                elif not name.startswith(f"{entry.package}_{version}"):
                    say(f"goes with it: {path}; another revision would publish it again")
    return (*withdrawn, *new.values())


def readmit_files(
    repository: Path, withdrawn: Sequence[Withdrawal], added: Iterable[IncomingPackage], say: Callable[[str], None]
) -> tuple[Withdrawal, ...]:
    """Return ``withdrawn`` without the files that packages ``added`` publish again; ``say`` prints a line for each.

    Raises Error if such a file has other content than it had: older snapshots name that.
    """
    reasons = {path: entry for entry in withdrawn for path in entry.paths}
    again = {file.path: (package, file) for package in added for file in package.incoming if file.path in reasons}
    for path, (package, file) in again.items():
        entry = reasons[path]
        digests = {""}  # of a package: a file name has no epoch, so this is another version
        if package.identity[2] == b"source":
            source_files = _read_source_files(repository, entry.package).values()
            digests = {files[path] for files in source_files if path in files}
        if digests - {file.note.sha256}:
            raise Error(
                f"{file.origin}: {path} was withdrawn with other content, which caches may have",
                hint="raise the upstream version",
            )
        say(f"warning: {path} is public again: withdrawn with {entry.package} {entry.version}: {entry.why}")
    return tuple(entry._replace(paths=tuple(path for path in entry.paths if path not in again)) for entry in withdrawn)


def refuse_withdrawn(withdrawn: Sequence[Withdrawal], identity: tuple[bytes, bytes, bytes], where: str) -> None:
    """Raise Error if the version of the package ``identity`` was withdrawn, for whatever architecture."""
    for entry in withdrawn:
        if entry.package == identity[0].decode() and plan.compare_versions(entry.version, identity[1].decode()) == 0:
            raise Error(
                f"{where}: {entry.package} {entry.version} was withdrawn: {entry.why}",
                hint="publish a new version without that defect; if [[include]] of openssi.toml names this one, take it out",
            )


def list_siblings(dropped: Iterable[bytes], current: Mapping[str, IndexTable]) -> list[str]:
    """Return the packages of the ``current`` tables, as NAME=VERSION, that have a source with one of the stanzas ``dropped``."""
    origins = set(map(own_stanzas.stanza_source, dropped))
    stanzas = chain.from_iterable(tables.stanzas_by_place(current).values()) if origins else ()
    same = {
        own_stanzas.stanza_identity(stanza)[:2] for stanza in stanzas if own_stanzas.stanza_source(stanza) in origins
    }
    return [b"=".join(identity).decode() for identity in sorted(same)]


def remove_withdrawn_files(repository: Path, withdrawn: Sequence[Withdrawal], current: dict[str, IndexTable]) -> None:
    """Remove the files of withdrawn packages, unless a package of the ``current`` tables has the same file."""
    paths = (path for entry in withdrawn for path in entry.paths)
    if remaining_paths := {path for path in paths if pool.find_pool_file(repository, path).exists()}:
        for path in remaining_paths - placing.PoolFiles().select(current).keys():
            pool.find_pool_file(repository, path).unlink()


def find_withdrawn(
    withdrawn: Sequence[Withdrawal], older: Mapping[str, IndexTable]
) -> dict[tuple[bytes, bytes, bytes], str]:
    """Return the packages of an ``older`` snapshot's tables that were withdrawn since, each with the reason."""
    reasons = {(entry.package.encode(), entry.version.encode()): entry.why for entry in withdrawn}
    stanzas = chain.from_iterable(tables.stanzas_by_place(older).values()) if reasons else ()
    identities = sorted(set(map(own_stanzas.stanza_identity, stanzas)))
    return {identity: reasons[identity[:2]] for identity in identities if identity[:2] in reasons}
