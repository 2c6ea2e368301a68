"""`inv publish` and `inv pull`: open the target, show the progress on the terminal, print the result."""

from __future__ import annotations

import contextlib
import tempfile
import time
from collections.abc import Iterable
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TimeRemainingColumn, TransferSpeedColumn

from openssi.core.errors import Error
from openssi.core.run import find_program, missing_program
from openssi_build import history
from openssi_build.client_files import KEYRING
from openssi_build.console import make_console
from openssi_build.packages.source_package import read_source_version
from openssi_build.project import Project
from openssi_build.publish.client_check import check_target_clients
from openssi_build.publish.publisher import PublishProgress, PublishResult, name_some, publish_tree
from openssi_build.publish.pull import pull_repository
from openssi_build.publish.targets import registry
from openssi_build.publish.targets.base import Advance
from openssi_build.repository import freshness, web_page
from openssi_build.repository.freshness import NOTHING, Allowed, PublishedState
from openssi_build.repository.snapshots import read_newest_snapshot, read_snapshot, read_snapshots
from openssi_build.repository.suite_sections import format_size
from openssi_build.repository.writer import RepositoryWriter
from openssi_build.settings import PublishSettings
from openssi_build.signing import keyrings, signers
from openssi_build.signing.signed_text import open_signed_text


class _TerminalProgress(PublishProgress):
    """A bar for each step on a terminal, a line where the output is not a terminal."""

    def __init__(self, console: Console) -> None:
        columns = (
            TextColumn("{task.description:>11}"),
            BarColumn(),
            DownloadColumn(),
            TransferSpeedColumn(),
            TimeRemainingColumn(),
        )
        self.bars = Progress(*columns, console=console, transient=True, disable=not console.is_terminal)

    def say(self, line: str) -> None:
        self.bars.console.print(line, soft_wrap=True)

    def start(self, step: str, total: int) -> Advance:
        if not self.bars.console.is_terminal:
            self.say(f"{step}: {format_size(total)}")
        task = self.bars.add_task(step, total=total)
        return lambda count: self.bars.update(task, advance=count)


def publish_to_target(
    project: Project,
    to: str,
    *,
    dry_run: bool = False,
    rollback: int = 0,
    development_key: bool = False,
    allowed: Allowed = NOTHING,
) -> None:
    """Publish ``out/repo`` to the target ``to`` and print the result; with ``rollback``, go back to that snapshot first.

    With ``dry_run`` the changes are only printed. Raises Error if both are given, if the development key signs or has signed
    ``out/repo``, unless ``development_key`` allows it, and if ``out/repo`` is not the newest state, unless ``allowed`` says otherwise.
    """
    if rollback and dry_run:
        raise Error("--dry-run: not with --rollback", hint=f"inv rollback {rollback} --dry-run prints its changes")
    table = registry.find_target_settings(project.settings.publish, to, project.root)
    if not development_key:
        _refuse_development_key(project, signs=bool(rollback))
    progress = _TerminalProgress(make_console())
    if rollback:
        history.roll_back(replace(project, say=progress.say), rollback, allowed=allowed)
    _refuse_revoked_keys(project)
    is_trial = development_key and table not in project.settings.publish
    freshness.check_newest(project.repo, [] if is_trial else _list_states(project, table), allowed)
    start = time.monotonic()
    with registry.open_target(table, project.root) as target, progress.bars:
        if not allowed.reinstall_keyring:
            check_target_clients(project.repo, target)
        result = publish_tree(
            project.repo, target, project.settings.repository,
            dry_run=dry_run, older_date=allowed.future, progress=progress,
        )  # fmt: skip
    for line in _report_lines(result, table.to, dry_run, time.monotonic() - start):
        progress.say(line)
    for line in [] if dry_run else _list_reminders(project.repo, result.snapshot):
        progress.say(line)
    if table in project.settings.publish and not dry_run:
        release = read_source_version(project.sources).version
        if freshness.record_published_state(project.root, table.name, project.repo, release):
            progress.say(
                f"noted in {freshness.FILE}: commit it, so that no checkout takes an older copy for the newest state"
            )


def _list_states(project: Project, table: PublishSettings) -> list[PublishedState]:
    """Return the recorded state of the target ``table``; those of all targets for an address without a table, which may be any of them."""
    states = freshness.read_published_states(project.root)
    return [state for state in states.values() if table not in project.settings.publish or state.name == table.name]


def _refuse_revoked_keys(project: Project) -> None:
    """Raise Error if ``out/repo`` still gives clients a key that has been revoked since."""
    keyring = project.repo / Path(KEYRING).name
    revoked = keyrings.read_revoked_keys(project.settings.signing, project.root)
    if revoked and keyring.exists():
        offered = keyrings.read_fingerprints(keyring.read_bytes(), str(keyring))
        for key in sorted(set(offered) & set(keyrings.read_fingerprints(revoked, "revoked"))):
            raise Error(f"{project.repo}: made before the key {key} was revoked", hint="inv renew, then publish")


