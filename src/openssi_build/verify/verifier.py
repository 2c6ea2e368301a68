"""`inv verify-repo`: check a published tree by apt's rules, then with the real apt of each Debian release that clients run."""

from __future__ import annotations

import contextlib
import json
import re
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from openssi.core.errors import Error
from openssi.core.platforms import suite_named
from openssi_build.project import Project
from openssi_build.publish.contents import describe_untrusted
from openssi_build.publish.publisher import name_some
from openssi_build.publish.targets import registry
from openssi_build.repository import freshness, snapshot_records, snapshots
from openssi_build.repository.formats.release import RECORD_FIELD, parse_date_field
from openssi_build.repository.web_page import EXTRAS
from openssi_build.settings import Settings
from openssi_build.signing import gpg, keyrings, signers
from openssi_build.signing.keys import expiry_warnings
from openssi_build.signing.signed_text import SignedText, open_signed_text
from openssi_build.verify import (
    client_trials,
    dependencies,
    directory_contents,
    earlier_snapshots,
    extras,
    loopback_web,
    published_images,
    published_tree,
    release_rules,
    signatures,
)
from openssi_build.verify.index_files import Digests, IndexChecker
from openssi_build.verify.published_tree import PublishedTree
from openssi_build.verify.release_rules import Release


@dataclass
class VerifyReport:
    """The result of the checks: the faults, the lines on passed checks, and the data for further checks."""

    faults: list[str] = field(default_factory=list)
    passed: list[str] = field(default_factory=list)
    packages: dict[tuple[str, str, str], bytes] = field(default_factory=dict)  # stanzas by name, version, architecture
    others: dict[str, dict[tuple[str, str, str], bytes]] = field(default_factory=dict)  # those of other suites
    architectures: list[str] = field(default_factory=list)
    digests: Digests = field(default_factory=dict)
    paths: set[str] = field(default_factory=set)  # of the checked files that apt may request
    signed_by: set[str] = field(default_factory=set)  # fingerprints in Signed-By
    origins: set[str] = field(default_factory=set)  # Origin of the Releases
    dates: dict[str, int] = field(default_factory=dict)  # of the Releases, by the prefix of the tree
    numbered: bool = False  # a Release is of a snapshot of `inv build-repo`
    warnings: set[str] = field(default_factory=set)

    def add_faults(self, faults: Iterable[str]) -> list[str]:
        """Add the faults of files that have none yet; return those added."""
        reported = {fault.partition(": ")[0] for fault in self.faults}
        new = [fault for fault in faults if fault.partition(": ")[0] not in reported]
        self.faults += new
        return new


def check_tree(
    tree: PublishedTree, suite: str, keyring: bytes, *, others: Iterable[str] = (), now: float | None = None
) -> VerifyReport:
    """Check the trees of ``suite`` and of ``deb URL ./`` in ``tree`` by apt's rules, with the binary ``keyring``.

    Those of the suites ``others`` are checked, too, where they are there.
    """
    report = VerifyReport()
    now = time.time() if now is None else now
    further = {f"dists/{name}/": name for name in others}
    present = [
        prefix
        for prefix in further
        if any(published_tree.read_tree_file(tree, f"{prefix}{name}") is not None for name in ("InRelease", "Release"))
    ]
    for prefix in (f"dists/{suite}/", "", *present):
        release = _read_signed_release(tree, prefix, keyring, report)
        if release:
            _check_release(tree, prefix, release, further.get(prefix, suite), now, report, first=prefix not in further)
            index_paths = (f"{prefix}{name}" for name in release.indexes)
            report.faults += published_images.find_image_faults(tree, index_paths, keyring, report.digests)
    return report


