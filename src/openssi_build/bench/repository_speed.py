"""`inv bench repo`: our indexing compared with apt-ftparchive, reprepro and aptly, on one pool and in the same run."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.bench import measure, package_pool, pool_writer
from openssi_build.bench.measure import BenchRow, Sample, median_cpu
from openssi_build.bench.peers import PROGRAMS, Aptly, FtpArchive, Reprepro, add_samples
from openssi_build.signing.gpg import GpgHome

_PROMOTED = 100
_WITHOUT_CONTENTS = "apt-ftparchive, no Contents"
_LARGER = 10  # times as many packages show how the time grows


@dataclass
class Ours:
    """Our writer as a process of its own, publishing the pool ``base``/repo/pool."""

    base: Path
    source: Path  # the directory that Python imports openssi_build from
    home: Path
    fingerprint: str

    def _once(self, *words: str | Path) -> Sample:
        argv = [sys.executable, "-m", "openssi_build.bench.pool_writer", *words]
        return measure.measure_once(argv, env={"PYTHONPATH": str(self.source)})

    def index(self) -> Sample:
        """Write the stanzas of the whole pool."""
        return self._once("index", self.base / "repo/pool", self.base / "Packages")

    def publish(self, *words: str | Path, command: str = "publish") -> Sample:
        """Publish the packages ``words``, or the whole pool; see pool_writer.publish_pool() for other commands."""
        return self._once(command, self.base / "repo", self.base / "cache", self.home, self.fingerprint, *words)

    def state(self) -> dict[str, tuple[int, int, int]]:
        """Return inode, size and time of change of every published file."""
        paths = (path for path in (self.base / "repo").rglob("*") if path.name != ".lock")
        return {
            str(path): (status.st_ino, status.st_size, status.st_ctime_ns) for path in paths if (status := path.lstat())
        }

    def nothing(self, *packages: Path) -> Sample:
        """Publish ``packages``, or the whole pool, again; raises Error if that rewrites anything."""
        before = self.state()
        sample = self.publish(*packages)
        if self.state() != before:
            raise Error("publishing without a change has rewritten files")
        return sample


def missing_peers() -> list[str]:
    """Return the Debian packages of the peers that this machine lacks."""
    return [run.PACKAGES.get(program, program) for program in PROGRAMS if run.find_program(program) is None]


def bench_repository(root: Path, work: Path, *, packages: int = 10_000, times: int = 3) -> bool:
    """Measure in ``work``, print the tables, and return True.

    Raises Error naming the Debian packages of peers that are not installed, or if a program fails.
    """
    if missing_peers():
        raise Error(
            f"no peers to measure against: {', '.join(missing_peers())}",
            hint=f"apt install {' '.join(missing_peers())}",
        )
    extra = times * (2 + _PROMOTED)
    pool_directory = work / f"pool-{packages}-{extra}"
    package_pool.generate_pool(pool_directory, packages, extra=extra)
    with tempfile.TemporaryDirectory(prefix="repo-", dir=work) as directory, GpgHome() as home:
        fingerprint = home.generate("bench <bench@openssi.invalid>", expires="0")
        for title, rows in _Bench(
            Path(directory), pool_directory, root / "src", home.path, fingerprint, times, packages
        ).tables():
            measure.print_rows(f"{title}: {packages} packages, {times} runs each, median", rows)
    return True


@dataclass
class _Bench:
    base: Path
    pools: Path  # of package_pool.generate_pool()
    source: Path
    home: Path
    fingerprint: str
    times: int
    packages: int

    def tables(self) -> Iterator[tuple[str, list[BenchRow]]]:
        """Yield title and lines of each table as soon as it is measured: each takes minutes."""
        self.ours = Ours(self.base / "ours", self.source, self.home, self.fingerprint)
        self.ftparchive = FtpArchive(self.base / "apt-ftparchive", self.home, self.fingerprint)
        self.reprepro = Reprepro(self.base / "reprepro", self.home, self.fingerprint)
        self.aptly = Aptly(self.base / "aptly", self.home, self.fingerprint)
        for peer in (self.ftparchive, self.reprepro, self.aptly):
            peer.prepare()
        self._link(self.ours.base / "repo/pool")
        self._link(self.ftparchive.base / "pool")
        yield "from nothing", self._cold()
        yield "one change", self._changes()
        yield "suites", self._suites()
        yield "growth", self._growth()

    def _link(self, target: Path, pools: Path | None = None) -> None:
        """Make ``target`` a copy of the .debs of a pool, by hard links."""
        pool = (pools or self.pools) / "pool"
        for name in pool_writer.find_debs(pool):
            copy = target / Path(name).relative_to(pool)
            copy.parent.mkdir(parents=True, exist_ok=True)
            os.link(name, copy)

    def _cold(self) -> list[BenchRow]:
        index = self._interleaved({"ours": lambda _: self.ours.index(), "peer": lambda _: self.ftparchive.index()})
        debs = [Path(name) for name in pool_writer.find_debs(self.ours.base / "repo/pool")]
        include = self.reprepro.include(debs)
        everything = {
            "apt-ftparchive": self.ftparchive.publish(),
            "reprepro": add_samples(include, self.reprepro.export()),
            "aptly": self.aptly.everything(self.ftparchive.base / "pool"),
        }
        ours = self._interleaved({"ours": lambda _: self._from_nothing()})["ours"]
        title = "all from nothing, with Contents, signed"
        own = median_cpu(index["ours"])
        return [
            BenchRow("index of the pool, cold", own, "apt-ftparchive", median_cpu(index["peer"]), "s"),
            BenchRow("index of the pool, cold", own, "reprepro", include.cpu_s, "s"),
            BenchRow(
                "index of the pool, cold, wall time",
                median(sample.wall_s for sample in index["ours"]),
                "apt-ftparchive",
                median(sample.wall_s for sample in index["peer"]),
                "s",
            ),
            *(BenchRow(title, median_cpu(ours), name, sample.cpu_s, "s") for name, sample in everything.items()),
        ]

    def _from_nothing(self) -> Sample:
        for name in ("dists", "snapshots", "Packages.xz", "by-hash"):
            path = self.ours.base / "repo" / name
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)
        shutil.rmtree(self.ours.base / "cache", ignore_errors=True)
        return self.ours.publish()

    def _changes(self) -> list[BenchRow]:
        extra = sorted((self.pools / "extra").iterdir())
        paged = Ours(self.base / "paged", self.source, self.home, self.fingerprint)
        self._link(paged.base / "repo/pool")
        paged.publish(command="with-page")
        adding = self._interleaved(
            {
                "ours": lambda number: self.ours.publish(extra[number]),
                "paged": lambda number: paged.publish(extra[number], command="with-page"),
                "apt-ftparchive": lambda number: self.ftparchive.add(extra[number]),
                "reprepro": lambda number: self.reprepro.add(extra[number]),
                "aptly": lambda number: self.aptly.add(extra[number]),
            }
        )
        own = median_cpu(adding["ours"])
        nothing = self._interleaved(
            {
                "one": lambda _: self.ours.nothing(extra[self.times - 1]),
                "all": lambda _: self.ours.nothing(),
                "renew": lambda _: self.ours.publish(command="renew"),
            }
        )
        return [
            *(
                BenchRow("add one, publish, signed", own, name, median_cpu(adding[name]), "s")
                for name in ("apt-ftparchive", "reprepro", "aptly")
            ),
            BenchRow("with the web page", median_cpu(adding["paged"]), "without", own, "s"),
            BenchRow.alone("nothing changed, not a byte rewritten", median_cpu(nothing["one"]), "s"),
            BenchRow(
                "given all files of the pool", median_cpu(nothing["all"]), "given one", median_cpu(nothing["one"]), "s"
            ),
            BenchRow(
                "renew: signed again", median_cpu(nothing["renew"]), "nothing changed", median_cpu(nothing["one"]), "s"
            ),
        ]

    def _suites(self) -> list[BenchRow]:
        """Promote packages from a second suite, and add one to two suites of three architectures that all have the pool."""
        wide = Ours(self.base / "wide", self.source, self.home, self.fingerprint)
        self._link(wide.base / "repo/pool")
        wide.publish(command="everywhere")
        extra = sorted((self.pools / "extra").iterdir())
        adding = self._interleaved(
            {
                "two": lambda number: wide.publish(extra[number], command="everywhere"),
                "one": lambda number: self.ours.publish(extra[self.times + number]),
            }
        )
        staged = extra[2 * self.times : 2 * self.times + self.times * _PROMOTED]
        self.ours.publish(*staged, command="stage")
        self.reprepro.stage(staged)
        self.aptly.stage(staged)
        names = [path.name.partition("_")[0] for path in staged]
        parts = [names[begin : begin + _PROMOTED] for begin in range(0, len(names), _PROMOTED)]
        promoting = self._interleaved(
            {
                "ours": lambda number: self.ours.publish(*parts[number], command="promote"),
                "reprepro": lambda number: self.reprepro.promote(parts[number]),
                "aptly": lambda number: self.aptly.promote(parts[number], number),
            }
        )
        own = median_cpu(promoting["ours"])
        return [
            *(
                BenchRow(f"promote {_PROMOTED} packages", own, name, median_cpu(promoting[name]), "s")
                for name in ("reprepro", "aptly")
            ),
            BenchRow(
                "two suites, three architectures: add one",
                median_cpu(adding["two"]),
                "one suite",
                median_cpu(adding["one"]),
                "s",
            ),
        ]

    def _growth(self) -> list[BenchRow]:
        """Publish a light pool from nothing and add one package, then the same with many more packages."""
        samples = {}
        counts = (self.packages, self.packages * _LARGER)
        for count in counts:
            pool_directory = self.pools.with_name(f"light-{count}")
            (extra, *_) = package_pool.generate_pool(pool_directory, count, light=True)
            with tempfile.TemporaryDirectory(dir=self.base) as name:
                ours = Ours(Path(name) / "ours", self.source, self.home, self.fingerprint)
                # The time of apt 2.6 for Contents grows faster than the pool: at 100,000 packages it had not ended after 28 minutes.
                peer = FtpArchive(Path(name) / "peer", self.home, self.fingerprint, contents=False)
                peer.prepare()
                for target in (ours.base / "repo/pool", peer.base / "pool"):
                    self._link(target, pool_directory)
                # Each adds while its files are still in memory: the first publish of the other takes minutes.
                samples[count] = ours.publish(), ours.publish(extra), peer.publish(), peer.add(extra)
        small, large = (samples[count] for count in counts)
        rows = []
        for title, own, theirs in (("all from nothing", 0, 2), ("add one", 1, 3)):
            rows += [
                BenchRow(
                    f"{counts[1]} packages: {title}", large[own].cpu_s, _WITHOUT_CONTENTS, large[theirs].cpu_s, "s"
                ),
                BenchRow(
                    f"times as long as with {counts[0]}",
                    large[own].cpu_s / small[own].cpu_s,
                    _WITHOUT_CONTENTS,
                    large[theirs].cpu_s / small[theirs].cpu_s,
                    "x",
                ),
            ]
        peak = max(large[0].peak_mib, large[1].peak_mib)
        return [*rows, BenchRow.alone("its peak memory", peak, "MiB")]

    def _interleaved(self, runs: dict[str, Callable[[int], Sample]]) -> dict[str, list[Sample]]:
        """Call the functions in turn with the number of the round."""
        samples: dict[str, list[Sample]] = {name: [] for name in runs}
        for number in range(self.times):
            turn = measure.measure_interleaved(
                {name: partial(function, number) for name, function in runs.items()}, times=1
            )
            for name, measured in turn.items():
                samples[name] += measured
        return samples
