"""A change that somebody without a key makes to a published repository is refused in one line, or has no effect; in the cache, too.

`inv fuzz` runs these tests with more mutations and a seed of its own.
"""

from __future__ import annotations

import base64
import functools
import os
import random
import shutil
import stat
import subprocess
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
from support.repository.mutations import Mutator
from support.repository.publishing import SignedRepository
from support.tools import needs

from openssi.core import run
from openssi.core.digests import hash_file
from openssi.core.errors import Error
from openssi_build.cache import has_content, make_once_checked
from openssi_build.project import Project
from openssi_build.publish.places import DIRECTORIES
from openssi_build.publish.publisher import publish_tree
from openssi_build.publish.pull import pull_repository
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.publish.tree import TreeItem, read_tree
from openssi_build.repository import web_page
from openssi_build.repository.freshness import PublishedState, read_published_states, record_published_state
from openssi_build.repository.writer import RepositoryWriter
from openssi_build.signing import keyrings, signed_text
from openssi_build.verify import published_tree, signatures, verifier

pytestmark = pytest.mark.integration
SECRET = "the secret key"
SIGNATURES = ("InRelease", "Release.gpg", "SHA256SUMS.gpg")

Content = dict[str, str]


def content(top: Path) -> Content:
    """Return the hash of each file of a tree, and of the text of each link; of a signature the same for equal ones."""
    return {
        path: hash_signature(item) if path.endswith(SIGNATURES) else item.sha256
        for path, item in read_tree(top).items()
    }


def hash_signature(item: TreeItem) -> str:
    """Return the hash of what is signed and of the signature in it: armor has several forms."""
    try:
        message = item.source.read_bytes()
        text, armor = (
            signed_text.split_clearsigned(message) if message.startswith(b"-----BEGIN PGP SIGNED") else (b"", message)
        )
        packets = base64.b64decode(armor.partition(b"\n\n")[2].partition(b"\n=")[0])
        return sha256(text + b"\0" + packets).hexdigest()
    except (Error, ValueError):
        return item.sha256


def link_tree(source: Path, target: Path) -> None:
    """Make ``target`` a tree of hard links to the files of ``source``."""
    shutil.copytree(source, target, symlinks=True, copy_function=os.link, ignore=lambda *_: {".publish.lock"})


def list_inodes(top: Path) -> dict[str, int]:
    """Return the inode of each file and link below ``top``, and 0 for each directory, those above a file first."""
    found = {}
    for directory, directories, names in os.walk(top):
        for name in (*directories, *names):
            path = f"{directory}/{name}"
            status = os.lstat(path)
            found[path[len(str(top)) + 1 :]] = 0 if stat.S_ISDIR(status.st_mode) else status.st_ino
    return found


def restore_tree(source: Path, target: Path, inodes: dict[str, int]) -> None:
    """Make ``target`` a tree of hard links to ``source``, whose ``inodes`` are known."""
    found = list_inodes(target)
    for path, inode in found.items():
        place = target / path
        if inodes.get(path) != inode and os.path.lexists(place):  # else its directory went before
            place.unlink() if inode else shutil.rmtree(place)
    for path, inode in inodes.items():
        if found.get(path) != inode:
            os.link(source / path, target / path, follow_symlinks=False) if inode else (target / path).mkdir()


def describe(top: Path) -> dict[str, tuple[int | bytes, ...]]:
    """Return inode, time of change and hash of every file below ``top``; of anything else the inode."""
    found: dict[str, tuple[int | bytes, ...]] = {}
    for directory, directories, names in os.walk(top):
        for name in (*directories, *names):
            path = f"{directory}/{name}"
            status = os.lstat(path)
            content = (status.st_mtime_ns, hash_at_once(path, status.st_size)) if stat.S_ISREG(status.st_mode) else ()
            found[path] = (status.st_ino, *content)
    return found