def _read_signed_release(tree: PublishedTree, prefix: str, keyring: bytes, report: VerifyReport) -> Release | None:
    """Check the signatures below ``prefix`` and return the Release; None when it is missing, not signed or not readable."""
    inline, plain, detached = (
        published_tree.read_tree_file(tree, f"{prefix}{name}") for name in ("InRelease", "Release", "Release.gpg")
    )
    messages: dict[
        str, tuple[bytes, bytes | None]
    ] = {}  # text and detached signature by the file that holds the signature
    if inline is not None:
        messages["InRelease"] = inline, None
    if plain is not None and detached is not None:
        messages["Release.gpg"] = plain, detached
    if prefix and not messages:
        report.faults.append(f"{prefix}InRelease: missing, and no Release with Release.gpg")
    release = None
    texts = set()
    for name, (message, signature) in messages.items():
        try:
            signed_release = open_signed_text(message, keyring, f"{prefix}{name}", signature=signature)
            texts.add(re.sub(rb"[ \t]+$", b"", signed_release.text, flags=re.MULTILINE).rstrip(b"\n"))
            report.faults += [
                f"{prefix}{name}: {reason}" for reason in signatures.find_sqv_refusals(signed_release, keyring)
            ]
        except Error as problem:
            report.faults.append(str(problem))
            continue
        try:
            release = release_rules.parse_release(signed_release)
        except Error as problem:
            report.faults.append(f"{prefix}{name}: {problem}")
            continue
        report.paths |= {f"{prefix}{name}"} | ({f"{prefix}Release"} if signature else set())
        _record_signers(f"{prefix}{name}", release, signed_release, report)
    if len(texts) > 1:
        report.faults.append(f"{prefix}InRelease and {prefix}Release differ")
    return release


def _record_signers(name: str, release: Release, signed: SignedText, report: VerifyReport) -> None:
    """Record the signers; Signed-By of a Release restricts the signers of the next one."""
    bound = release.fields.get("Signed-By", "").replace(",", " ").split()
    report.signed_by |= set(bound)
    if signed.signers:
        report.passed.append(f"{name}: signed by {', '.join(signed.signers)}")
        if bound and not set(bound) & set(signed.signers):
            report.faults.append(
                f"{name}: Signed-By names none of the keys that signed: clients refuse the next Release"
            )


def _check_release(
    tree: PublishedTree, prefix: str, release: Release, suite: str, now: float, report: VerifyReport, *, first: bool
) -> None:
    report.faults += [
        f"{prefix}Release: {fault}"
        for fault in release_rules.find_release_faults(release, suite if prefix else "", now)
    ]
    indexes = IndexChecker(tree, prefix, release, report.digests)
    report.faults += indexes.check()
    report.paths |= indexes.paths
    with contextlib.suppress(Error):  # a bad date is reported as a fault already
        report.passed.append(
            f"{prefix or './'}: {len(indexes.packages)} packages, {indexes.files} files with their {release.strongest}, "
            + release_rules.describe_validity(release, now)
        )
        report.warnings.update(release_rules.warn_of_expiry(release, now))
        report.dates[prefix] = parse_date_field(release.fields, "Date") or 0
    if first:
        report.packages |= indexes.packages
    else:
        report.others[suite] = indexes.packages
    report.origins.add(release.fields.get("Origin", ""))
    report.numbered |= RECORD_FIELD in release.fields
    if prefix and first:
        report.architectures = [name for name in release.words("Architectures") if name != "all"]


def verify_repository(
    project: Project, where: str = "", *, keyring: Path | None = None, with_clients: bool = True, as_json: bool = False
) -> None:
    """Check the repository at ``where`` (a directory or a URL) and print the results; Error when there is a fault.

    By default it is out/repo. ``keyring`` has the public keys, armored or not; by default those of [signing].
    """
    where = where or str(project.repo)
    checked: list[str] = []
    tell = project.say
    if as_json:
        project = replace(project, say=checked.append)
    repository, say = project.settings.repository, project.say
    tree = published_tree.open_tree(where)
    keys = keyrings.read_public_keys(keyring, project.root, project.settings.signing)
    earlier_snapshots.refuse_newer_tree(tree)
    _require_repository(tree, repository.suite)
    report = check_without_apt(tree, keys, project)
    if not keyring and not signers.verifies_with_development_key(project.settings.signing):
        report.faults += _find_older_state(tree, where, report, project)
    for warning in (*sorted(report.warnings), *_expiring_keys(keys, project.settings)):
        say(f"warning: {warning}")
    if (report.packages or report.others) and not report.faults:
        _check_dependencies(report, project)
    if with_clients and report.packages and not report.faults:
        with _serve_tree(tree, report.paths) as uri:
            for suite in suite_named(repository.suite).clients:
                report.faults += client_trials.try_suite(suite, uri, keys, project, report.packages, report.others)
    if as_json:
        tell(json.dumps({"repository": where, "checked": checked, "faults": report.faults}, indent=2))
    if report.faults:
        for fault in report.faults:
            say(f"fault: {fault}")
        count = len(report.faults)
        raise Error(f"{where}: {count} fault{'s' if count > 1 else ''}")
    say(f"{where}: no faults")