def _refuse_development_key(project: Project, *, signs: bool) -> None:
    """Raise Error if ``out/repo`` is signed by the development key of the checkout, or, with ``signs``, would be."""
    path = project.root / signers.DEVELOPMENT_KEY
    has_development_key = signs and signers.signs_with_development_key(project.settings.signing)
    keyring = project.repo / Path(KEYRING).name
    has_development_key |= keyring.exists() and signers.has_development_key(
        keyring.read_bytes()
    )  # perhaps that of another checkout
    ours = keyrings.read_public_keys(path, project.root, project.settings.signing) if path.exists() else b""
    if has_development_key or _find_signed((project.repo / "InRelease", *project.repo.glob("dists/*/InRelease")), ours):
        first = "" if project.settings.signing.keys else "inv keys make, then "
        raise Error(
            f"{project.repo}: signed by the development key, which no client should trust",
            hint=f"{first}inv build-repo or inv add again; for a trial, --development-key",
        )
    # Before a snapshot of format 1, inv pull leaves out those of unknown keys.
    records = read_snapshots(project.repo) if ours else []
    named = (project.repo / before.directory / "InRelease" for before, after in pairwise(records) if after.format > 1)
    earlier = _find_signed(named, ours)
    if earlier and not _find_signed([earlier], keyrings.read_former_keys(project.settings.signing, project.root)):
        raise Error(
            f"{earlier}: signed by the development key: no other checkout could pull this repository",
            hint=f"move {project.repo} away, then inv build-repo",
        )


def _find_signed(releases: Iterable[Path], keyring: bytes) -> Path | None:
    """Return the first of the InRelease files ``releases`` that a key of ``keyring`` has signed."""
    if not keyring:
        return None
    if not find_program("gpgv"):  # else no signature would be found good
        raise missing_program("gpgv")
    for release in releases:
        with contextlib.suppress(Error, FileNotFoundError):
            open_signed_text(release.read_bytes(), keyring, str(release), expired=True)
            return release
    return None


def _report_lines(result: PublishResult, to: str, dry_run: bool, seconds: float) -> list[str]:
    counts = f"{len(result.uploads)} files ({format_size(result.size)}), {result.unchanged_count} are there already"
    if dry_run:
        lines = [
            f"{'change' if item.path in result.changed else 'add':>7} {item.path} ({format_size(item.size)})"
            for item in result.uploads
        ]
        lines += [f"{'delete':>7} {path}" for path in result.deleted]
        lines += [f"{'later':>7} delete {path}" for path in result.doomed]
        lines += [f"{'foreign':>7} {name_some([path])}" for path in result.foreign]
        added, changed = len(result.uploads) - len(result.changed), len(result.changed)
        return [
            *lines,
            f"would upload {counts}: add {added}, change {changed}, delete {len(result.deleted)}, "
            f"and {len(result.doomed)} later; leave alone {len(result.foreign)} foreign",
        ]
    remark = f", {len(result.doomed)} old ones are kept until no client can request them" if result.doomed else ""
    lines = [
        f"{to}: snapshot {result.snapshot}, verified ({seconds:.0f} s)",
        f"uploaded {counts}; deleted {len(result.deleted)}{remark}",
    ]
    if result.foreign:
        lines.append(f"left alone: {len(result.foreign)} not put there by inv publish: {name_some(result.foreign)}")
    return lines


def _list_reminders(repo: Path, number: int) -> list[str]:
    """Return what stands between clients and the snapshot ``number`` of ``repo``, now or later."""
    lines = []
    with contextlib.suppress(FileNotFoundError):
        if "Enabled: no" in (repo / web_page.SOURCES).read_text().splitlines():
            lines.append(
                f"warning: the published {web_page.SOURCES} is disabled, for it lacks the repository's address: "
                "set uri in [repository] of openssi.toml, then inv renew and inv publish"
            )
    if valid_until := read_snapshot(repo, number).valid_until:
        day = time.strftime("%F %H:%M UTC", time.gmtime(valid_until))
        lines.append(f"its Release expires on {day}: before that, inv renew signs it again, and inv publish uploads it")
    return lines


def pull_from_target(project: Project, origin: str, allowed: Allowed = NOTHING) -> None:
    """Make ``out/repo`` the repository that the target ``origin`` holds, and print the result.

    Raises Error if that is not the newest state, unless ``allowed`` says otherwise.
    """
    table = registry.find_target_settings(project.settings.publish, origin, project.root)
    is_trial = table not in project.settings.publish and signers.verifies_with_development_key(project.settings.signing)
    states = [] if is_trial else _list_states(project, table)
    progress = _TerminalProgress(make_console())
    with (
        tempfile.TemporaryDirectory(prefix="ossi-") as directory,
        signers.open_known_keys(project.settings.signing, project.root) as signer,
    ):
        keyring, retired = (Path(directory) / name for name in ("keyring.gpg", "retired.gpg"))
        keyring.write_bytes(b"".join(map(signer.public_key, signer.fingerprints)))
        retired.write_bytes(signer.public_keys() + keyrings.read_former_keys(project.settings.signing, project.root))
        repository = project.settings.repository
        with registry.open_target(table, project.root) as target, progress.bars:
            outcome = pull_repository(
                project.repo, target, repository, keyring,
                retired=retired, progress=progress, states=states, allowed=allowed,
                must_exist=table not in project.settings.publish,
            )  # fmt: skip
            public = target.read("InRelease") if project.repo.is_dir() else None
        newest = read_newest_snapshot(project.repo)
        last_snapshot = max((state.snapshot for state in states), default=0)
        is_public = newest and public == (project.repo / newest.directory / "InRelease").read_bytes()
        if newest and is_public and table in project.settings.publish and last_snapshot < newest.number:
            progress.say(
                f"warning: {freshness.FILE} does not know snapshot {newest.number}, so that an older copy would be taken: "
                "commit the file that the last publish wrote"
            )
        if newest:
            RepositoryWriter(project.repo, repository, project.cache, signer, say=progress.say).write_pages()
    progress.say(f"{table.to}: {outcome}")
