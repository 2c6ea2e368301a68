"""One publish, under the lock: from the public snapshot and what is added or taken away to the next snapshot."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import asdict, replace
from functools import partial
from hashlib import sha256
from itertools import chain
from pathlib import Path

from openssi.core.errors import Error
from openssi_build.cache import discard_directory, has_private_content
from openssi_build.repository import (
    image_versions,
    placing,
    plan,
    pool,
    promotion,
    publish_changes,
    retention,
    retired,
    snapshot_records,
    snapshots,
    withdrawn,
)
from openssi_build.repository.formats import release
from openssi_build.repository.formats.release import FUTURE_S, ReleaseSigner
from openssi_build.repository.image_versions import PublishedImages
from openssi_build.repository.index import indexes, tables
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.index.store import COMPRESSIONS, ChunkStore
from openssi_build.repository.installed_clients import check_installed_clients
from openssi_build.repository.key_delivery import KeyDelivery
from openssi_build.repository.keyring_package import KEYRING_PACKAGE
from openssi_build.repository.new_packages import NewPackageReader
from openssi_build.repository.pool import IncomingPackage
from openssi_build.repository.refusals import PlacedPackages, Refusals
from openssi_build.repository.snapshot_records import PublishChanges, Snapshot
from openssi_build.settings import DAY_S, RepositorySettings


class SnapshotWriter:
    """State of one publish, under the lock: the public snapshot and its cache. See RepositoryWriter for the arguments."""

    def __init__(
        self,
        repo: Path,
        settings: RepositorySettings,
        cache: Path,
        signer: ReleaseSigner,
        date: int,
        *,
        say: Callable[[str], None],
        info_change: bool,
        dry_run: bool,
        own_names: Sequence[str] = (),
        checks_pool: bool = True,
        discard_cache: bool = False,
        keys: KeyDelivery | None = None,
        checks_clients: bool = False,
    ) -> None:
        self.repo = repo
        self.settings = settings
        self.signer = signer
        self.say = say
        self.info_change = info_change
        self.dry_run = dry_run
        self.own_names = own_names
        self.checks_pool = checks_pool
        self.keys = keys
        self.checks_clients = checks_clients
        tag = sha256(f"{repo}\0{settings.suite}\0{settings.component}\0{tables.CUT}".encode()).hexdigest()[:16]
        self.cache = cache / "repository" / tag
        if discard_cache or (self.cache.exists() and not has_private_content(self.cache)):
            discard_directory(self.cache)
        self.store = ChunkStore(self.cache / "chunks")
        self._recover()
        self.before = snapshots.read_newest_snapshot(repo)
        # apt refuses a Release older than its own; one of the future it has refused, too.
        before = self.before.date if self.before else 0
        self.date = date if before > time.time() + FUTURE_S else max(date, before)
        if self.date < before:
            say(
                f"warning: the public Release is of {release.format_date(before)}, in the future: clients that have it ignore the next one "
                "until then"
            )
        self.boot = snapshots.read_boot_images(repo, self.before) if self.before else {}
        self.retired = retired.read_retired_suites(repo, self.before, settings)
        self.identity = self._identity()
        self.reader = NewPackageReader(repo, settings, self.cache / "inputs", say)
        self.files, self.tables = self._load_state()
        self.withdrawn = self.before.withdrawn if self.before else ()
        # An interrupted writer may have left them.
        withdrawn.remove_withdrawn_files(self.repo, self.withdrawn, self.tables)

    def _recover(self) -> None:
        """Finish or undo the publish of an interrupted writer."""
        snapshots.remove_leftovers(self.repo)
        newest = snapshots.read_newest_snapshot(self.repo)
        if newest and not snapshots.is_public(self.repo, newest):
            snapshots.install_snapshot(self.repo, newest)
        placing.recover_pool(self.repo)

    def _identity(self) -> str:
        """Return a digest of everything that a Release depends on, except packages and boot images."""
        keys = sorted(self.signer.client_fingerprints)
        settings = asdict(replace(self.settings, packages=()))  # it only restricts additions
        del settings["accept"], settings["accepted"]  # so do they; the digest is as it was before there were any
        if not settings["suite_tables"]:
            del settings["suite_tables"]
        return sha256(json.dumps([settings, keys, sorted(self.signer.fingerprints)]).encode()).hexdigest()[:16]

    def _load_state(self) -> tuple[placing.PoolFiles, dict[str, IndexTable]]:
        """Return the files of the pool and the tables: from the cache if it is of this state, else from the published tree."""
        if loaded_tables := tables.load_tables(self.cache / "tables", self.repo, self.settings, self.store):
            return placing.PoolFiles(self.cache / "pool"), loaded_tables
        loaded_tables = tables.read_published_tables(self.repo, self.settings, self.store)
        files = placing.PoolFiles()
        files.select(loaded_tables)  # refuses paths outside of the pool: others may have made this tree
        return files, loaded_tables

    def add(
        self,
        new: pool.NewFiles,
        boot_images: Mapping[str, Sequence[PublishedImages]],
        note: str = "",
        *,
        foreign: Set[str] = frozenset(),
        renew: bool = False,
    ) -> Snapshot:
        """Add files by SUITE/COMPONENT, those of ``foreign`` built elsewhere; see RepositoryWriter.publish()."""
        self.checks_pool |= any(path.startswith(f"{self.repo}/") for path in foreign)  # it may be in another's place
        renewed = self.checks_pool and self.files.check(self.repo, self.tables)
        image_versions.list_image_sums(self.repo, self.boot)
        plans, edited = self._plan_packages(new, foreign)
        edited = self._add_keyring(plans, edited)
        added = [package for place_plan in plans.values() for package in place_plan.added]
        plan.refuse_shared_paths(added)
        for place, place_plan in plans.items():
            for package in place_plan.skipped:
                self.say(f"warning: {_skipped_line(package, place, self.settings)}")
        boot = image_versions.BootImagePlan({})
        for place, own in self.settings.places.items():
            decided_images = image_versions.plan_images(
                self.repo, own, self.boot, boot_images.get(place, ()), self._read_current_images
            )
            boot = image_versions.BootImagePlan(boot.listed | decided_images.listed, boot.new + decided_images.new)
        boot = self._sign_images(boot)
        same = not renew and edited == self.tables and boot.listed == self.boot
        same = same and self.before is not None and self.before.kernels == snapshots.read_kernel_records(self.repo)
        if self.before and same and self.before.identity == self.identity and not self._needs_renewal():
            if renewed or self.reader.has_new_notes:
                self._save(self.tables)
            return self._leave_unchanged(self.before)
        self.withdrawn = withdrawn.readmit_files(self.repo, self.withdrawn, added, self.say)
        changes, retirements = self._list_changes(plans, edited)
        note = ", ".join(filter(None, (note if self.before else "first publish", retirements)))
        return self._publish(edited, added, boot, changes, note)

    def _add_keyring(self, plans: dict[str, plan.PackagePlan], edited: dict[str, IndexTable]) -> dict[str, IndexTable]:
        """Return the ``edited`` tables with the present keyring package in each suite, and add that to the ``plans``."""
        own = self.keys.plan_keyring(edited) if self.keys else {}
        for place, place_plan in own.items():
            plans.setdefault(place, plan.PackagePlan()).extend(place_plan)
        return self._edit(own, edited) if own else edited

    def _sign_images(self, boot: image_versions.BootImagePlan) -> image_versions.BootImagePlan:
        return self.keys.sign_images(boot, self.date, self._read_current_images) if self.keys else boot

    def _leave_unchanged(self, public: Snapshot) -> Snapshot:
        if self.dry_run:
            self.say("nothing would change")
        return public

    def _read_current_images(self) -> list[dict[str, str]]:
        return [snapshot.current for snapshot in snapshots.read_snapshots(self.repo)]

    def _plan_packages(
        self, new: pool.NewFiles, foreign: Set[str], parts: Sequence[pool.NewFiles] = ()
    ) -> tuple[dict[str, plan.PackagePlan], dict[str, IndexTable]]:
        """Return the plans that add the files ``new``, by SUITE/COMPONENT, and all tables with their changes.

        Many files are read and planned in ``parts``, so that the memory holds the entries of one part only.
        """
        plans = {place: plan.PackagePlan() for place in new}
        edited = self.tables
        # Only files that were checked need not be read again.
        places = [place for place in new if new[place] and self.checks_pool]
        published = {place: self.files.select(tables.select_place(edited, place)) for place in places}
        names: set[bytes] = set()
        refusals = Refusals(self.say)
        for part in parts or pool.split_by_name(new):
            packages = self.reader.read_packages(part, published, refusals)
            new_names = {package.identity[0] for package in chain.from_iterable(packages.values())}
            if not names.isdisjoint(new_names):  # a file is not called by its package
                return self._plan_packages(new, foreign, [new])
            names |= new_names
            if not self.checks_pool:  # new files may have the paths of these, or be taken from them
                self.files.check_packages(self.repo, self.tables, new_names)
            place_plans = refusals.try_plan(packages, partial(self._plan_part, edited, foreign)) or {}
            edited = self._edit(place_plans, edited)
            for place in place_plans:
                plans[place].extend(place_plans[place])
            if part is not new and any(planned.changes for planned in place_plans.values()):
                used = (*self.tables.values(), *edited.values())
                self.store.prune(chunk.name for table in used for chunk in table.chunks)
            packages.clear()  # else they stay in memory while the next part is read
            place_plans.clear()
        refusals.raise_any()
        return plans, edited

    def _plan_part(
        self, edited: Mapping[str, IndexTable], foreign: Set[str], packages: PlacedPackages
    ) -> dict[str, plan.PackagePlan]:
        """Return the plans that add ``packages`` to the tables ``edited``; raises Error for the first one that is refused."""
        self._check_allowed(list(chain.from_iterable(packages.values())), foreign)
        if self.keys:
            packages = self.keys.leave_out_keyrings(packages, foreign, self.say)
        if len(self.settings.places) > 1:
            plan.refuse_clashes(edited, packages)
        plans = {
            place: plan.plan_packages(
                self.repo, tables.select_place(edited, place), incoming, self.settings.places[place]
            )
            for place, incoming in packages.items()
        }
        placing.refuse_taken_names(self.repo, [package for own in plans.values() for package in own.added])
        return plans

    def _check_allowed(self, packages: Sequence[IncomingPackage], foreign: Set[str]) -> None:
        """Raise Error for a package that is withdrawn or not allowed; see plan.check_names() and RepositoryWriter."""
        allowed = (*self.settings.packages, *self.settings.accepted)
        origins = [(package.identity[0], package.incoming[0].origin) for package in packages]
        plan.check_names((package for package in origins if package[1] in foreign), allowed)
        plan.check_names((package for package in origins if package[1] not in foreign), (*allowed, *self.own_names))
        others = (package for package in packages if package.incoming[0].origin in foreign)
        plan.refuse_essential(others, self.settings.accepted)
        for package in packages:
            withdrawn.refuse_withdrawn(self.withdrawn, package.identity, package.incoming[0].origin)

    def _edit(self, plans: Mapping[str, plan.PackagePlan], current: Mapping[str, IndexTable]) -> dict[str, IndexTable]:
        """Return the ``current`` tables with the changes of ``plans``, by SUITE/COMPONENT."""
        changes = {f"{place}/{name}": items for place in plans for name, items in plans[place].changes.items()}
        return {name: table.edit(changes.get(name, {})) for name, table in current.items()}

    def _list_changes(
        self, plans: Mapping[str, plan.PackagePlan], edited: dict[str, IndexTable]
    ) -> tuple[PublishChanges, str]:
        """Return the changes of packages, and a note on what is no longer configured, which is printed, too."""
        if not self.before or self.before.identity == self.identity:
            return publish_changes.list_changes(plans, edited, self.settings.main_place), ""
        # Packages of an architecture or component that is no longer configured are in no table.
        before = retired.read_published_stanzas(self.repo, self.before, self.settings)
        changes = publish_changes.compare_stanzas(before, tables.stanzas_by_place(edited), self.settings.main_place)
        retirements = retired.describe_changes(self.repo, self.before, self.settings)
        for name, effect in retirements.items():
            self.say(f"{name}: no longer in openssi.toml, so it is retired: {effect}")
        return changes, ", ".join(f"{name} retired" for name in retirements)

    def _needs_renewal(self) -> bool:
        """Return True if half of the validity of the public Release is over, or if `inv pull` has left out a snapshot that it names."""
        assert self.before
        if snapshot_records.find_missing_snapshot(snapshots.snapshot_numbers(self.repo), self.before):
            return True
        return self.before.valid_until > 0 and self.date > (self.before.date + self.before.valid_until) // 2

    def promote(self, names: Sequence[str], source: str, to: str) -> Snapshot:
        """Publish packages of one suite in another one; see RepositoryWriter.promote()."""
        choice = promotion.choose_packages(self.repo, self.tables, self.boot, self.settings, names, source, to)
        self.files.check_stanzas(self.repo, choice.stanzas)
        for line in choice.remarks:
            self.say(line)
        return self.add(choice.packages, choice.images, f"promoted from {source}")

    def withdraw(self, name: str, version: str, why: str) -> Snapshot:
        """Take a package out at once; see RepositoryWriter.withdraw()."""
        choice = withdrawn.choose_version(self.repo, self.tables, self.withdrawn, name, version)
        if self.keys and name == KEYRING_PACKAGE and choice.published:
            raise Error(f"{name} {choice.version}: clients need it", hint="a change of the keys (inv keys) replaces it")
        plans = self._plan_removal(self.tables, choice.published)
        edited = self._edit(plans, self.tables)
        dropped = (*publish_changes.list_changes(plans, edited, self.settings.main_place).dropped, *choice.dropped)
        old_count = len(self.withdrawn)
        self.withdrawn = withdrawn.record_withdrawal(self.repo, self.withdrawn, dropped, why, self.say)
        paths = sorted({path for entry in self.withdrawn[old_count:] for path in entry.paths})
        if paths and not self.dry_run:
            self.say(f"a CDN or proxy before the target may keep these for a year: purge them there: {' '.join(paths)}")
        stanzas = (stanza for place_plan in plans.values() for stanza in place_plan.dropped)
        if siblings := withdrawn.list_siblings(stanzas, edited):
            self.say(f"still published, from the same source: {', '.join(siblings)}")
        edited = self._add_keyring(plans, edited)
        added = [package for place_plan in plans.values() for package in place_plan.added]
        changes, retirements = self._list_changes(plans, edited)
        note = ", ".join(filter(None, (f"withdrawn: {name} {choice.version}: {why}", retirements)))
        return self._publish(edited, added, self._sign_images(image_versions.BootImagePlan(self.boot)), changes, note)

    def _plan_removal(
        self, current: Mapping[str, IndexTable], doomed: Set[tuple[bytes, bytes, bytes]]
    ) -> dict[str, plan.PackagePlan]:
        """Return the plans, by SUITE/COMPONENT, that take the packages ``doomed`` out of the ``current`` tables."""
        return {
            place: plan.plan_removal(self.repo, tables.select_place(current, place), doomed)
            for place in self.settings.places
        }

    def _leave_out_withdrawn(self, older: Mapping[str, IndexTable]) -> dict[str, IndexTable]:
        """Return the tables of an ``older`` snapshot without the packages that were withdrawn since, and print these."""
        withdrawals = withdrawn.find_withdrawn(self.withdrawn, older)
        for identity, why in withdrawals.items():
            self.say(f"left out: {b' '.join(identity).decode()}, withdrawn: {why}")
        return self._edit(self._plan_removal(older, withdrawals.keys()), older)

    def republish(self, target: Snapshot, suite: str = "") -> Snapshot:
        """Republish an older snapshot; see RepositoryWriter.republish()."""
        if not suite:
            retired.require_same_tree(self.repo, target, self.settings)
        prefixes = tuple(
            configured.prefix
            for configured in self.settings.suites
            if configured.prefix in target.releases and suite in ("", configured.codename)
        )
        if not prefixes:
            self.settings.find_suite(suite)
            raise Error(
                f"snapshot {target.number}: older than the suite {suite}", hint="inv snapshots lists later ones"
            )
        for other in () if suite else self.settings.suites:
            if other.prefix not in prefixes:
                self.say(f"{other.codename} stays as it is: snapshot {target.number} is older than that suite")
        old_tables = tables.read_published_tables(self.repo / target.directory, self.settings, self.store)
        edited = {
            name: old_tables[name] if f"dists/{name}".startswith(prefixes) else self.tables[name]
            for name in self.tables
        }
        plans: dict[str, plan.PackagePlan] = {}
        edited = self._leave_out_withdrawn(edited)
        without_new_keyring, edited = edited, self._add_keyring(plans, edited)  # keys never go back
        old, new = tables.stanzas_by_place(self.tables), tables.stanzas_by_place(edited)
        listed_images = snapshots.read_boot_images(self.repo, target)
        boot = {place: versions for place, versions in self.boot.items() if not place.startswith(prefixes)}
        boot |= {place: versions for place, versions in listed_images.items() if place.startswith(prefixes)}
        assert self.before  # it has snapshots
        images = self._sign_images(image_versions.BootImagePlan(boot))
        if old == new and images.listed == self.boot:
            return self._leave_unchanged(self.before)
        before = retired.read_published_stanzas(self.repo, self.before, self.settings)
        self.files.check(self.repo, without_new_keyring)
        image_versions.list_image_sums(self.repo, boot)
        changes = publish_changes.compare_stanzas(before, new, self.settings.main_place)
        note = f"{suite} back to {target.number}".strip()
        added = [package for place_plan in plans.values() for package in place_plan.added]
        return self._publish(edited, added, images, changes, note)

    def _publish(
        self,
        edited: dict[str, IndexTable],
        added: Sequence[IncomingPackage],
        boot: image_versions.BootImagePlan,
        changes: PublishChanges,
        note: str,
    ) -> Snapshot:
        trees = tables.release_trees(self.settings) | self.retired
        if self.before and self.before.identity != self.identity and not self.info_change:
            retired.refuse_info_changes(self.repo, self.before, trees, self.settings)
        has_new_keyring = any(change.package == KEYRING_PACKAGE for change in changes.added)
        if self.before and self.checks_clients and (self.before.identity != self.identity or has_new_keyring):
            suites = {suite.codename: suite for suite in self.settings.suites}
            check_installed_clients(self.repo, self.before, str(self.repo), self.signer.fingerprints, suites)
        changes, note = publish_changes.add_image_changes(self.boot, boot.listed, changes, note, self.settings)
        if self.dry_run:
            for line in snapshot_records.format_change_lines(changes):
                self.say(f"would {line}")
            return self.before or Snapshot(0, self.date, 0, "", self.identity, (), {}, 0, 0, "")
        placed = placing.place_files(self.repo, added, self.files, boot.new)
        snapshot = None
        try:
            staging = snapshots.stage_snapshot(self.repo)
            before = self.repo / self.before.directory if self.before else None
            written = indexes.write_indexes(staging, edited, self.settings, self.store, before)
            digests = {path: index.sha256 for path, index in written.items()}
            snapshot = self._snapshot(digests, changes, edited, boot.listed, note)
            listed_files = written | image_versions.list_image_sums(self.repo, boot.listed)
            for suite in self.retired.values():
                listed_files |= retired.list_empty_indexes(suite)
            indexes.write_releases(
                staging, listed_files, trees, self.settings, self.signer,
                date=snapshot.date, valid_until=snapshot.valid_until,
                record=sha256(snapshot_records.format_snapshot(snapshot).encode()).hexdigest(),
            )  # fmt: skip
            snapshots.complete_snapshot(self.repo, staging, snapshot, changes)
            snapshots.install_snapshot(self.repo, snapshot)
        except BaseException:
            self._undo(snapshot, placed)
            raise
        retention.expire_snapshots(self.repo, snapshot, self.settings, partial(self.files.select, edited))
        placing.close_journal(self.repo)
        withdrawn.remove_withdrawn_files(self.repo, self.withdrawn, edited)
        self._save(edited)
        self.tables = edited
        return snapshot

    def _snapshot(
        self,
        digests: dict[str, str],
        changes: PublishChanges,
        edited: dict[str, IndexTable],
        boot: image_versions.ListedImages,
        note: str,
    ) -> Snapshot:
        counts = publish_changes.count_packages(edited, self.before, changes, self.settings)
        valid = self.settings.valid_for_days * DAY_S
        snapshot = Snapshot(
            number=self.before.number + 1 if self.before else 1,
            date=self.date,
            valid_until=self.date + valid if valid else 0,
            note=note,
            identity=self.identity,
            releases=(*tables.release_trees(self.settings), *self.retired),
            indexes={path: digest for path, digest in digests.items() if path.rpartition(".")[2] in COMPRESSIONS},
            packages=sum(packages for packages, _ in counts.values()),
            sources=sum(sources for _, sources in counts.values()),
            suites=counts if len(counts) > 1 else {},
            changes=sha256(snapshot_records.format_changes(changes).encode()).hexdigest(),
            current={place: versions[image_versions.CURRENT] for place, versions in boot.items()},
            kernels=snapshots.read_kernel_records(self.repo),
            withdrawn=self.withdrawn,
            previous=self._hash_public_releases(),
            new=True,
        )
        records = [*snapshots.read_snapshots(self.repo), snapshot]
        return replace(snapshot, oldest=retention.find_oldest_kept(records, self.settings))

    def _hash_public_releases(self) -> str:
        if not self.before:
            return ""
        top = self.repo / self.before.directory
        return snapshot_records.hash_releases(
            (top / f"{prefix}Release").read_bytes() for prefix in self.before.releases
        )

    def _undo(self, snapshot: Snapshot | None, placed: Sequence[str]) -> None:
        """Undo a failed publish, only by renaming and removing files: the disk may be full."""
        if snapshot and (self.repo / snapshot.directory).exists():
            snapshots.discard_snapshot(self.repo, snapshot)
            if self.before:
                snapshots.install_snapshot(self.repo, self.before)
        snapshots.remove_leftovers(self.repo)
        placing.remove_placed(self.repo, placed)

    def _save(self, edited: dict[str, IndexTable]) -> None:
        """Save the state for the next publish; if that fails, the next publish rebuilds it."""
        with contextlib.suppress(OSError):
            self.files.save_notes(self.cache / "pool")
            self.reader.save_notes()
            tables.save_tables(self.cache / "tables", edited)
            self.store.prune(chunk.name for table in edited.values() for chunk in table.chunks)


def _skipped_line(package: IncomingPackage, place: str, settings: RepositorySettings) -> str:
    name, version, architecture = (part.decode() for part in package.identity)
    suite = place.partition("/")[0]
    decides = next(
        (f"[[suite]] {suite}" for own in settings.suite_tables if own.codename == suite and own.keep), "[repository]"
    )
    return (
        f"{package.incoming[0].origin}: {name} {version} {architecture} is not published: {settings.places[place].keep} newer "
        f"versions exist; raise 'keep' of {decides} in openssi.toml to publish it too"
    )