def check_without_apt(
    tree: published_tree.DirectoryTree | published_tree.WebTree, keys: bytes, project: Project
) -> VerifyReport:
    """Check every file of the repository ``tree`` by the binary keyring ``keys``, and print the passed checks."""
    first, *others = (suite.codename for suite in project.settings.repository.suites)
    report = check_tree(tree, first, keys, others=others)
    for line in report.passed:
        project.say(line)
    report.faults = list(dict.fromkeys(report.faults))  # a file that both trees name was checked twice
    old_keys = keys + keyrings.read_former_keys(project.settings.signing, project.root)
    _check_earlier_snapshots(tree, old_keys, report, project.say)
    _check_extras(tree, keys, report, project)
    _check_contents(tree, keys, old_keys, report, project)
    return report


def _require_repository(tree: PublishedTree, suite: str) -> None:
    """Raise Error unless ``tree`` has a Release file of ``suite`` or a flat one."""
    releases = (f"{prefix}{name}" for prefix in (f"dists/{suite}/", "") for name in ("InRelease", "Release"))
    if all(published_tree.read_tree_file(tree, path) is None for path in releases):
        raise Error(
            f"{tree.name}: no repository here: neither dists/{suite}/InRelease nor InRelease",
            hint="check the address, and 'suite' in openssi.toml",
        )


def _check_earlier_snapshots(
    tree: PublishedTree, keyring: bytes, report: VerifyReport, say: Callable[[str], None]
) -> None:
    numbers = earlier_snapshots.list_published_snapshots(tree)
    if numbers is None:
        say(f"earlier snapshots: not checked: no {snapshot_records.LIST}, which inv build-repo writes")
        return
    trusted: list[int] = []
    faults = earlier_snapshots.find_snapshot_faults(tree, numbers, keyring, report.digests, opened=trusted.append)
    if not report.add_faults(faults) and trusted:
        say(f"snapshots {min(trusted)} to {max(trusted)}: all files that clients may still request are there")


def _find_older_state(tree: PublishedTree, where: str, report: VerifyReport, project: Project) -> Iterator[str]:
    """Yield the faults if ``tree`` is older than the state that was published last, as far as the checkout has recorded it.

    At an address that is no target's, it may be a copy of any target: that with the oldest state counts.
    """
    states = freshness.read_published_states(project.root)
    table = registry.find_table(project.settings.publish, where, project.root)
    target_states = [states[table.name]] if table and table.name in states else states.values()
    if not target_states:
        return
    last = min(target_states, key=lambda state: state.snapshot)
    numbers = earlier_snapshots.list_published_snapshots(tree)
    read_inrelease = partial(earlier_snapshots.read_inrelease, tree)
    if numbers and (fault := freshness.find_descent_fault(numbers, read_inrelease, last)):
        yield f"{snapshot_records.DIRECTORY}: {fault}"
        return
    for prefix, date in report.dates.items():  # whoever owns the server can remove the snapshots, but not the date
        if fault := freshness.find_date_fault(date, last):
            yield f"{prefix}Release: {fault}"


