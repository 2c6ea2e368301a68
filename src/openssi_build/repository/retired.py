"""Suites that a repository no longer has, or that change: what their clients see.

The Release of a retired suite lists no packages, so that its clients update without errors.
"""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import sha256
from pathlib import Path

from openssi.core.errors import Error
from openssi_build.repository.formats import release
from openssi_build.repository.formats.own_release import OwnText, read_own_release
from openssi_build.repository.formats.release import ListedFile
from openssi_build.repository.index import tables
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.settings import RepositorySettings, SuiteSettings
from openssi_build.signing.signed_text import SignedText

_EMPTY = ListedFile(0, sha256().hexdigest())  # apt does not request such a file: it need not exist


def read_suite(signed: SignedText | OwnText) -> SuiteSettings:
    """Return the suite that the Release ``signed`` describes."""
    fields = release.parse_release_fields(signed)
    try:
        return SuiteSettings(
            fields.get("Codename", ""),
            suite=fields.get("Suite", ""),
            architectures=tuple(name for name in fields.get("Architectures", "").split() if name != "all"),
            components=tuple(fields.get("Components", "").split()),
            not_automatic="NotAutomatic" in fields,
            but_automatic_upgrades="ButAutomaticUpgrades" in fields,
        )
    except ValueError as problem:
        raise Error(f"Release: {problem}") from None


def read_suites(repository: Path, snapshot: Snapshot) -> dict[str, SuiteSettings]:
    """Return the suites of ``snapshot``, retired ones too, by the prefix of their tree."""
    trees = {
        prefix: read_own_release(repository / snapshot.directory, prefix) for prefix in snapshot.releases if prefix
    }
    return {prefix: read_suite(release_text) for prefix, release_text in trees.items() if release_text is not None}


def read_published_stanzas(repository: Path, before: Snapshot, settings: RepositorySettings) -> dict[str, set[bytes]]:
    """Return the stanzas of the public snapshot ``before`` by SUITE/COMPONENT, whatever was configured when it was written.

    Those of its first component, if that is no longer configured, are the ones to compare with the first of now.
    """
    suites = read_suites(repository, before)
    stanzas: dict[str, set[bytes]] = {}
    for suite in suites.values():
        for name, items in tables.read_suite_items(repository, suite, tables.has_stanzas).items():
            stanzas.setdefault(name.rpartition("/")[0], set()).update(items)
    first = suites[before.releases[0]]
    old, new = f"{first.codename}/{first.components[0]}", settings.main_place
    if old not in settings.places and not stanzas.get(new):
        stanzas[new] = stanzas.pop(old, set())
    return stanzas


def read_retired_suites(
    repository: Path, before: Snapshot | None, settings: RepositorySettings
) -> dict[str, SuiteSettings]:
    """Return the suites of ``before`` that ``settings`` no longer has, by the prefix of their tree."""
    if before is None or set(before.releases) <= tables.release_trees(settings).keys():
        return {}
    current_trees = tables.release_trees(settings)
    return {prefix: suite for prefix, suite in read_suites(repository, before).items() if prefix not in current_trees}


def refuse_info_changes(
    repository: Path, before: Snapshot, trees: Mapping[str, SuiteSettings], settings: RepositorySettings
) -> None:
    """Raise Error if one of ``trees``, suites by prefix, gets a Release that apt takes only when the user of each client accepts it.

    These fields are its origin, its label and its default priority (apt-secure(8), "INFORMATION CHANGES").
    """
    for prefix in set(before.releases) & trees.keys() - {""}:
        release_text = read_own_release(repository / before.directory, prefix)
        old = release.parse_release_fields(release_text) if release_text else {}
        new = {
            "Origin": settings.origin,
            "Label": settings.label,
            "NotAutomatic": "yes" if trees[prefix].not_automatic else "",
            "ButAutomaticUpgrades": "yes" if trees[prefix].but_automatic_upgrades else "",
        }
        for name, value in new.items():
            if old and old.get(name, "") != value:
                raise Error(
                    f"{prefix}Release: {name} would change from '{old.get(name, '')}' to '{value}': apt-get update then fails on "
                    "every client that does not run it with --allow-releaseinfo-change",
                    hint="set it in openssi.toml as it was; to change it all the same: inv renew --allow-releaseinfo-change",
                )


def list_empty_indexes(suite: SuiteSettings) -> dict[str, ListedFile]:
    """Return the files that the Release of a retired suite lists, by path below the repository: its indexes, all empty."""
    return dict.fromkeys(tables.suite_layout(suite), _EMPTY)


def describe_changes(repository: Path, before: Snapshot, settings: RepositorySettings) -> Mapping[str, str]:
    """Return the suites, components and architectures of ``before`` that ``settings`` lacks, each with what clients will see."""
    configured = {suite.codename: suite for suite in settings.suites}
    notes: dict[str, str] = {}
    for prefix, old in read_suites(repository, before).items():
        new = configured.get(old.codename)
        where = "" if prefix == before.releases[0] else f" of {old.codename}"
        if new is None:
            if any(path.startswith(prefix) for path in before.indexes):  # else it was retired before
                notes[f"suite {old.codename}"] = "its clients update without errors and find no packages"
        elif lost := [component for component in old.components if component not in new.components]:
            needed = " ".join(new.components)
            notes |= {f"component {name}{where}": f"its clients need {needed} in their source" for name in lost}
        else:
            lost = [name for name in old.architectures if name not in new.architectures]
            notes |= {f"architecture {name}{where}": "its clients find no packages" for name in lost}
    return notes


def require_same_tree(repository: Path, target: Snapshot, settings: RepositorySettings) -> None:
    """Raise Error if ``target`` has a suite or component that is no longer configured: its packages are in no table."""
    for kind, _, name in (text.partition(" ") for text in describe_changes(repository, target, settings)):
        if kind != "architecture":
            first = target.releases[0] == f"dists/{name}/" if kind == "suite" else " of " not in name
            hint = f'set {kind} = "{name}" in [repository]' if first else "add it to a [[suite]] table"
            raise Error(
                f"snapshot {target.number}: of {kind} {name}, which the repository no longer has",
                hint=f"to go back to it, {hint} of openssi.toml" + ("" if first else "; or go back by --suite"),
            )
