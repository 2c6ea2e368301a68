"""Checks that a repository is the newest state: not older than what was published last, not expired, not of the future.

A server cannot prove that it offers the newest state, and an old one is signed as well. Therefore `inv publish` records the
published state in packaging/published.toml, which is committed: every checkout then refuses an older one.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.repository import snapshot_records, snapshots
from openssi_build.repository.formats.release import refuse_future_date
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.settings import DAY_S
from openssi_build.stored_format import FORMAT, read_numbered_toml

FILE = Path("packaging/published.toml")


@dataclass(frozen=True)
class Allowed:
    """The flags of `inv` that let a repository pass although it is not the newest state."""

    older: bool = False  # than what was published last
    expired: bool = False
    future: bool = False
    reinstall_keyring: bool = False  # installed clients cannot follow: see installed_clients.py


NOTHING = Allowed()


class ExpiredReleaseError(Error):
    """The newest Release has expired; its date is not in the future, and the repository descends from the published states."""


@dataclass(frozen=True)
class PublishedState:
    """The newest snapshot that a target has got."""

    name: str  # of its [[publish]] table
    snapshot: int
    date: str  # of its Release
    inrelease: str  # SHA256 of the InRelease at its top
    release: str = ""  # the version of the checkout; empty: not recorded, by an earlier version

    def __str__(self) -> str:
        return f"snapshot {self.snapshot} of {self.date} was published last to {self.name}"


@dataclass(frozen=True)
class _PublishedStates:
    target: tuple[PublishedState, ...] = ()
    format: int = FORMAT


def read_published_states(root: Path) -> dict[str, PublishedState]:
    """Return the last published state of each target, as recorded in the checkout ``root``; Error if the file is damaged or of a newer format."""
    if not (root / FILE).exists():
        return {}
    return {state.name: state for state in read_numbered_toml(root / FILE, _PublishedStates).target}


def record_published_state(root: Path, name: str, repo: Path, release: str = "") -> bool:
    """Note that the newest snapshot of ``repo`` was published to the target ``name``; return True if that is news.

    ``release`` is the version of the checkout: `.ci/release pull` requires that of the release before.
    """
    newest = snapshots.read_newest_snapshot(repo)
    assert newest
    digest = sha256(_read_inrelease(repo, newest.number)).hexdigest()
    state = PublishedState(name, newest.number, _format_time(newest.date), digest, release)
    states = read_published_states(root) | {name: state}
    text = "# The last published states, written by inv publish: commit this file, so that no checkout takes an older copy for the newest state.\n"
    text += f"format = {FORMAT}\n"
    for _, state in sorted(states.items()):
        text += f'\n[[target]]\nname = "{state.name}"\nsnapshot = {state.snapshot}\ndate = "{state.date}"\ninrelease = "{state.inrelease}"\nrelease = "{state.release}"\n'
    (root / FILE).parent.mkdir(exist_ok=True)  # a new site has none
    return files.write_if_changed(root / FILE, text)


def check_newest(
    repo: Path, states: Iterable[PublishedState], allowed: Allowed, *, origin: str = "", now: float | None = None
) -> None:
    """Raise Error unless ``repo`` descends from all ``states``, and its newest Release is valid at the time ``now``.

    ``allowed`` permits exceptions. ``origin`` is the target from which ``repo`` was downloaded; by default it is the own one.
    """
    if not allowed.older:
        for state in states:
            _check_descent(repo, state, origin)
    newest = snapshots.read_newest_snapshot(repo)
    if newest:
        _check_dates(newest, origin or str(repo), time.time() if now is None else now, allowed)


def _check_descent(repo: Path, state: PublishedState, origin: str) -> None:
    where = origin or str(repo)
    hint = "" if origin else f"inv pull --from {state.name}, then repeat this; "
    hint += "if the older one is right: --older"
    numbers = snapshots.snapshot_numbers(repo)
    if fault := find_descent_fault(numbers, partial(_read_inrelease, repo), state):
        raise Error(f"{where}: {fault}", hint=hint)
    # Higher numbers alone prove nothing: the same key may have signed a longer history before.
    newest = None if state.snapshot in numbers else snapshots.read_newest_snapshot(repo)
    if newest and (fault := find_date_fault(newest.date, state)):
        raise Error(f"{where}: its newest snapshot is {fault}", hint=hint)


def find_descent_fault(
    numbers: Sequence[int], read_inrelease: Callable[[int], bytes | None], state: PublishedState
) -> str:
    """Return why a repository with the snapshots ``numbers`` does not descend from ``state``; empty if it does.

    ``read_inrelease`` returns the InRelease of a snapshot.
    """
    if not numbers or numbers[-1] < state.snapshot:
        newest = f"its newest snapshot is {numbers[-1]}" if numbers else "has no snapshot"
        return f"{newest}, but {state}"
    if state.snapshot in numbers and sha256(read_inrelease(state.snapshot) or b"").hexdigest() != state.inrelease:
        return f"has another snapshot {state.snapshot}: {state}"
    return ""


def find_date_fault(date: int, state: PublishedState) -> str:
    """Return why a Release of ``date`` is older than that of ``state``; empty if it is not."""
    day = _format_time(date)
    return f"of {day}, but {state}" if day < state.date else ""


def _check_dates(newest: Snapshot, where: str, now: float, allowed: Allowed) -> None:
    if not allowed.future:
        refuse_future_date(newest.date, where, now)
    if newest.valid_until and newest.valid_until < now and not allowed.expired:
        days = (now - newest.valid_until) / DAY_S
        raise ExpiredReleaseError(
            f"{where}: its Release, of {_format_time(newest.date)}, expired {days:.1f} days ago: it may be an old copy",
            hint="if nothing newer was published: --expired",
        )


def _format_time(date: int) -> str:
    return time.strftime("%F %T UTC", time.gmtime(date))


def _read_inrelease(repo: Path, number: int) -> bytes:
    return (repo / snapshot_records.DIRECTORY / str(number) / "InRelease").read_bytes()
