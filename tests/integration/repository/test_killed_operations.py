"""add, promote, withdraw and publish with two suites, killed at random points or four at a time: nothing is broken, nothing is lost.

`inv fuzz writers` runs these tests with more kills and a seed of its own.
"""

from __future__ import annotations

import lzma
import os
import random
import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest
from support import killed
from support.repository.repositories import SmallRepository, listed_files

from openssi_build.publish.publisher import publish_tree
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.repository.formats import own_stanzas
from openssi_build.settings import SuiteSettings

pytestmark = pytest.mark.integration
SUITES = ("trixie", "trixie-testing")
DAY_S = 86400
FIRST = 1_000_000_000  # long ago, so that thousands of days later is not the future
MOST = 8  # packages; then some are withdrawn

State = dict[str, frozenset[str]]  # the packages of each suite


def read_public(top: Path) -> State:
    """Return the packages of each suite as its clients find them; fails if an index or a package is missing or differs from its hash."""
    state = {}
    for suite in SUITES:
        prefix = top / "dists" / suite
        packages = set()
        signed = prefix / "InRelease"
        for path, index in listed_files(signed.read_bytes()).items() if signed.exists() else ():
            if path.endswith(".xz"):
                hashed = (prefix / path).parent / "by-hash/SHA256" / index.sha256
                assert sha256(hashed.read_bytes()).hexdigest() == index.sha256, hashed
                if path.endswith(("Packages.xz", "Sources.xz")):
                    packages |= {
                        read_package(top, stanza)
                        for stanza in lzma.decompress(hashed.read_bytes()).split(b"\n\n")
                        if stanza
                    }
        state[suite] = frozenset(packages)
    return state


def read_package(top: Path, stanza: bytes) -> str:
    for path, size, digest in own_stanzas.stanza_files(stanza):
        content = (top / path).read_bytes()
        assert (len(content), sha256(content).hexdigest()) == (size, digest), path
    return own_stanzas.stanza_identity(stanza)[0].decode()


class Site(SmallRepository):
    """A repository with a stable and a testing suite, and the directory where it is published."""

    def __init__(self, base: Path) -> None:
        super().__init__(base, valid_for_days=0, snapshots=3)
        self.settings = replace(self.settings, compress=("xz",), suite_tables=(SuiteSettings("trixie-testing"),))
        self.date = FIRST
        self.www = base / "www"

    def make(self, name: str) -> list[Path]:
        return [self.deb(name), self.source(name, "1.0-1", [name])]

    def add(self, new: list[Path], suite: str) -> None:
        self.writer.publish((), others={f"{suite}/main": new})

    def promote(self, name: str) -> None:
        self.writer.promote([name], "trixie-testing", "trixie")

    def withdraw(self, name: str) -> None:
        for version in ("1.0", "1.0-1"):
            if name in self.names(version):
                self.writer.withdraw(name, version, "has a secret")

    def names(self, version: str) -> set[str]:
        text = "".join(
            self.plain(f"dists/{suite}/main/{index}")
            for suite in SUITES
            for index in ("binary-amd64/Packages", "source/Sources")
        )
        stanzas = [stanza.encode() for stanza in text.split("\n\n") if stanza]
        return {
            own_stanzas.stanza_identity(stanza)[0].decode()
            for stanza in stanzas
            if own_stanzas.stanza_identity(stanza)[1].decode() == version
        }

    def upload(self) -> None:
        with DirectoryTarget("www", self.www, wait=600) as target:
            publish_tree(self.repo, target, self.settings, now=lambda: float(self.date))


@pytest.fixture
def site(memory: Path) -> Site:
    made = Site(memory)
    made.add(made.make("first"), SUITES[0])
    made.upload()
    return made


