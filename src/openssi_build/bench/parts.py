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


def run_bench(project: Project, part: str, *, packages: int, times: int) -> None:
    """Measure one part against its peers and print its tables; raises Error if a program fails or a result is wrong."""
    parts: dict[str, Callable[[], bool]] = {
        "repo": lambda: repository_speed.bench_repository(
            project.root, project.out / "bench", packages=packages, times=times
        ),
        "netboot": lambda: netboot_speed.bench_netboot(project, times=times),
        "node-boot": lambda: node_boot_speed.bench_node_boot(project, times=times),
        "initrd": lambda: initrd_speed.bench_initrd(project, times=times),
        "cluster": lambda: cluster_speed.bench_cluster(project),
        "migrate": lambda: migrate_speed.bench_migrate(project),
        "top": lambda: top_speed.bench_top(project, times=times),
        "failover": lambda: failover_speed.bench_failover(project),
        "failover-join": lambda: failover_join_speed.bench_failover_join(project, times=times),
    }
    if part not in parts:
        raise Error(f"bench: '{part}': expected one of {', '.join(parts)}")
    parts[part]()
