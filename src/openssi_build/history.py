"""`inv snapshots`, `inv rollback`, `inv add`, `inv promote` and `inv withdraw`: list the snapshots, republish one, change packages."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path

from rich.console import Console
from rich.table import Table

from openssi.core.errors import Error
from openssi_build.console import make_console
from openssi_build.next_snapshot import (
    check_published_state,  # noqa: F401 - callers find it here
    make_repository_writer,
    open_adding_signer,
    open_known_signer,
    unpublished_error,
)
from openssi_build.packages import prebuilt
from openssi_build.packages.names import list_own_names
from openssi_build.project import Project
from openssi_build.repository import image_versions, snapshot_records, snapshots
from openssi_build.repository.freshness import (
    NOTHING,
    Allowed,
)
from openssi_build.repository.keyring_package import KEYRING_PACKAGE
from openssi_build.repository.snapshot_records import PackageChange, Snapshot
from openssi_build.repository.snapshots import read_changes, read_snapshots
from openssi_build.upstream.foreign_repository import download_repository

_SHOWN = 10  # packages in a message


def print_snapshots(repo: Path, console: Console | None = None, *, as_json: bool = False) -> None:
    """Print the snapshots of ``repo`` with their changes, newest last, as a table or as JSON; Error when nothing is published."""
    rows = snapshots.snapshot_rows(repo)
    if not rows:
        raise unpublished_error(repo)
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
        raise unpublished_error(repo)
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
        raise unpublished_error(repo)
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
        open_adding_signer(project, allowed=allowed, dry_run=dry_run) as signer,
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