class Walk:
    """Random operations one after the other, each killed at a random change of the disk and then finished."""

    def __init__(self, site: Site, seed: int) -> None:
        self.site = site
        self.chance = random.Random(seed)
        self.number = 0
        self.unpublished = 0  # operations since the last publish: one that is too old is no ancestor any more
        self.steps = {
            "add": 150,
            "promote": 150,
            "withdraw": 250,
            "publish": 150,
        }  # about as many changes as each makes
        self.killed: Counter[str] = Counter()

    def choose(self, before: State) -> tuple[str, Callable[[], None], State]:
        """Return the name of an operation, the operation, and the packages after it."""
        stable, testing = (before[suite] for suite in SUITES)
        self.unpublished += 1
        if self.unpublished > 6 or self.chance.random() < 0.2:
            self.unpublished = 0
            return "publish", self.site.upload, before
        if self.chance.random() < 0.3 or len(stable | testing) > MOST:
            name = self.chance.choice(sorted(stable | testing))
            return (
                "withdraw",
                lambda: self.site.withdraw(name),
                {SUITES[0]: stable - {name}, SUITES[1]: testing - {name}},
            )
        if testing - stable and self.chance.random() < 0.5:
            name = self.chance.choice(sorted(testing - stable))
            return "promote", lambda: self.site.promote(name), {SUITES[0]: stable | {name}, SUITES[1]: testing}
        self.number += 1
        name, suite = f"tool{self.number}", self.chance.choice(SUITES)
        new = self.site.make(name)
        return "add", lambda: self.site.add(new, suite), before | {suite: before[suite] | {name}}

    def go_on(self) -> None:
        """Kill one operation, look at what is public, and finish it."""
        before, published = read_public(self.site.repo), read_public(self.site.www)
        name, operation, after = self.choose(before)
        self.site.date += 2 * DAY_S
        step = self.chance.randint(1, self.steps[name])
        if not killed.at(step, self.site.base, operation):
            self.steps[name] = max(step, 2)
            return
        self.killed[name] += 1
        seen = read_public(self.site.repo)
        for suite in SUITES:
            assert seen[suite] in (before[suite], after[suite]), (name, step, suite)
            assert read_public(self.site.www)[suite] in (published[suite], before[suite]), (name, step, suite)
        self.site.date += DAY_S
        self.site.writer.publish(())  # the next writer ends what was cut off
        seen = read_public(self.site.repo)
        assert seen in (before, after), (name, step)
        if name == "publish" or seen != after:
            operation()
        assert read_public(self.site.repo) == after, (name, step)


def test_an_operation_killed_at_a_random_point_changes_all_suites_or_none_and_is_finished_by_the_next(
    site: Site, pytestconfig: pytest.Config, record_property: Callable[[str, object], None]
) -> None:
    kills, seed = pytestconfig.getoption("kills"), pytestconfig.getoption("seed")
    walk = Walk(site, seed)
    while walk.killed.total() < kills:
        try:
            walk.go_on()
        except BaseException as problem:
            problem.add_note(f"seed {seed}, after {walk.killed.total()} kills")
            raise
        if walk.killed.total() % 100 == 0:
            print(f"{walk.killed.total()} kills", flush=True)
    record_property("summary", f"{kills} operations killed, seed {seed}: {dict(walk.killed)}")
    assert len(walk.killed) == len(walk.steps)
    site.upload()
    assert read_public(site.www) == read_public(site.repo)
    indexed = set().union(*read_public(site.repo).values())
    assert indexed <= {path.name.partition("_")[0] for path in site.repo.glob("pool/**/*.deb")}
    assert not [path for path in site.repo.rglob(".*") if path.name != ".lock"]


def fork(function: Callable[[], None]) -> int:
    """Run ``function`` in a process of its own, and return its id."""
    child = os.fork()
    if child == 0:
        try:
            function()
            os._exit(0)
        except BaseException as problem:
            print(f"writer: {problem!r}", file=sys.stderr)
            os._exit(1)
    return child


def test_four_writers_at_once_lose_nothing(site: Site) -> None:
    names = [f"writer{number}-{end}" for number in range(4) for end in ("kept", "gone")]
    new = {name: site.make(name) for name in names}

    def work(writer: int) -> None:
        for name in (f"writer{writer}-kept", f"writer{writer}-gone"):
            site.add(new[name], SUITES[1])
            site.promote(name)
            site.upload()
        site.withdraw(f"writer{writer}-gone")

    writers = [fork(lambda number=number: work(number)) for number in range(4)]  # type: ignore[misc]
    assert [os.waitstatus_to_exitcode(os.waitpid(writer, 0)[1]) for writer in writers] == [0] * 4
    kept = {f"writer{number}-kept" for number in range(4)}
    assert read_public(site.repo) == {SUITES[0]: {"first", *kept}, SUITES[1]: kept}
    site.upload()
    assert read_public(site.www) == read_public(site.repo)
