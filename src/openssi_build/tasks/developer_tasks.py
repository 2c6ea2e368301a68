"""Tasks for developers: lint, tests, benchmarks, and the check of this machine."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from openssi_build.project import Project
from openssi_build.sources import has_sources
from openssi_build.tasks.decorator import task


def _check_test(root: Path, flags: Mapping[str, Any]) -> None:
    from openssi_build.dev import checks
    from openssi_build.dev.file_runs import Piece

    if has_sources(root):  # else that is the error
        piece = Piece(flags["fresh"], flags["minutes"], flags["shard"])
        checks.check_test_choice(root, flags["only"], flags["match"], piece, exhaustive=flags["exhaustive"])


def _check_fuzz(_: Path, flags: Mapping[str, Any]) -> None:
    from openssi_build.dev import checks

    checks.check_random_tests(flags["part"], flags["times"], flags["seed"])


def _check_bench(_: Path, flags: Mapping[str, Any]) -> None:
    from openssi_build.bench.parts import find_bench

    find_bench(flags["part"])


@task()
def lint(project: Project) -> None:
    """Check the code: ruff, mypy, imports, shellcheck, spelling."""
    from openssi_build.dev import checks

    checks.run_linters(project)


@task(
    help={
        "only": "unit, integration, boot, or failover, which no other call runs; or one file, such as failover/test_day.py",
        "match": "only tests whose name matches (pytest -k)",
        "exhaustive": "also the long tests that repeat another one with each further card, loader, Debian or failure",
        "fresh": "start over: --exhaustive and --only failover otherwise skip the files that have passed on this tree",
        "minutes": "with these two: start no further file after so many minutes",
        "shard": "with these two: K/N runs every Nth file, from the Kth on",
    },
    check=_check_test,
)
def test(
    project: Project,
    only: str = "",
    match: str = "",
    exhaustive: bool = False,
    fresh: bool = False,
    minutes: int = 0,
    shard: str = "",
) -> None:
    """Run lint and the tests (about an hour on 2 cores)."""
    from openssi_build.dev import checks
    from openssi_build.dev.file_runs import Piece

    checks.run_tests(project, only=only, match=match, exhaustive=exhaustive, piece=Piece(fresh, minutes, shard))


@task(
    word="part",
    help={
        "part": "repository: corrupt a published one; packages: judge odd ones by dpkg and apt; writers: kill them; failover: let nodes fail",
        "times": "how many mutations, packages, kills or losses; by default 20000, 1000, 1000 and 50",
        "seed": "of the first mutation, the next ones count on; by default a new one: the same seed gives the same mutation",
    },
    check=_check_fuzz,
)
def fuzz(project: Project, part: str = "repository", times: int = -1, seed: int = 0) -> None:
    """Test the repository with random input (half an hour)."""
    from openssi_build.dev import checks

    checks.run_random_tests(project, part, times, seed)


@task(
    word="part",
    help={
        "part": "repo, netboot, node-boot, initrd, cluster, migrate, top, failover or failover-join",
        "packages": "how many packages the pool of bench repo has",
        "times": "how often repo, netboot, node-boot, initrd, top and failover-join are measured",
    },
    check=_check_bench,
)
def bench(project: Project, part: str = "repo", packages: int = 10_000, times: int = 3) -> None:
    """Measure a part against its peers (bench repo; 20 minutes)."""
    from openssi_build.bench.parts import run_bench

    run_bench(project, part, packages=packages, times=times)


@task(help={"json": "as JSON"})
def doctor(project: Project, json: bool = False) -> None:
    """Check this machine for problems, and show the fix for each."""
    from openssi_build.dev import doctor

    doctor.report_findings(doctor.examine_machine(project), print, as_json=json)
