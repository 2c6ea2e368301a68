"""Publishing a tree to a target: compare, upload in order, verify, switch, verify, then delete files that no client can request.

Only files that an earlier publish recorded in OWN are ever replaced or deleted. A file is recorded before it is uploaded, and
its record is dropped after it was deleted: after an interruption there may be a record without a file, never the reverse.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.publish import first_format, tree
from openssi_build.publish.places import is_repository_path
from openssi_build.publish.targets.base import TOP, Advance, Target
from openssi_build.publish.tree import TreeItem
from openssi_build.repository import retention, retired
from openssi_build.repository.formats.own_stanzas import stanza_files
from openssi_build.repository.index import tables
from openssi_build.repository.snapshot_records import DIRECTORY, NUMBER
from openssi_build.repository.snapshots import read_changes, read_newest_snapshot, read_snapshots
from openssi_build.settings import DAY_S, RepositorySettings
from openssi_build.stored_format import FORMAT, refuse_newer_format

STATE = ".publish.json"  # its format is that of OWN, too
OWN = ".publish.files"  # the files that publishing put there, and, ending in "/", the directories that it made
_DIGEST = re.compile(r"[0-9a-f]{64}")


@dataclass
class PublishResult:
    """The changes that publishing made, or would make."""

    snapshot: int
    uploads: list[TreeItem] = field(default_factory=list)
    changed: set[str] = field(default_factory=set)  # paths of those uploads that replace an earlier version
    unchanged_count: int = 0  # number of files that the target already had
    # No longer in the tree, but kept as long as a client may use a Release that names them.
    doomed: list[str] = field(default_factory=list)
    deleted: list[str] = field(default_factory=list)
    foreign: list[str] = field(default_factory=list)  # not put there by publishing, and left alone
    closed: list[str] = field(default_factory=list)  # to a web server or to other publishers, and not ours to open

    @property
    def size(self) -> int:
        """Return the number of bytes uploaded."""
        return sum(item.size for item in self.uploads)


class PublishProgress:
    """Receives the messages and steps of publishing; this base class ignores them."""

    def say(self, line: str) -> None:
        """Print a message of one line."""

    def start(self, step: str, total: int) -> Advance:
        """Begin a step of ``total`` bytes; return a function to call with each number of bytes done."""
        return lambda _: None


def publish_tree(
    repo: Path,
    target: Target,
    settings: RepositorySettings,
    *,
    dry_run: bool = False,
    older_date: bool = False,
    progress: PublishProgress | None = None,
    now: Callable[[], float] = time.time,
) -> PublishResult:
    """Publish the repository ``repo`` to the connected ``target``; return the changes.

    After an interruption, another call continues where it stopped. Raises Error, with nothing written, if the repository on
    the target is not an ancestor of ``repo``, because another publisher wrote it, if its Release has a later date, unless
    ``older_date`` allows that, if a file of the pool is not as its index says, and if a file that publishing did not put there has the name of one of ``repo``. With ``dry_run``
    nothing is written, not even a lock.
    """
    progress = progress or PublishProgress()
    if not (repo / "snapshots").is_dir():
        raise Error(f"{repo}: no repository", hint="inv build-repo makes it")
    with files.lock_file(repo / ".lock", waiting=lambda holder: progress.say(f"waiting for {holder}")):
        publisher = _Publisher(repo, target, settings, progress, now, older_date=older_date)
        if dry_run:
            return publisher.plan().result
        with target.lock(lambda holder: progress.say(f"waiting for another publisher: {name_some([holder])}")):
            return publisher.run()


def read_kept_inreleases(repo: Path) -> dict[str, set[bytes]]:
    """Return the contents, in all kept snapshots, of the InRelease of each suite of ``repo``, by its path."""
    current = read_newest_snapshot(repo)
    if current is None:
        raise Error(f"{repo}: nothing is published in it", hint="inv build-repo does it")
    return {
        f"{prefix}InRelease": {path.read_bytes() for path in repo.glob(f"snapshots/*/{prefix}InRelease")}
        for prefix in current.releases
    }


def read_dropped_files(target: Target) -> dict[str, int]:
    """Return the files that no Release of ``target`` names, with the time since when; empty if its record is damaged.

    They are those that the tree no longer has and, after an interrupted publish, those that it was uploading. Raises Error if
    the record has a newer format.
    """
    try:
        refuse_newer_format(state := json.loads(target.read(STATE) or b"{}"), f"{target.name}: {STATE}")
        return {str(path): int(date) for path, date in state["doomed"].items()}
    except (ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError):
        return {}  # the grace period of every file begins again


@dataclass
class _PublishPlan:
    result: PublishResult
    public: dict[str, bytes | None]  # each InRelease that the target has, by path
    dropped: dict[str, int]  # the time at which each doomed path was first missing from the tree
    own: set[str]  # the content of OWN during the upload


class _Publisher:
    def __init__(
        self,
        repo: Path,
        target: Target,
        settings: RepositorySettings,
        progress: PublishProgress,
        now: Callable[[], float],
        *,
        older_date: bool,
    ) -> None:
        self.repo = repo
        self.target = target
        self.progress = progress
        self.items = tree.read_tree(repo, links=target.links)
        self.inreleases = read_kept_inreleases(repo)
        newest = read_newest_snapshot(repo)
        assert newest
        self.snapshot = newest
        self.grace = (settings.valid_for_days or retention.GRACE_DAYS) * DAY_S
        self.now = int(now())
        self.older_date = older_date
        self.by_hash = {path.rpartition("/")[0] for path, item in self.items.items() if item.phase == "by-hash"}
        self.record: bytes | None = None  # the content of OWN there

    def plan(self) -> _PublishPlan:
        """Compare tree and target; raises Error if something that is not ours has the name of a file to be written."""
        recorded = read_dropped_files(self.target)
        public = self._read_public_inreleases()
        listing = self.target.listing()
        own, unrecorded = self._read_own(public, listing)
        result = PublishResult(self.snapshot.number)
        # An interrupted publish may have left other content under a name of this tree, which no Release names yet.
        settled = own - (recorded.keys() - self._dropped_paths())
        uncertain = [item for item in self.items.values() if not (item.immutable and item.path in settled)]
        digests = self.target.digests([item for item in uncertain if listing.get(item.path) == item.size])
        obstacles = []
        for item in self.items.values():
            size = listing.get(item.path)
            if size is None:
                result.uploads.append(item)
            elif size == item.size and (
                (item.immutable and item.path in settled) or digests.get(item.path) == item.sha256
            ):
                result.unchanged_count += 1
                if unrecorded:
                    own.add(item.path)
            elif item.path not in own:
                obstacles.append(item.path)
            elif item.immutable and item.path in settled:
                raise Error(
                    f"{self.target.name}: {item.path} has {size} bytes there and {item.size} here",
                    hint="a published file never changes: give the package a new version",
                )
            else:
                result.uploads.append(item)
                result.changed.add(item.path)
        self._check_pool({item.path for item in result.uploads})
        if unrecorded:
            own |= {f"{parent}/" for path in own for parent in _parents(path)}
        new = self._find_new_names(result, listing, obstacles)
        if obstacles:
            raise Error(
                f"{self.target.name}: not put there by inv publish, and in the way: {name_some(obstacles)}",
                hint="move it away, or publish to a directory or prefix of its own; nothing was written",
            )
        result.foreign = sorted(listing.keys() - own)
        old_paths = sorted((own & listing.keys()) - self.items.keys())
        dropped = {path: min(self.now, recorded.get(path, self.now)) for path in old_paths}
        withdrawn = self.snapshot.withdrawn_paths
        result.deleted = [
            path
            for path, date in dropped.items()
            if date + self.grace < self.now or path in withdrawn or tree.is_changeable(path)
        ]
        result.doomed = [path for path in old_paths if path not in result.deleted]
        return _PublishPlan(result, public, dropped, own | new)

    def _check_pool(self, uploads: Set[str]) -> None:
        """Raise Error unless the tree has each file of the newest indexes in its size, and those of ``uploads`` with its hash."""
        for suite in retired.read_suites(self.repo, self.snapshot).values():
            stanzas = tables.read_suite_items(self.repo / self.snapshot.directory, suite, tables.has_stanzas).values()
            for path, size, digest in chain.from_iterable(map(stanza_files, chain.from_iterable(stanzas))):
                item = self.items.get(path)
                if item is None or item.size != size or (path in uploads and item.sha256 != digest):
                    defect = "not the file that was signed" if item else "signed, but missing"
                    raise Error(f"{self.repo / path}: {defect}", hint="put the file back; nothing was written")

    def _find_new_names(self, result: PublishResult, listing: Mapping[str, int], obstacles: list[str]) -> set[str]:
        """Return the files and directories that the uploads of ``result`` create; append to ``obstacles`` what prevents that."""
        created = {item.path for item in result.uploads} - result.changed
        if not self.target.links:
            return created  # object storage has no directories
        parents = {parent for path in created for parent in _parents(path)}
        directories = self.target.directories(sorted(created | parents))
        obstacles += sorted((created & directories) | (parents & listing.keys()))
        return created | {f"{parent}/" for parent in parents - directories}

    def _read_own(self, public: Mapping[str, bytes | None], listing: Mapping[str, int]) -> tuple[set[str], bool]:
        """Return the recorded files of the target, and whether they must be found because an old version recorded none.

        In that case they are, besides the immutable files that have the content of this tree: the changeable files, if the
        InRelease there is one of this tree, since old versions replaced them all with it, the files that its snapshots
        dropped, and those of older snapshots.
        """
        self.record = self.target.read(OWN)
        if self.record is not None:
            own = _parse_own(self.record, f"{self.target.name}: {OWN}")
            # Anybody who can write there can add a name: a file of others must not be deleted for that.
            suites = tuple(filter(None, self.snapshot.releases))  # retired ones, too
            own = {path for path in own if path == "dists/" or not path.startswith("dists/") or path.startswith(suites)}
            return {path for path in own if path in self.items or is_repository_path(path)}, False
        if not any(public.values()):
            return set(), False
        own = {path for path, item in self.items.items() if not item.immutable}
        own |= self._dropped_paths() | (first_format.find_unrecorded_files(self.target, listing) - self.items.keys())
        own |= {path for path in read_dropped_files(self.target) if self._is_of_older_snapshot(path)}
        return own & listing.keys(), True

    def _dropped_paths(self) -> set[str]:
        """Return the files that a kept snapshot of this tree dropped: they were published."""
        changes = [read_changes(self.repo, snapshot.number) for snapshot in read_snapshots(self.repo)]
        return {path for change in changes for dropped in change.dropped for path in dropped.paths}

    def _is_of_older_snapshot(self, path: str) -> bool:
        """Return True for a path like that of a file of this tree, but of an earlier snapshot, or under another hash."""
        parts = path.split("/", 2)
        if parts[0] == DIRECTORY and len(parts) == 3:
            earlier = NUMBER.fullmatch(parts[1]) and int(parts[1]) < self.snapshot.number
            return bool(earlier) and f"{self.snapshot.directory}/{parts[2]}" in self.items
        directory, _, name = path.rpartition("/")
        return bool(_DIGEST.fullmatch(name)) and directory in self.by_hash

    def run(self) -> PublishResult:
        """Make the changes of the plan."""
        plan = self.plan()
        self._grant_access(plan.own, plan.result.closed)
        self._write_own(plan.own)
        uploads = {item.path: item for item in plan.result.uploads}
        before = [item for item in plan.result.uploads if item.phase != tree.PHASES[-1]]
        if before:
            # No Release names these yet, nor what an interrupted publisher left; this one may be interrupted too.
            drop_dates = {path: date for path, date in read_dropped_files(self.target).items() if path in self.items}
            self._write_dropped(plan.dropped | drop_dates | {item.path: self.now for item in before})
        for phase, items in tree.group_by_phase(uploads):
            if phase == tree.PHASES[-1]:
                self._verify(before)
                self._grant_access(uploads, plan.result.closed)
                for item in items:
                    self.target.replace(item, plan.public[item.path])
            elif items:
                self.target.put(items, self.progress.start(phase, sum(item.size for item in items)))
        self._verify_public()
        if plan.result.deleted:
            self.target.delete(plan.result.deleted)
            self.target.remove_directories(_find_unused(plan.own, plan.result.deleted))
        retained_files = {path: plan.dropped[path] for path in plan.result.doomed}
        self._write_dropped(retained_files)
        needed = (self.items.keys() - set(plan.result.foreign)) | retained_files.keys()
        directories = {f"{parent}/" for path in needed for parent in _parents(path)}
        self._write_own(needed | (directories & plan.own))
        return plan.result

    def _grant_access(self, paths: Iterable[str], closed: list[str]) -> None:
        """Open ``paths`` and the directories above them; warn of those that stay closed, and append them to ``closed``."""
        names = {name for path in paths for name in (TOP, path.rstrip("/"), *_parents(path))}
        new = self.target.grant_access(sorted(names.difference(closed)))
        closed += new
        if TOP in new:
            self.progress.say(
                f"warning: {self.target.name}: only owner and group may enter its top directory: "
                "chmod o+rx it, unless the web server is one of them"
            )
        if below := [path for path in new if path != TOP]:
            self.progress.say(
                f"warning: {self.target.name}: closed to a web server or to other publishers, and this user may not open them: "
                f"{name_some(below)}; a publish by their owner, as a member of the top directory's group, or by root does"
            )

    def _read_public_inreleases(self) -> dict[str, bytes | None]:
        """Return each InRelease of the target; raises Error if one of them is not of a kept snapshot of this tree."""
        public = {path: self.target.read(path) for path in self.inreleases}
        for path, content in public.items():
            if content is not None and content not in self.inreleases[path]:
                date = re.search(rb"^Date: ([ -~]{1,40})$", content, re.MULTILINE)  # unsigned: only to be shown
                raise Error(
                    f"{self.target.name}: holds a repository of {date[1].decode() if date else 'an unknown date'} that this one does not descend from",
                    hint=f"inv pull --from {self.target.name}; then inv build-repo, and again each add, promote, rollback and "
                    "withdraw that pull names; then publish again",
                )
        if not self.older_date:
            self._refuse_older_date(set(public.values()))
        return public

    def _refuse_older_date(self, public: set[bytes | None]) -> None:
        """Raise Error if a Release of ``public``, contents of InRelease, is newer than that of this tree: apt keeps the newer one."""
        for snapshot in read_snapshots(self.repo):
            if snapshot.date > self.snapshot.date and any(
                (self.repo / snapshot.directory / f"{prefix}InRelease").read_bytes() in public
                for prefix in snapshot.releases
            ):
                dates = [time.strftime("%F %T UTC", time.gmtime(one.date)) for one in (self.snapshot, snapshot)]
                raise Error(
                    f"{self.target.name}: has a Release of {dates[1]}, and clients would ignore the older one of {dates[0]}",
                    hint="set the clock of this machine and build again; if that of the last publisher was wrong: --future",
                )

    def _verify(self, items: Sequence[TreeItem]) -> None:
        """Raise Error unless the target has ``items`` with the content they have here."""
        digests = self.target.digests(items)
        wrong = [item for item in items if digests.get(item.path) != item.sha256]
        self.target.delete(item.path for item in wrong if item.immutable)  # no Release names it yet
        for item in wrong:
            defect = "is missing" if item.path not in digests else "has other bytes there"
            raise Error(
                f"{self.target.name}: {item.path} {defect} after its upload", hint="run again to upload it again"
            )

    def _verify_public(self) -> None:
        """Raise Error unless the target has all files of the tree, and each InRelease of this tree."""
        listing = self.target.listing()
        for item in self.items.values():
            if listing.get(item.path) != item.size:
                raise Error(f"{self.target.name}: {item.path} vanished during publishing", hint="run again")
        digests = self.target.digests([self.items[path] for path in self.inreleases])
        for path in self.inreleases:
            if digests.get(path) != self.items[path].sha256:
                raise Error(f"{self.target.name}: {path} was changed by another publisher")

    def _write_dropped(self, dropped: dict[str, int]) -> None:
        content = json.dumps({"doomed": dropped, "format": FORMAT}, indent=1, sort_keys=True).encode() + b"\n"
        if self.target.read(STATE) != content:
            self.target.write(STATE, content)

    def _write_own(self, own: Iterable[str]) -> None:
        content = json.dumps(sorted(own), indent=0).encode() + b"\n"
        if self.record != content:
            self.target.write(OWN, content)
            self.record = content


def name_some(paths: Sequence[str]) -> str:
    """Return the first five of ``paths`` and the number of the others, for a message of one line."""
    names = ", ".join(path if path.isprintable() else ascii(path) for path in paths[:5])
    return names + (f" and {len(paths) - 5} more" if len(paths) > 5 else "")


def _parents(path: str) -> list[str]:
    """Return the directories above ``path``, the nearest first, without the top."""
    parts = path.split("/")
    return ["/".join(parts[:count]) for count in range(len(parts) - 1, 0, -1)]


def _parse_own(content: bytes, where: str) -> set[str]:
    try:
        paths = json.loads(content)
        if isinstance(paths, list) and all(isinstance(path, str) for path in paths):
            return set(paths)
    except (ValueError, RecursionError):
        pass
    raise Error(f"{where}: damaged", hint="remove it: the next publish finds its own files by its snapshots")


def _find_unused(own: set[str], deleted: Sequence[str]) -> list[str]:
    """Return the recorded directories, deepest first, that were above ``deleted`` files and are above no other recorded file."""
    needed = {parent for path in set(own) - set(deleted) if not path.endswith("/") for parent in _parents(path)}
    emptied = {parent for path in deleted for parent in _parents(path)} - needed
    return sorted((path for path in emptied if f"{path}/" in own), reverse=True)
