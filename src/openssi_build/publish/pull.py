"""Downloading a published repository so that the next publish builds on it.

The target is not trusted. From the signed Releases of its snapshots follows every file that may be there: anything that is
missing, different, foreign or a link is an Error that names it, before any of it is used.
"""

from __future__ import annotations

import shutil
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.publish.contents import PublishedContents, describe_untrusted
from openssi_build.publish.publisher import PublishProgress, name_some, read_dropped_files, read_kept_inreleases
from openssi_build.publish.targets.base import TOP, Target
from openssi_build.repository import image_versions, retention, snapshot_records, snapshots
from openssi_build.repository.freshness import NOTHING, Allowed, PublishedState, check_newest
from openssi_build.settings import RepositorySettings
from openssi_build.stored_format import NewerFormatError


def pull_repository(
    repo: Path,
    target: Target,
    settings: RepositorySettings,
    keyring: Path,
    *,
    retired: Path | None = None,
    states: Sequence[PublishedState] = (),
    allowed: Allowed = NOTHING,
    progress: PublishProgress | None = None,
    now: Callable[[], float] = time.time,
    must_exist: bool = False,
) -> str:
    """Replace ``repo`` by the repository of the connected ``target``, unless it descends from that; return the outcome as text.

    The newest Release must be signed by a key of ``keyring``, older ones by a key of it or of ``retired``, and every file must
    follow from them; an older snapshot that only revoked keys have signed is left out, with all before it. Snapshots of ``repo``
    that are not there are dropped, by a line for each: `inv build-repo` adds the packages of the checkout again, and nothing else.

    Raises Error and leaves ``repo`` as it was if anything else is there, and if the repository is not the newest state: it must
    descend from ``states``, and its newest Release must be valid, unless ``allowed`` says otherwise. A directory that does
    not exist is a target to which nothing was published yet, and with ``must_exist`` an Error.
    """
    progress = progress or PublishProgress()
    minimum_states = [] if allowed.older else states
    suite = f"dists/{settings.suite}/InRelease"
    if target.links and not target.directories([TOP]):  # its lock would make it
        if must_exist:
            raise Error(f"{target.name}: no such directory", hint="check the address; inv publish makes a new target")
        _require_unpublished(target, suite, minimum_states)
        return "nothing is published there yet: no such directory"
    repo.parent.mkdir(parents=True, exist_ok=True)
    with (
        files.lock_file(repo.parent / f".{repo.name}.pull"),
        target.lock(lambda holder: progress.say(f"waiting for {name_some([holder])}")),
    ):
        # Of another suite, if that was changed in openssi.toml: the next publish retires it.
        top = next((path for path in (suite, "InRelease") if target.read(path) is not None), suite)
        public = target.read(top)
        if public is None:
            _require_unpublished(target, top, minimum_states)
            return "nothing is published there yet"
        if _has_inrelease(repo, top, public):
            check_newest(repo, minimum_states, Allowed(expired=True, future=True), origin=target.name)
            _warn_of_older_copy(repo, top, public, minimum_states, progress)
            return "this tree already descends from the repository there"
        with tempfile.TemporaryDirectory(prefix=f".{repo.name}.", dir=repo.parent) as name:
            fetched = Path(name) / "new"
            fetched.mkdir()
            old = keyring.read_bytes() + (retired.read_bytes() if retired else b"")
            contents = PublishedContents(target, fetched, keyring.read_bytes(), old, progress)
            contents.open_snapshots()
            if not allowed.older:
                contents.check_history()
            # Some were only read for the checks: revoked keys alone have signed them, or a publisher was interrupted.
            for number in {*snapshots.snapshot_numbers(fetched)} - {
                signed_snapshot.record.number for signed_snapshot in contents.signed
            }:
                shutil.rmtree(fetched / snapshot_records.DIRECTORY / str(number))
            check_newest(fetched, minimum_states, allowed, origin=target.name, now=now())
            contents.derive_files()
            _refuse_foreign_files(contents, progress)
            contents.check_files()
            _complete_tree(fetched, contents, settings)
            if repo.exists():
                with files.lock_file(repo / ".lock"):
                    for line in _list_unpublished(repo, fetched):
                        progress.say(f"dropped, for it is not there: {line}")
                    repo.rename(Path(name) / "old")
                    fetched.rename(repo)
            else:
                fetched.rename(repo)
        newest = snapshots.read_newest_snapshot(repo)
        assert newest
        return f"snapshot {newest.number} with {newest.packages} packages"