def _check_extras(
    tree: published_tree.DirectoryTree | published_tree.WebTree, keys: bytes, report: VerifyReport, project: Project
) -> None:
    """Check the files that only ``inv build-repo`` writes, in a tree whose signed Releases say that it did."""
    numbers = earlier_snapshots.list_published_snapshots(tree)
    # A copy by a mirror program has none of these files.
    has_list = published_tree.read_tree_file(tree, snapshot_records.LIST) is not None
    if not report.numbered and not has_list:  # a Release of format 1 does not say it
        return
    if not (numbers and has_list) and any(published_tree.read_tree_file(tree, path) is not None for path in EXTRAS):
        report.faults.append(f"{snapshot_records.LIST}: does not list the snapshots, though Release is of one")
    if not numbers:
        return
    try:
        newest = earlier_snapshots.read_published_snapshot(tree, numbers[-1], keys)
    except Error:  # reported already
        return
    shown_numbers = [
        number for number in numbers if number >= newest.oldest
    ]  # a target has dropped ones for a while, too
    report.faults += extras.find_extra_faults(
        tree, project.settings.repository, newest, shown_numbers, report.signed_by, keys, say=project.say
    )
    own = isinstance(tree, published_tree.DirectoryTree) and tree.top.resolve() == project.repo.resolve()
    missing = snapshot_records.find_missing_snapshot(numbers, newest)
    if missing and not own:  # from there, inv pull may have left out snapshots of a revoked key
        report.faults.append(f"{snapshot_records.DIRECTORY}/{missing}: missing, but snapshot {newest.number} names it")
    # The records of held kernels are in the checkout's repository, and are published from there; format 1 has them
    # in no snapshot.
    if newest.format > 1 and (own or isinstance(tree, published_tree.WebTree)):
        packages = {key: stanza for each_suite in report.others.values() for key, stanza in each_suite.items()}
        report.faults += extras.find_kernel_faults(newest.kernels, project, packages | report.packages)


def _check_contents(
    tree: published_tree.DirectoryTree | published_tree.WebTree,
    keys: bytes,
    old_keys: bytes,
    report: VerifyReport,
    project: Project,
) -> None:
    """Check that the tree has no files that do not follow from its Releases, which only a directory can show."""
    settings, say = project.settings.repository, project.say
    if isinstance(tree, published_tree.WebTree):
        say("foreign files: not checked: a web server does not list its files; check the directory on the server")
        return
    if not snapshots.snapshot_numbers(tree.top) and settings.origin not in report.origins:
        say(f"foreign files: not checked: the repository is not of {settings.origin}")
        return
    faults, untrusted, others = directory_contents.find_content_faults(
        tree.top, settings, keys, old_keys, digests=report.digests
    )
    report.add_faults(faults)
    if others:
        say(f"not checked: {len(others)} beside the repository: {name_some(others)}")
    if untrusted:
        say(f"not checked: {describe_untrusted(untrusted)}")
    elif not faults:
        say("every file of the repository follows from its signed Releases")


def _expiring_keys(keys: bytes, settings: Settings) -> list[str]:
    with gpg.GpgHome() as home:
        home.receive(keys, "keyring")
        return expiry_warnings(home.list_keys(), settings.signing.warn_days)


def _check_dependencies(report: VerifyReport, project: Project) -> None:
    """Check the packages of each suite; those of the first one are there for the others, too.

    Packages for all architectures need be installable on the first one, that of the cluster.
    """
    for architecture in report.architectures:
        debian = project.apt(architecture=architecture)
        for name, more in {"": {}, **report.others}.items():
            packages = {
                key: stanza for key, stanza in (report.packages | more).items() if key[2] in ("all", architecture)
            }
            judged = (architecture, "all") if architecture == report.architectures[0] else (architecture,)
            faults = report.add_faults(dependencies.find_unmet_dependencies(debian, packages, judged))
            if not faults:
                where = f"{name} {architecture}".strip()
                project.say(f"{where}: all dependencies are in Debian {project.suite} or in the repository")


@contextlib.contextmanager
def _serve_tree(tree: published_tree.DirectoryTree | published_tree.WebTree, paths: Iterable[str]) -> Iterator[str]:
    """Yield the URI of ``tree``; of a directory the checked files ``paths`` are served, for other users can ask, too."""
    if isinstance(tree, published_tree.WebTree):
        yield tree.name
        return
    with loopback_web.serve_directory(tree.top, {path: tree.opened[path] for path in paths}) as uri:
        yield uri
