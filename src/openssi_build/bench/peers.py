"""The other indexers of `inv bench repo`: apt-ftparchive, reprepro and aptly, each in a directory of its own.

Each makes our files as far as it can: Packages and Contents as .gz and .xz (aptly, which knows no .xz: Packages as .gz
and .bz2, Contents as .gz), for amd64 and arm64, with SHA256, Release and its two signatures; apt-ftparchive by-hash too.
"""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from openssi.core import run
from openssi_build.bench.measure import Sample, measure_once

PROGRAMS = ("apt-ftparchive", "reprepro", "aptly")
_SHA256_ONLY = tuple(
    word for name in ("MD5", "SHA1", "SHA512") for word in ("-o", f"APT::FTPArchive::Packages::{name}=false")
)
_RELEASE = (
    *("-o", "APT::FTPArchive::DoByHash=true", "-o", "APT::FTPArchive::Release::Suite=trixie"),
    *(word for name in ("MD5", "SHA1", "SHA512") for word in ("-o", f"APT::FTPArchive::{name}=false")),
)
_GENERATE = """\
Dir {{ ArchiveDir "{0}"; CacheDir "{0}/cache"; }};
Default {{ Packages::Compress ". gzip xz"; Contents::Compress "gzip xz"; }};
TreeDefault {{ BinCacheDB "$(ARCH).db"; }};
Tree "dists/trixie" {{ Sections "main"; Architectures "amd64 arm64"; Directory "pool/$(SECTION)"; }};
"""
_DISTRIBUTIONS = """\
Codename: trixie
Architectures: amd64 arm64
Components: main
DebIndices: Packages Release . .gz .xz
Contents: .gz .xz
SignWith: {0}

Codename: testing
Architectures: amd64 arm64
Components: main
"""


def add_samples(*samples: Sample) -> Sample:
    """Return the sum of several runs; the peak is the largest."""
    return Sample(
        sum(sample.cpu_s for sample in samples),
        sum(sample.wall_s for sample in samples),
        max(sample.peak_mib for sample in samples),
    )


@dataclass(frozen=True)
class FtpArchive:
    """apt-ftparchive over the pool ``base``/pool; gpg signs for it."""

    base: Path
    home: Path  # GNUPGHOME
    fingerprint: str
    contents: bool = True

    def prepare(self) -> None:
        """Write the configuration and make the directories that apt-ftparchive expects."""
        for directory in ("cache", "dists/trixie/main/binary-amd64", "dists/trixie/main/binary-arm64"):
            (self.base / directory).mkdir(parents=True)
        (self.base / "generate.conf").write_text(_GENERATE.format(self.base))

    def index(self) -> Sample:
        """Write the stanzas of the whole pool, without a database."""
        return measure_once(["apt-ftparchive", *_SHA256_ONLY, "packages", "pool"], cwd=self.base)

    def publish(self) -> Sample:
        """Write all indexes, Release and its signatures; packages that the database knows are not read again."""
        suite = self.base / "dists/trixie"
        release = self.base / "Release"
        options = [*_SHA256_ONLY, "--contents" if self.contents else "--no-contents"]
        samples = [
            measure_once(["apt-ftparchive", *options, "generate", self.base / "generate.conf"], cwd=self.base),
            measure_once(["apt-ftparchive", *_RELEASE, "release", suite], cwd=self.base, output=release),
        ]
        release.replace(suite / "Release")
        for how, name in (("--clearsign", "InRelease"), ("--detach-sign", "Release.gpg")):
            argv = ["gpg", "--batch", "--yes", "--armor", "--local-user", self.fingerprint, "--output"]
            samples.append(
                measure_once([*argv, suite / name, how, suite / "Release"], env={"GNUPGHOME": str(self.home)})
            )
        return add_samples(*samples)

    def add(self, deb: Path) -> Sample:
        """Put one more package into the pool and write all indexes."""
        place = self.base / "pool/main/extra"
        place.mkdir(exist_ok=True)
        os.link(deb, place / deb.name)
        return self.publish()


