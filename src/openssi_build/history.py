"""`inv snapshots`, `inv rollback`, `inv add`, `inv promote` and `inv withdraw`: list the snapshots, republish one, change packages."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path

from rich.console import Console
from rich.table import Table

from openssi.core.errors import Error
from openssi_build.client_files import KEYRING
from openssi_build.console import make_console
from openssi_build.packages import prebuilt
from openssi_build.packages.archive_keyring import describe_keyring_package
from openssi_build.packages.names import list_own_names
from openssi_build.project import Project
from openssi_build.repository import image_versions, snapshot_records, snapshots
from openssi_build.repository.formats import release
from openssi_build.repository.formats.own_release import read_own_release
from openssi_build.repository.freshness import (
    FILE,
    NOTHING,
    Allowed,
    ExpiredReleaseError,
    check_newest,
    read_published_states,
)
from openssi_build.repository.installed_clients import read_installed_clients
from openssi_build.repository.keyring_package import KEYRING_PACKAGE
from openssi_build.repository.snapshot_records import PackageChange, Snapshot
from openssi_build.repository.snapshots import read_changes, read_snapshots
from openssi_build.repository.writer import RepositoryWriter, remove_published
from openssi_build.signing import signers
from openssi_build.upstream.foreign_repository import download_repository

_SHOWN = 10  # packages in a message


def print_snapshots(repo: Path, console: Console | None = None, *, as_json: bool = False) -> None:
    """Print the snapshots of ``repo`` with their changes, newest last, as a table or as JSON; Error when nothing is published."""
    rows = snapshots.snapshot_rows(repo)
    if not rows:
        raise _unpublished(repo)
    if as_json:
        text = json.dumps([_describe_snapshot(repo, snapshot) for snapshot in read_snapshots(repo)], indent=2)
        (console or make_console()).out(text, highlight=False)
        return
    table = Table(box=None, pad_edge=False, header_style="bold")
    table.add_column("snapshot", justify="right")
    table.add_column("date")
    table.add_column("packages")
    table.add_column("changes", overflow="fold")
    for row in rows:
        table.add_row(*row.values())
    (console or make_console()).print(table)


def _describe_snapshot(repo: Path, snapshot: Snapshot) -> dict[str, object]:
    changes = read_changes(repo, snapshot.number)
    return {
        "number": snapshot.number,
        "date": datetime.fromtimestamp(snapshot.date, UTC).isoformat(),
        "packages": snapshot.packages,
        "sources": snapshot.sources,
        "note": snapshot.note,
        "added": [_describe_package(change) for change in changes.added],
        "dropped": [_describe_package(change) for change in changes.dropped],
    } | ({"suites": snapshot.suites} if snapshot.suites else {})


def _describe_package(change: PackageChange) -> dict[str, str]:
    described = {"package": change.package, "version": change.version}
    return described | ({"place": change.place} if change.place else {})


def find_previous_snapshot(repo: Path, suite: str = "") -> int:
    """Return the number of the newest snapshot whose packages or boot images differ from the public one; Error if none.

    With ``suite`` only those of this suite count. Keys, and packages that were withdrawn since, are no difference: they do not come back.
    """
    records = read_snapshots(repo)
    if not records:
        raise _unpublished(repo)
    withdrawn = {entry[:2] for entry in records[-1].withdrawn}
    first_suite = records[-1].releases[0].split("/")[1]
    differences: set[tuple[str, ...]] = set()  # between the public snapshot and the older one
    images = _list_current_images(repo, records[-1], suite)
    for older, newer in reversed(list(pairwise(records))):
        for changes in read_changes(repo, newer.number):
            differences ^= {
                (*change[:3], change.place)
                for change in changes
                if change[:2] not in withdrawn
                and change.package != KEYRING_PACKAGE
                and change.architecture != image_versions.ARCHITECTURE
                and suite in ("", change.place.partition("/")[0] or first_suite)
            }
        if differences or _list_current_images(repo, older, suite) != images:
            return older.number
    raise Error(
        f"{repo}: no older snapshot has other packages or boot images than the public one",
        hint="inv snapshots lists them",
    )


def _list_current_images(repo: Path, snapshot: Snapshot, suite: str) -> dict[str, str]:
    """Return the SHA256 of the current boot images that ``suite``, or each one, has in ``snapshot``, whoever has signed them."""
    return {
        place: versions[versions[image_versions.CURRENT]]
        for place, versions in snapshots.read_boot_images(repo, snapshot).items()
        if suite in ("", place.split("/")[1])
    }


def roll_back(
    project: Project, number: int = 0, suite: str = "", *, allowed: Allowed = NOTHING, dry_run: bool = False
) -> Snapshot:
    """Republish the packages and boot images of snapshot ``number`` (0: the previous one), and print the result.

    With ``suite`` only those of this suite; with ``dry_run`` the changes are only printed. ``allowed``: see _read_public_snapshot().

    The keyring package stays the present one. Raises Error, with nothing written, when there is no such snapshot.
    """
    repo, settings, say = project.repo, project.settings, project.say
    if not snapshots.snapshot_numbers(repo):
        raise _unpublished(repo)
    suite = suite and settings.repository.find_suite(suite).codename
    number = number or find_previous_snapshot(repo, suite)
    snapshots.read_snapshot(repo, number)  # refuses before a key is asked for
    with open_known_signer(project, allowed=allowed) as signer:
        snapshot = make_repository_writer(project, signer, allowed=allowed, dry_run=dry_run).republish(number, suite)
    if snapshot.new:
        say(
            f"snapshot {snapshot.number} has the packages and boot images of {number}"
            + (f" in {suite}" if suite else "")
        )
    elif not dry_run:
        say(f"snapshot {snapshot.number} has the packages and boot images of {number} already; nothing was written")
    return snapshot


def add_packages(
    project: Project,
    paths: Sequence[str],
    *,
    sources: str = "",
    suite: str = "",
    component: str = "",
    allowed: Allowed = NOTHING,
    dry_run: bool = False,
) -> Snapshot:
    """Add the packages of ``paths`` (see prebuilt.find_packages) to the repository at once, and print the next step.

    ``suite`` and ``component`` are by default those of builds. ``sources`` is a .sources file of apt: all packages of that repository
    are added, too, by default each to the component of that name, if the suite has it. With
    ``dry_run`` the changes are only printed. ``allowed``: see _read_public_snapshot().
    Without a repository it begins one. Raises Error, with nothing written, unless clients know a key that signs here, and all packages can be published.
    """
    repo, settings = project.repo, project.settings
    if not paths and not sources:
        raise Error("inv add: expected packages, or --from and a .sources file", hint="inv --help add")
    place = settings.repository.find_place(suite, component)
    packages = prebuilt.find_packages(project, map(Path, paths), suite, component)
    project.out.mkdir(exist_ok=True)
    with (
        _open_adding_signer(project, allowed=allowed, dry_run=dry_run) as signer,
        tempfile.TemporaryDirectory(prefix="ossi-", dir=project.out) as name,
    ):
        if sources:
            architectures = settings.repository.places[place].architectures
            for theirs, files in download_repository(Path(sources), architectures, Path(name), project.say).items():
                same = f"{place.partition('/')[0]}/{theirs}"
                own_place = same if same in settings.repository.places and not component else place
                if own_place != same and not theirs.startswith("$"):  # apt's word for a tree without components
                    project.say(f"{len(files)} packages of their component {theirs} go to {own_place}")
                packages[own_place] = packages.get(own_place, []) + files
        snapshot = make_repository_writer(project, signer, allowed=allowed, dry_run=dry_run).publish(
            (), others=packages
        )
    if snapshot.new:
        project.say(
            f"snapshot {snapshot.number} has {_list_added(repo, snapshot)}; inv publish brings it to the target"
        )
    elif not dry_run:
        project.say(f"snapshot {snapshot.number} is unchanged; nothing was written")
    return snapshot


def promote_packages(
    project: Project, names: Sequence[str], source: str, to: str, *, dry_run: bool = False, allowed: Allowed = NOTHING
) -> Snapshot:
    """Publish packages of the suite ``source`` in the suite ``to`` as well (see promotion.choose_packages), and print the next step.

    With ``dry_run`` only the changes are printed. Raises Error, with nothing written, unless clients know a key that signs here.
    """
    if not names:
        raise Error("inv promote: expected names of packages", hint="inv promote '*' promotes all")
    with open_known_signer(project, allowed=allowed) as signer:
        writer = replace(
            make_repository_writer(project, signer, allowed=allowed, dry_run=dry_run),
            own_names=list_own_names(project.root),
        )
        snapshot = writer.promote(names, source, to)
    if snapshot.new:
        project.say(
            f"snapshot {snapshot.number} has {_list_added(project.repo, snapshot)}; inv publish brings it to the target"
        )
    elif not dry_run:
        project.say(f"{to} is unchanged; nothing was written")
    return snapshot


def withdraw_from_repository(
    project: Project, package: str, why: str, *, allowed: Allowed = NOTHING, dry_run: bool = False
) -> Snapshot:
    """Take ``package``, NAME or NAME=VERSION, out of the repository at once, with the reason ``why``, and print the next step.

    With ``dry_run`` the changes are only printed.
    Raises Error, with nothing written, unless clients know a key that signs here: perhaps CI alone has it.
    """
    if not why.strip() or not why.isprintable():
        raise Error(f"--why {why!r}: expected a reason in one line", hint="the web page and inv snapshots show it")
    name, _, version = package.partition("=")
    with open_known_signer(project, allowed=allowed) as signer:
        snapshot = make_repository_writer(project, signer, allowed=allowed, dry_run=dry_run).withdraw(
            name, version, why
        )
        if dry_run:
            return snapshot
    project.say(
        f"snapshot {snapshot.number} is without {package}; inv publish removes its files from the target; then commit "
        f"packaging/published.toml, or an older copy that has {package} could pass for the newest state and be signed again"
    )
    return snapshot


def _list_added(repo: Path, snapshot: Snapshot) -> str:
    added = list(dict.fromkeys(map(snapshot_records.describe_change, read_changes(repo, snapshot.number).added)))
    return ", ".join(added[:_SHOWN]) + (f" and {len(added) - _SHOWN} more" if len(added) > _SHOWN else "")


@contextlib.contextmanager
def open_known_signer(project: Project, *, allowed: Allowed, without_key: bool = False) -> Iterator[signers.GpgSigner]:
    """Open the signer of the published repository, ``without_key`` its stand-in; Error unless clients know a key of it.

    Perhaps CI alone has that. ``allowed``: see _read_public_snapshot().
    """
    newest = _read_public_snapshot(project, allowed)
    signing = project.settings.signing
    with (signers.open_public_signer if without_key else signers.open_signer)(signing, project.root) as signer:
        is_known = _read_client_keys(project.repo, newest, newest.releases[0]) & set(signer.fingerprints)
        if not is_known and not allowed.reinstall_keyring:
            hint = f"set ${signing.key_variable} to the secret key that signs the repository"
            raise Error(
                f"{project.repo}: clients do not know the key {signer.fingerprints[0]}",
                hint="inv build-repo or inv add ends the trial" if _is_trial(project, signer) else hint,
            )
        yield signer


@contextlib.contextmanager
def _open_adding_signer(project: Project, *, allowed: Allowed, dry_run: bool) -> Iterator[signers.GpgSigner]:
    """Open the signer as open_known_signer() does, or that of a repository that is to begin."""
    keyring = project.repo / Path(KEYRING).name
    if snapshots.snapshot_numbers(project.repo) and not _has_development_key(keyring):
        with open_known_signer(project, allowed=allowed) as signer:
            yield signer
        return
    with signers.open_signer(project.settings.signing, project.root) as signer:
        if not dry_run:
            end_trial(project, signer)
        if snapshots.snapshot_numbers(project.repo):
            _read_public_snapshot(project, allowed)
        elif not signers.signs_with_development_key(project.settings.signing):
            check_published_state(project, allowed)
        yield signer


def _has_development_key(keyring: Path) -> bool:
    return keyring.exists() and signers.has_development_key(keyring.read_bytes())


def _is_trial(project: Project, signer: signers.GpgSigner) -> bool:
    """Return True if a development key has signed ``out/repo``, no target has got it, and ``signer`` is a real one."""
    return (
        _has_development_key(project.repo / Path(KEYRING).name)
        and not read_published_states(project.root)
        and not signers.has_development_key(signer.public_keys())
    )


def end_trial(project: Project, signer: signers.GpgSigner) -> None:
    """Let the first real key start a clean repository: what a development key has signed is moved to ``out/repo.trial``."""
    if _is_trial(project, signer):
        aside = project.repo.with_suffix(".trial")
        shutil.rmtree(aside, ignore_errors=True)
        shutil.copytree(project.repo, aside, symlinks=True, copy_function=os.link)
        remove_published(project.repo, say=project.say)
        project.say(
            f"{project.repo}: your key starts a clean repository; the trial, with what you added, is now {aside}"
        )


def _read_public_snapshot(project: Project, allowed: Allowed) -> Snapshot:
    """Return the newest snapshot; Error if there is none and, unless ``allowed`` says otherwise, if it is not the newest state.

    The next one would bring back what was replaced or withdrawn since. For the development key, which publishes nothing, only a date
    in the future counts: clients that have that Release would ignore the next.
    """
    newest = snapshots.read_newest_snapshot(project.repo)
    if newest is None:
        raise _unpublished(project.repo)
    if not signers.signs_with_development_key(project.settings.signing):
        check_published_state(project, allowed)
    elif not allowed.future:
        release.refuse_future_date(newest.date, str(project.repo), time.time())
    return newest


def check_published_state(project: Project, allowed: Allowed) -> None:
    """Raise Error unless ``out/repo`` is the newest state; one that has expired is a warning where no published state is recorded."""
    states = read_published_states(project.root).values()
    try:
        check_newest(project.repo, states, allowed)
    except ExpiredReleaseError as problem:
        if states:
            raise
        project.say(f"warning: {problem.message}")


def _read_client_keys(repo: Path, snapshot: Snapshot, prefix: str) -> set[str]:
    """Return the keys that the Release of ``snapshot`` below ``prefix`` names for its clients."""
    release_text = read_own_release(repo / snapshot.directory, prefix)
    return set(release.parse_release_fields(release_text).get("Signed-By", "").split(",")) if release_text else set()


def _unpublished(repo: Path) -> Error:
    return Error(f"{repo}: nothing is published here", hint="inv build-repo")


def make_repository_writer(
    project: Project, signer: signers.GpgSigner, *, allowed: Allowed, dry_run: bool = False
) -> RepositoryWriter:
    """Return the writer of the project's repository and its web page; the whole pool is left to builds, verify-repo and publish."""
    return RepositoryWriter(
        project.repo, project.settings.repository, project.cache, signer,
        say=project.say, dry_run=dry_run, pages=True, checks_pool=False,
        keyring=describe_keyring_package(project, signer), reinstall_keyring=allowed.reinstall_keyring,
    )  # fmt: skip


def check_next_keys(project: Project, signing: Sequence[str], *, is_urgent: bool) -> None:
    """Raise Error unless the clients of every target, and of the newest snapshot, trust one of the keys ``signing``.

    With ``is_urgent`` a target whose state ``out/repo`` lacks is left to the check of the next publish.
    """
    numbers = snapshots.snapshot_numbers(project.repo)
    numbers_by_place = {str(project.repo): numbers[-1]} if numbers else {}
    targets = {table.name for table in project.settings.publish}
    for state in (state for name, state in read_published_states(project.root).items() if name in targets):
        if numbers and numbers[-1] >= state.snapshot:
            numbers_by_place[state.name] = min(number for number in numbers if number >= state.snapshot)
        elif not is_urgent:
            raise Error(f"{project.repo}: lacks what clients have: {state}", hint=f"inv pull {state.name}")
    suites = {suite.codename for suite in project.settings.repository.suites}
    hint = f"first inv renew, inv publish, and commit {FILE}; then let clients upgrade"
    for where, number in numbers_by_place.items():
        for clients in read_installed_clients(project.repo, snapshots.read_snapshot(project.repo, number), where):
            if clients.suite.codename in suites:
                clients.require_key(signing, hint)