def hash_at_once(path: str, size: int) -> bytes:
    """Return the SHA256 of a file: there are hundreds for each mutation."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return sha256(os.read(descriptor, size)).digest()
    finally:
        os.close(descriptor)


class CachedSigner:
    """Signs equal texts once."""

    def __init__(self, signer: Any) -> None:
        self.fingerprints = signer.fingerprints
        self.client_fingerprints = signer.client_fingerprints
        self.clearsign = functools.cache(signer.clearsign)
        self.detach = functools.cache(signer.detach)
        self.public_keys = functools.cache(signer.public_keys)


@dataclass
class Honest:
    """A repository that was published several times: all states of its target, and what the builder makes of each."""

    site: SignedRepository
    states: list[Path]
    package: Path  # the next one to publish
    date: int
    targets: list[Content]
    pulled: list[Content]
    built: list[Content]

    def pull(self, www: Path, repo: Path, last: PublishedState | None = None) -> None:
        with DirectoryTarget("www", www, wait=60) as target:
            pull_repository(repo, target, self.site.settings, self.site.keyring, states=[last] if last else [])

    def build(self, repo: Path, cache: Path) -> None:
        shutil.rmtree(cache, ignore_errors=True)
        RepositoryWriter(repo, self.site.settings, cache, self.site.signer, date=self.date).publish([self.package])


@pytest.fixture
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ask gpg once for each text and signature, do not wait for the disk, and look at what each program is given."""
    monkeypatch.setattr(signed_text, "_verify", functools.cache(signed_text._verify))
    monkeypatch.setattr(signatures, "find_sqv_refusals", functools.cache(signatures.find_sqv_refusals))
    monkeypatch.setattr(keyrings, "export_each_key", functools.cache(keyrings.export_each_key))
    monkeypatch.setattr(os, "fsync", lambda _: None)
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", SECRET)

    class Watched(subprocess.Popen):  # type: ignore[type-arg]
        """A process without the secret."""

        def __init__(self, argv: Any, **options: Any) -> None:
            assert SECRET not in repr((argv, options["env"]))
            super().__init__(argv, **options)

    monkeypatch.setattr(run.subprocess, "Popen", Watched)  # type: ignore[attr-defined]


@pytest.fixture
def honest(memory: Path, quick: None) -> Honest:
    needs("gpg", "gpgv")
    site = SignedRepository(memory)
    site.signer = CachedSigner(site.signer)
    site.settings = replace(site.settings, keep=1)
    www = memory / "www"
    states: list[Path] = []

    def publish(*new: Path, images: str = "") -> None:
        newest = site.publish(*new, images=[site.images(images)] if images else [])
        web_page.write_web_page(site.repo, newest, site.settings, site.signer)
        with DirectoryTarget("www", www, wait=60) as target:
            publish_tree(site.repo, target, site.settings)
        states.append(memory / f"state{len(states)}")
        link_tree(www, states[-1])

    site.date -= 10
    (site.repo / "kernels").mkdir(parents=True)
    (site.repo / "kernels/cloud.toml").write_text('version = "1"\n')
    publish(site.deb("probe", "1.0"), images="6.12-1")
    publish(site.deb("probe", "2.0"))
    publish(site.deb("other", "1.0"), images="6.12-2")
    made = Honest(site, states, site.deb("next"), site.date + 10, [content(state) for state in states], [], [])
    for number, state in enumerate(states):
        repo = memory / f"pulled{number}"
        made.pull(state, repo)
        made.pulled.append(content(repo))
        made.build(repo, memory / "cache")
        made.built.append(content(repo))
    return made


class Trial:
    """A builder's checkout and a target, which is mutated again and again."""

    def __init__(self, honest: Honest, project: Project, base: Path) -> None:
        self.honest = honest
        settings = replace(project.settings, repository=honest.site.settings)
        self.project = replace(project, settings=settings, say=lambda _: None)
        self.keys = honest.site.keyring.read_bytes()
        self.www, self.checkout, self.outside = base / "target", base / "checkout", base / "elsewhere"
        self.repo = self.checkout / "out/repo"
        (self.checkout / "out/keys").mkdir(parents=True)
        self.outside.mkdir()
        self.www.mkdir()
        self.inodes = list_inodes(honest.states[-1])
        (self.checkout / "tasks.py").write_text("the builder's")
        (self.checkout / "packaging").mkdir()
        record_published_state(self.checkout, "www", honest.site.repo)
        self.last = read_published_states(self.checkout)["www"]
        (self.checkout / "out/keys/development.asc").write_text(SECRET)

    def run(self, seed: int) -> str:
        """Make the changes of ``seed`` to the target, verify, pull and build; return a line about the outcome."""
        restore_tree(self.honest.states[-1], self.www, self.inodes)
        change = Mutator(self.www, self.honest.states[:-1], self.outside).change_some(random.Random(seed))
        before = self._describe_all()
        try:
            outcome = self._verify() + self._pull()
            assert self._describe_all() == before
        except BaseException as problem:
            problem.add_note(f"seed {seed}: {change}")
            raise
        finally:
            shutil.rmtree(self.repo, ignore_errors=True)
        return outcome

    def _describe_all(self) -> dict[str, tuple[int | bytes, ...]]:
        """Return the state of all that verifying, pulling and building must leave alone."""
        found = describe(self.www) | describe(self.checkout) | describe(self.outside)
        for lock in (self.www / ".publish.lock", self.checkout / "out/.repo.pull"):
            found.pop(str(lock), None)
        return found

    def _verify(self) -> str:
        try:
            tree = published_tree.DirectoryTree(self.www)
            faults = verifier.check_without_apt(tree, self.keys, self.project).faults
        except Error as problem:
            faults = [str(problem)]
        assert all("\n" not in fault for fault in faults), faults
        if faults:
            return "found by verify-repo, "
        targets = self.honest.targets
        known = {path for target in targets for path in target}
        found = content(self.www).items()
        assert {path: digest for path, digest in found if path in known or path.split("/")[0] in DIRECTORIES} in targets
        return "no matter to verify-repo, "

    def _pull(self) -> str:
        try:
            self.honest.pull(self.www, self.repo, self.last)
        except Error as problem:
            assert "\n" not in str(problem)
            assert not self.repo.exists()
            return "refused by pull"
        assert content(self.repo) == self.honest.pulled[-1], "not the newest state"
        self.honest.build(self.repo, self.checkout.parent / "cache")
        assert content(self.repo) == self.honest.built[-1]
        shutil.rmtree(self.repo)
        return "no matter to pull and build-repo"


