"""What a task checks before it makes a snapshot of out/repo: that this is the newest state, and that clients know the signer."""

from __future__ import annotations

import contextlib
import os
import shutil
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from openssi.core.errors import Error
from openssi_build.client_files import KEYRING
from openssi_build.packages.archive_keyring import describe_keyring_package
from openssi_build.project import Project
from openssi_build.repository import snapshots
from openssi_build.repository.formats import release
from openssi_build.repository.formats.own_release import read_own_release
from openssi_build.repository.freshness import (
    FILE,
    Allowed,
    ExpiredReleaseError,
    check_newest,
    read_published_states,
)
from openssi_build.repository.installed_clients import read_installed_clients
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.repository.writer import RepositoryWriter, remove_published
from openssi_build.signing import signers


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
def open_adding_signer(project: Project, *, allowed: Allowed, dry_run: bool) -> Iterator[signers.GpgSigner]:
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
        raise unpublished_error(project.repo)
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


def unpublished_error(repo: Path) -> Error:
    """Return the Error for a ``repo`` without a snapshot."""
    return Error(f"{repo}: nothing is published here", hint="inv pull, inv build-repo or inv add")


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
