"""The writer of the repository: from new files and the published tree to the next snapshot."""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error
from openssi.core.source_date import read_source_date
from openssi_build.cache import read_private_file
from openssi_build.repository import pool, snapshot_records, snapshots
from openssi_build.repository.formats.release import FUTURE_S, ReleaseSigner
from openssi_build.repository.image_versions import PublishedImages
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.index.store import StaleCache
from openssi_build.repository.key_delivery import KeyDelivery
from openssi_build.repository.keyring_package import KeyringPackage
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.repository.snapshot_writer import SnapshotWriter
from openssi_build.settings import DAY_S, RepositorySettings

Say = Callable[[str], None]


def _say_nothing(_: str) -> None:
    pass


@dataclass(frozen=True)
class RepositoryWriter:
    """Publishes snapshots of the repository ``repo``; one writer at a time, others wait for its lock.

    ``date`` (seconds since 1970) defaults to SOURCE_DATE_EPOCH, else now. ``say`` prints a line: the holder of the lock while
    another writer has it, and each package that is too old to be kept. ``info_change`` allows a Release that clients must accept:
    see retired.refuse_info_changes(). ``own_names`` are names of packages (``lib*``: a beginning) that are allowed beside those of
    ``settings``, but not for packages that were built elsewhere: clients would upgrade to these. With ``dry_run`` the changes are printed instead of made, and the result is the public snapshot.
    With ``pages`` the web page and the other files beside the indexes follow each snapshot, under the same lock.
    With ``checks_pool`` a publish looks at every file of the pool, and fails if one is missing or has changed; without, only at those of
    the packages with the names that it adds. With ``keyring`` each snapshot brings that package to every suite, and signs the boot images
    again if the keys have changed; it is refused if installed clients could not follow, unless ``reinstall_keyring``.
    """

    repo: Path
    settings: RepositorySettings
    cache: Path
    signer: ReleaseSigner
    date: int | None = None
    say: Say = _say_nothing
    info_change: bool = False
    dry_run: bool = False
    own_names: Sequence[str] = ()
    pages: bool = False
    checks_pool: bool = True
    keyring: KeyringPackage | None = None
    reinstall_keyring: bool = False

    def publish(
        self,
        new: Sequence[str | Path],
        boot_images: Sequence[PublishedImages] = (),
        others: pool.NewFiles | None = None,
    ) -> Snapshot:
        """Add ``new`` (.deb and .dsc files) and boot images where builds are published; return the public snapshot.

        ``others`` are packages that were built elsewhere, by ``SUITE/COMPONENT``. Everything is read and checked first;
        Error means that nothing was published. When nothing changes, nothing is written and the result is the snapshot that was
        public before (its ``new`` is False).
        """
        place = self.settings.build_place
        packages = {place: new} | {
            other: [*new, *paths] if other == place else paths for other, paths in (others or {}).items()
        }
        foreign = {os.path.abspath(path) for paths in (others or {}).values() for path in paths}  # noqa: PTH100 - as strings
        return self._write(lambda writer: writer.add(packages, {place: boot_images}, foreign=foreign))

    def renew(self) -> Snapshot:
        """Publish the packages and boot images of the public snapshot again, with a new date."""
        return self._write(lambda writer: writer.add({}, {}, "signed again", renew=True))

    def promote(self, names: Sequence[str], source: str, to: str) -> Snapshot:
        """Publish packages and boot images of the suite ``source`` in the suite ``to`` as well; see promotion.choose_packages()."""
        source, to = (self.settings.find_suite(name).codename for name in (source, to))
        return self._write(lambda writer: writer.promote(names, source, to))

    def republish(self, number: int, suite: str = "") -> Snapshot:
        """Publish the packages and boot images of snapshot ``number`` as a new snapshot: apt refuses a Release older than its own.

        With ``suite`` only those of this suite; suites that the snapshot lacks stay as they are. When they are public already,
        nothing is written and the public snapshot is returned.
        """
        suite = suite and self.settings.find_suite(suite).codename
        return self._write(
            lambda writer: writer.republish(snapshots.read_snapshot(self.repo, number), suite), discard_cache=True
        )

    def withdraw(self, name: str, version: str, why: str) -> Snapshot:
        """Take ``version`` of the package ``name`` (empty: the only one) out of all suites at once, binary and source.

        Its files are removed, though clients may still have a Release that names them, and it is never accepted again.
        """
        return self._write(lambda writer: writer.withdraw(name, version, why), discard_cache=True)

    def write_pages(self) -> None:
        """Write the whole web page of the newest snapshot, and the other files beside the indexes, whatever is there."""
        with self._lock():
            if newest := snapshots.read_newest_snapshot(self.repo):
                self._follow_with_pages(newest, None)

    def _write(self, change: Callable[[SnapshotWriter], Snapshot], *, discard_cache: bool = False) -> Snapshot:
        """Make the ``change`` under the lock, once more without the cache if that is damaged, and then the web page."""
        with self._locked() as start:
            pages = self.pages and not self.dry_run
            current = pages and read_private_file(str(self._page_stamp)) == self._hash_pages()
            try:
                snapshot = change(writer := start(discard_cache=discard_cache))
            except StaleCache:
                current = False  # the snapshot may be public by now
                snapshot = change(writer := start(discard_cache=True))
            if pages and (snapshot.new or not current):
                self._follow_with_pages(snapshot, writer.tables if current else None)
            return snapshot

    @property
    def _page_stamp(self) -> Path:
        """The file that has _hash_pages() of the moment when the web page was last written to its end."""
        return self.cache / "web-page" / sha256(os.fsencode(self.repo.absolute())).hexdigest()[:16]

    def _hash_pages(self) -> bytes:
        from openssi_build.repository import web_page  # a writer without pages starts a tenth sooner

        return web_page.hash_page_state(self.repo, self.settings, self.signer.public_keys()).encode()

    def _follow_with_pages(self, snapshot: Snapshot, published: Mapping[str, IndexTable] | None) -> None:
        """Write the web page; with the tables ``published`` only what ``snapshot`` changes of it."""
        from openssi_build.repository import web_page

        try:
            if published:
                try:
                    web_page.update_web_page(self.repo, snapshot, self.settings, self.signer, published)
                except StaleCache:
                    published = None
            if not published:
                web_page.write_web_page(self.repo, snapshot, self.settings, self.signer)
        except OSError as problem:
            raise Error(
                f"{problem.filename2 or problem.filename or self.repo}: {problem.strerror}",
                hint=f"snapshot {snapshot.number} is published, but not its web page: inv build-repo writes it",
            ) from problem
        files.write_cache_file(self._page_stamp, self._hash_pages())

    def _lock(self) -> contextlib.AbstractContextManager[None]:
        return files.lock_file(self.repo / ".lock", waiting=lambda holder: self.say(f"waiting for {holder}"))

    @contextlib.contextmanager
    def _locked(self) -> Iterator[Callable[..., SnapshotWriter]]:
        date = choose_date(self.settings) if self.date is None else self.date
        before = os.umask(0o022)  # readable by everyone, directories too: a web server runs as another user
        try:
            self.repo.mkdir(parents=True, exist_ok=True)
            with pool.without_garbage_collection(), self._lock(), contextlib.ExitStack() as stack:
                keys = None
                if self.keyring:
                    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ossi-")))
                    keys = KeyDelivery(self.repo.absolute(), self.settings, self.signer, self.keyring, directory)
                yield partial(
                    SnapshotWriter,
                    self.repo.absolute(),
                    self.settings,
                    self.cache,
                    self.signer,
                    date,
                    say=self.say,
                    info_change=self.info_change,
                    dry_run=self.dry_run,
                    own_names=self.own_names,
                    checks_pool=self.checks_pool,
                    keys=keys,
                    checks_clients=bool(keys) and not self.reinstall_keyring,
                )
        except OSError as problem:
            place = problem.filename2 or problem.filename or self.repo
            raise Error(f"{place}: {problem.strerror or problem}", hint="nothing was published") from problem
        finally:
            os.umask(before)