def _has_inrelease(repo: Path, top: str, public: bytes) -> bool:
    """Return True if a snapshot of ``repo`` has ``public`` as its InRelease at ``top``; raises Error if ``repo`` has a newer format."""
    try:
        snapshots.read_snapshots(repo)
        return public in read_kept_inreleases(repo).get(top, ())
    except NewerFormatError:
        raise
    except Error:  # empty or damaged: pulling is the remedy
        return False


def _warn_of_older_copy(
    repo: Path, top: str, public: bytes, published_states: Sequence[PublishedState], progress: PublishProgress
) -> None:
    """Print a warning if ``public``, the InRelease at ``top`` of a target, is of a snapshot before one that was published."""
    paths = {
        number: repo / snapshot_records.DIRECTORY / str(number) / top for number in snapshots.snapshot_numbers(repo)
    }
    served = max((number for number, path in paths.items() if path.exists() and path.read_bytes() == public), default=0)
    for last in published_states:
        if 0 < served < last.snapshot:
            progress.say(f"warning: clients get snapshot {served} there, but {last}: publish again")


def _list_unpublished(repo: Path, fetched: Path) -> list[str]:
    """Return a line for each snapshot of ``repo`` after the last one that ``fetched`` has too."""
    records = [
        {
            path.parent.name: path.read_bytes()
            for path in top.glob(f"{snapshot_records.DIRECTORY}/[0-9]*/{snapshot_records.RECORD}")
        }
        for top in (repo, fetched)
    ]
    common = max((int(number) for number, _ in records[0].items() & records[1].items()), default=0)
    oldest = min(map(int, records[1]))  # older snapshots have expired there
    try:
        rows = snapshots.snapshot_rows(repo)
    except Error as problem:  # pulling is the remedy
        return [str(problem)]
    return [
        f"snapshot {row['snapshot']}: {row['changes']}"
        for row in rows
        if int(row["snapshot"]) > common and int(row["snapshot"]) >= oldest
    ]


def _require_unpublished(target: Target, top: str, published_states: Sequence[PublishedState]) -> None:
    """Raise Error if something was published to ``target``, though it lacks ``top``, the file that makes snapshots public."""
    for last in published_states:
        raise Error(f"{target.name}: {top}: missing, but {last}", hint="if the older one is right: --older")
    dropped = read_dropped_files(target)
    if any(path.startswith(f"{snapshot_records.DIRECTORY}/") and path not in dropped for path in target.listing()):
        raise Error(f"{target.name}: {top}: missing", hint="publish to that target again")


def _refuse_foreign_files(contents: PublishedContents, progress: PublishProgress) -> None:
    """Raise Error naming a file in the place of ours that follows from no Release; files of others are only reported."""
    foreign, unused, others = contents.find_foreign()
    if foreign:
        more = f" (and {len(foreign) - 1} more)" if len(foreign) > 1 else ""
        raise Error(f"{contents.target.name}: {foreign[0]}{more}: no signed Release names it", hint="remove it there")
    if untrusted := [path for path in unused if path in contents.untrusted]:
        progress.say(f"not used: {describe_untrusted(untrusted)}")
    if recorded := [path for path in unused if path not in contents.untrusted]:
        progress.say(f"not used: {len(recorded)} dropped or half published: {name_some(recorded)}")
    if others:
        progress.say(f"left alone: {len(others)} not put there by inv publish: {name_some(others)}")


def _complete_tree(repo: Path, contents: PublishedContents, settings: RepositorySettings) -> None:
    """Turn what was downloaded into a repository: write its links, records of kernels and by-hash, and make the newest snapshot public."""
    for path, text in contents.links.items():
        files.replace_symlink(text, repo / path)
    newest = contents.signed[-1]
    for name, text in newest.record.kernels.items():
        (repo / snapshots.KERNELS).mkdir(exist_ok=True)
        files.write_file(repo / snapshots.KERNELS / name, text)
    records = snapshots.read_snapshots(repo)
    if not snapshots.is_public(repo, records[-1]):
        snapshots.install_snapshot(repo, records[-1])
    recent = retention.recent_snapshots(records, settings, newest.record.date)
    for record in recent:
        snapshots.link_by_hash(repo, record)
    snapshots.remove_old_indexes(repo, records, recent)
    image_versions.link_sums_by_hash(repo, newest.images)
    snapshots.remove_unused_images(repo)