@dataclass(frozen=True)
class Reprepro:
    """reprepro with its repository in ``base``."""

    base: Path
    home: Path  # GNUPGHOME
    fingerprint: str

    def prepare(self) -> None:
        """Write the configuration."""
        (self.base / "conf").mkdir(parents=True)
        (self.base / "conf/distributions").write_text(_DISTRIBUTIONS.format(self.fingerprint))

    def _once(self, *words: str | Path) -> Sample:
        return measure_once(["reprepro", "--basedir", self.base, *words], env={"GNUPGHOME": str(self.home)})

    def include(self, debs: Sequence[Path]) -> Sample:
        """Take in packages without writing an index."""
        return self._once("--export=never", "includedeb", "trixie", *debs)

    def export(self) -> Sample:
        """Write all indexes."""
        return self._once("export")

    def add(self, deb: Path) -> Sample:
        """Take in one more package and write the indexes of its architectures."""
        return self._once("includedeb", "trixie", deb)

    def stage(self, debs: Sequence[Path]) -> Sample:
        """Take packages into a second suite."""
        return self._once("includedeb", "testing", *debs)

    def promote(self, names: Sequence[str]) -> Sample:
        """Copy packages of the second suite to the first, and write its indexes."""
        return self._once("copy", "trixie", "testing", *names)


@dataclass(frozen=True)
class Aptly:
    """aptly with its database and its published tree in ``base``."""

    base: Path
    home: Path  # GNUPGHOME
    fingerprint: str

    def prepare(self) -> None:
        """Write the configuration and make the local repository."""
        self.base.mkdir(parents=True)
        settings = {"rootDir": str(self.base), "architectures": ["amd64", "arm64"], "gpgProvider": "gpg"}
        (self.base / "aptly.conf").write_text(json.dumps(settings))
        run.run(["aptly", f"-config={self.base / 'aptly.conf'}", "repo", "create", "-component=main", "bench"])

    def _once(self, *words: str | Path) -> Sample:
        config = f"-config={self.base / 'aptly.conf'}"
        return measure_once(["aptly", config, *words], env={"GNUPGHOME": str(self.home)})

    def everything(self, pool: Path) -> Sample:
        """Take in the whole pool and publish it."""
        added = self._once("repo", "add", "bench", pool)
        key = f"-gpg-key={self.fingerprint}"
        return add_samples(added, self._once("publish", "repo", "-batch", "-distribution=trixie", key, "bench"))

    def add(self, deb: Path) -> Sample:
        """Take in one more package and publish again."""
        update = ("publish", "update", "-batch", f"-gpg-key={self.fingerprint}", "trixie")
        return add_samples(self._once("repo", "add", "bench", deb), self._once(*update))

    def stage(self, debs: Sequence[Path]) -> None:
        """Take packages into a second local repository, and publish a snapshot of the first one instead of itself."""
        commands: list[tuple[str | Path, ...]] = [
            ("repo", "create", "testing"),
            ("repo", "add", "testing", *debs),
            ("snapshot", "create", "stable-0", "from", "repo", "bench"),
            ("publish", "drop", "trixie"),
            ("publish", "snapshot", "-batch", "-distribution=trixie", f"-gpg-key={self.fingerprint}", "stable-0"),
        ]
        for words in commands:
            self._once(*words)

    def promote(self, names: Sequence[str], number: int) -> Sample:
        """Pull packages of the second repository into the next snapshot, for the ``number``-th time, and publish that."""
        before, after, staged = f"stable-{number}", f"stable-{number + 1}", f"testing-{number}"
        return add_samples(
            self._once("snapshot", "create", staged, "from", "repo", "testing"),
            self._once("snapshot", "pull", "-no-deps", before, staged, after, *names),
            self._once("publish", "switch", "-batch", f"-gpg-key={self.fingerprint}", "trixie", after),
        )