class CacheTrial:
    """A builder's checkout, and its cache, which is mutated again and again."""

    def __init__(self, honest: Honest, base: Path) -> None:
        self.honest = honest
        self.outside, self.cache, self.repo = base / "beside", base / "builder/cache", base / "builder/repo"
        self.outside.mkdir()
        self.repo.mkdir(parents=True)
        self.states: list[Path] = []  # the cache as the last publishes left it
        for number, state in enumerate(honest.states):
            self.pulled = base / f"newest{number}"
            honest.pull(state, self.pulled)
            self.inodes = list_inodes(self.pulled)
            restore_tree(self.pulled, self.repo, self.inodes)
            self._build(publish=False)
            self.states.append(base / f"cache{number}")
            shutil.copytree(self.cache, self.states[-1])

    def _build(self, *, publish: bool = True) -> None:
        """Build a package where the cache lacks it, and publish it."""

        honest, name = self.honest, self.honest.package.name
        digest = hash_file(honest.package)
        fetched = self.cache / "debs" / digest / name
        if not has_content(fetched, digest, lambda _: None):
            fetched.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(honest.package, fetched)

        def build(target: Path) -> None:
            target.mkdir()
            shutil.copy(fetched, target)

        package = make_once_checked(self.cache / "builds/next", build, lambda _: None) / name
        writer = RepositoryWriter(self.repo, honest.site.settings, self.cache, honest.site.signer, date=honest.date)
        writer.publish([package] if publish else [])

    def run(self, seed: int) -> str:
        """Make the changes of ``seed`` to the cache, and build; return a line about the outcome."""
        shutil.rmtree(self.cache)
        shutil.copytree(self.states[-1], self.cache)
        restore_tree(self.pulled, self.repo, self.inodes)
        change = Mutator(self.cache, self.states[:-1], self.outside).change_some(random.Random(seed))
        other = self.outside / "copy"  # a linked directory is part of the cache
        before = other.read_bytes() if other.exists() else None
        try:
            try:
                self._build()
            except (Error, OSError) as problem:
                assert "\n" not in str(problem)
                assert isinstance(problem, Error) or problem.filename  # inv prints that as one line
                return "refused"
            assert content(self.repo) == self.honest.built[-1]
            assert before is None or other.read_bytes() == before
        except BaseException as problem:
            problem.add_note(f"cache, seed {seed}: {change}")
            raise
        return "no matter"


def test_a_mutated_repository_is_refused_in_one_line_or_is_the_honest_one(
    honest: Honest,
    project: Project,
    memory: Path,
    pytestconfig: pytest.Config,
    record_property: Callable[[str, object], None],
) -> None:
    count, first = pytestconfig.getoption("mutations"), pytestconfig.getoption("seed")
    trial = Trial(honest, project, memory)
    outcomes: Counter[str] = Counter()
    for seed in range(first, first + count):
        outcomes[trial.run(seed)] += 1
        if seed % 1000 == 0:
            print(f"seed {seed}, to {first + count - 1}", flush=True)
    record_property("summary", f"{count} mutations of a published repository, from seed {first} on:")
    for outcome, times in outcomes.most_common():
        record_property("summary", f"{times:>6} {outcome}")
    assert sum(outcomes.values()) == count


def test_a_mutated_cache_changes_nothing_that_is_published(
    honest: Honest, memory: Path, pytestconfig: pytest.Config, record_property: Callable[[str, object], None]
) -> None:
    count, first = pytestconfig.getoption("mutations") // 10, pytestconfig.getoption("seed")
    trial = CacheTrial(honest, memory)
    outcomes = Counter(trial.run(seed) for seed in range(first, first + count))
    record_property("summary", f"{count} mutations of the builder's cache: {outcomes['no matter']} no matter")
    assert outcomes["no matter"] > count // 2
