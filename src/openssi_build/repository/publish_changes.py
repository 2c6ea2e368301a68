"""The packages and boot images that a publish adds and drops, as changes.json records them."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Set

from openssi_build.repository import image_versions
from openssi_build.repository.formats import own_stanzas
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.index.tables import has_stanzas
from openssi_build.repository.plan import PackagePlan
from openssi_build.repository.pool import IncomingPackage
from openssi_build.repository.snapshot_records import PackageChange, PublishChanges, Snapshot
from openssi_build.settings import RepositorySettings


def _stanza_change(stanza: bytes, kept_files: Collection[str] = (), place: str = "") -> PackageChange:
    """Return the record of adding or dropping ``stanza`` in ``place``, without its files in ``kept_files``, which stay."""
    package, version, architecture = (part.decode() for part in own_stanzas.stanza_identity(stanza))
    paths = tuple(path for path, _, _ in own_stanzas.stanza_files(stanza) if path not in kept_files)
    return PackageChange(package, version, architecture, paths, place)


def compare_stanzas(old: Mapping[str, Set[bytes]], new: Mapping[str, Set[bytes]], main: str) -> PublishChanges:
    """Return the changes from the stanzas ``old`` to ``new``, by SUITE/COMPONENT; files that ``new`` names are not dropped.

    ``main`` is the component that the records do not name.
    """
    remaining_paths = {
        path for stanzas in new.values() for stanza in stanzas for path, _, _ in own_stanzas.stanza_files(stanza)
    }
    places = {place: "" if place == main else place for place in {**old, **new}}
    none: Set[bytes] = frozenset()
    return PublishChanges(
        tuple(
            sorted(
                _stanza_change(stanza, (), name)
                for place, name in places.items()
                for stanza in new.get(place, none) - old.get(place, none)
            )
        ),
        tuple(
            sorted(
                _stanza_change(stanza, remaining_paths, name)
                for place, name in places.items()
                for stanza in old.get(place, none) - new.get(place, none)
            )
        ),
    )


def list_changes(plans: Mapping[str, PackagePlan], edited: Mapping[str, IndexTable], main: str) -> PublishChanges:
    """Return the changes that ``plans`` make, by SUITE/COMPONENT; files that the ``edited`` tables name are not dropped."""
    dropped = {own_stanzas.stanza_identity(stanza)[0] for place_plan in plans.values() for stanza in place_plan.dropped}
    remaining_paths = {
        path
        for name, table in (edited.items() if dropped else ())
        if has_stanzas(name)
        for stanzas in table.find(dropped).values()
        for stanza in stanzas
        for path, _, _ in own_stanzas.stanza_files(stanza)
    }
    places = {place: "" if place == main else place for place in plans}
    return PublishChanges(
        tuple(sorted(_package_change(package, places[place]) for place in plans for package in plans[place].added)),
        tuple(
            sorted(
                _stanza_change(stanza, remaining_paths, places[place])
                for place in plans
                for stanza in plans[place].dropped
            )
        ),
    )


def _package_change(package: IncomingPackage, place: str) -> PackageChange:
    name, version, architecture = (part.decode() for part in package.identity)
    return PackageChange(name, version, architecture, tuple(file.path for file in package.incoming), place)


def count_packages(
    edited: Mapping[str, IndexTable], before: Snapshot | None, changes: PublishChanges, settings: RepositorySettings
) -> dict[str, tuple[int, int]]:
    """Return the numbers of binary and source packages of each suite: derived from the previous snapshot, or counted."""
    counts = {suite.codename: [0, 0] for suite in settings.suites}
    signed = before if before and before.format > 1 else None  # in format 1 the numbers are not
    old_counts = (signed.suites or {settings.suite: (signed.packages, signed.sources)}) if signed else {}
    changed_suites = {change.place.partition("/")[0] for change in (*changes.added, *changes.dropped) if change.place}
    if old_counts.keys() != counts.keys() or not changed_suites <= counts.keys():
        for name, table in edited.items():
            if has_stanzas(name):
                counts[name.partition("/")[0]][name.endswith("/sources")] += sum(1 for _ in table.items())
        return {suite: (packages, sources) for suite, (packages, sources) in counts.items()}
    for suite, numbers in old_counts.items():
        counts[suite] = list(numbers)
    for sign, records in ((1, changes.added), (-1, changes.dropped)):
        for change in records:
            if change.architecture != image_versions.ARCHITECTURE:
                suite = (change.place or settings.main_place).partition("/")[0]
                counts[suite][change.architecture == "source"] += sign
    return {suite: (packages, sources) for suite, (packages, sources) in counts.items()}


def add_image_changes(
    before: image_versions.ListedImages,
    after: image_versions.ListedImages,
    changes: PublishChanges,
    note: str,
    settings: RepositorySettings,
) -> tuple[PublishChanges, str]:
    """Return ``changes`` and ``note`` with the changes of boot images; the note names versions that are current again."""
    others = {f"dists/{place}": place for place in settings.places if place != settings.main_place}
    old, new = (
        {
            PackageChange(
                place.rpartition("/")[2],
                version,
                image_versions.ARCHITECTURE,
                (),
                others.get(place.rpartition("/")[0], ""),
            )
            for place, versions in listed_images.items()
            for version in versions
            if version != image_versions.CURRENT
        }
        for listed_images in (before, after)
    )
    again = [
        f"{place.rpartition('/')[2]} {versions[image_versions.CURRENT]} again"
        for place, versions in sorted(after.items())
        if place in before
        and versions[image_versions.CURRENT] in before[place].keys() - {before[place][image_versions.CURRENT]}
    ]
    changed = PublishChanges((*changes.added, *sorted(new - old)), (*changes.dropped, *sorted(old - new)))
    return changed, ", ".join(filter(None, (note, *again)))