def remove_published(repo: Path, *, say: Say = _say_nothing) -> None:
    """Remove everything published in ``repo``, so that the next publish is the first: only for a repository without clients.

    The records of held kernels stay: the nodes' kernel does not depend on snapshots. If it is interrupted, no remaining
    file names one that is missing.
    """
    with files.lock_file(repo / ".lock", waiting=lambda holder: say(f"waiting for {holder}")):
        trash = repo / ".old"
        shutil.rmtree(trash, ignore_errors=True)
        trash.mkdir()
        public = {
            path.name: path
            for path in repo.iterdir()
            if not path.name.startswith(".") and path.name != snapshots.KERNELS
        }
        entry_points = [name for name in ("InRelease", "dists", snapshot_records.DIRECTORY) if name in public]
        for name in dict.fromkeys([*entry_points, *public]):
            public[name].rename(trash / name)
        shutil.rmtree(trash)


def choose_date(settings: RepositorySettings, date: int | None = None) -> int:
    """Return ``date``, else SOURCE_DATE_EPOCH, else now.

    Raises Error for a date in the future, and for one so old that half of the validity of its Release would be over.
    """
    now = int(time.time())
    name, date = ("--date", date) if date is not None else ("SOURCE_DATE_EPOCH", read_source_date())
    if date is None:
        return now
    defect = ""
    if date > now + FUTURE_S:
        defect = "clients refuse a Release of the future"
    elif settings.valid_for_days and date + settings.valid_for_days * DAY_S // 2 < now:
        defect = f"a Release is valid for {settings.valid_for_days} days, and half of them would be over"
    if defect:
        day = time.strftime("%F %T UTC", time.gmtime(date))
        raise Error(f"{name} is {day}: {defect}", hint="unset it, or set it to the time of this build")
    return date
