"""`inv bench`: the parts that are measured, by name."""

from __future__ import annotations

from collections.abc import Callable

from openssi.core.errors import Error
from openssi_build.bench import (
    cluster_speed,
    failover_join_speed,
    failover_speed,
    initrd_speed,
    migrate_speed,
    netboot_speed,
    node_boot_speed,
    repository_speed,
    top_speed,
)
from openssi_build.project import Project

_Bench = Callable[[Project, int, int], bool]  # of the project, the number of packages, and how often
_PARTS: dict[str, _Bench] = {
    "repo": lambda project, packages, times: repository_speed.bench_repository(
        project.root, project.out / "bench", packages=packages, times=times
    ),
    "netboot": lambda project, _, times: netboot_speed.bench_netboot(project, times=times),
    "node-boot": lambda project, _, times: node_boot_speed.bench_node_boot(project, times=times),
    "initrd": lambda project, _, times: initrd_speed.bench_initrd(project, times=times),
    "cluster": lambda project, *_: cluster_speed.bench_cluster(project),
    "migrate": lambda project, *_: migrate_speed.bench_migrate(project),
    "top": lambda project, _, times: top_speed.bench_top(project, times=times),
    "failover": lambda project, *_: failover_speed.bench_failover(project),
    "failover-join": lambda project, _, times: failover_join_speed.bench_failover_join(project, times=times),
}


def find_bench(part: str) -> _Bench:
    """Return the function that measures ``part``; raises Error if there is none."""
    if part not in _PARTS:
        raise Error(f"bench: '{part}': expected one of {', '.join(_PARTS)}")
    return _PARTS[part]


def run_bench(project: Project, part: str, *, packages: int, times: int) -> None:
    """Measure one part against its peers and print its tables; raises Error if a program fails or a result is wrong."""
    find_bench(part)(project, packages, times)
