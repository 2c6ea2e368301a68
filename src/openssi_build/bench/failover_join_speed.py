"""`inv bench failover-join`: a node's way from power-on to UP in a cluster with root failover, and in the same one without."""

from __future__ import annotations

import tempfile
from functools import partial
from pathlib import Path

from openssi.core import run
from openssi_build import build
from openssi_build.bench.boot_stages import compare_boots, time_boot
from openssi_build.bench.measure import print_rows
from openssi_build.console import make_console
from openssi_build.lab import disk_image, guide, machines
from openssi_build.lab.installed_members import PAIR, InstalledMembers, make_disks
from openssi_build.lab.machines import Lab
from openssi_build.lab.walk import BOOT_S, PROMPT
from openssi_build.project import Project

_NODE = 3  # as most nodes, it is no member and boots from its card


def bench_failover_join(project: Project, *, times: int = 3) -> bool:
    """Measure, print the table and return True; raises Error if a program or a boot fails."""
    repo = build.make_repository_by_content(project, make_console())
    disk = disk_image.make_disk(project, log_to=project.log / "lab-disk.log", packages=["openssi", "openssi-failover"])
    with (
        tempfile.TemporaryDirectory(prefix="openssi-bench-") as name,
        Lab(Path(name, "with"), repo, nice=-10) as lab,
        Lab(Path(name, "without"), repo, nice=-10) as plain_lab,
    ):
        project.say(f"installing a cluster, 20 to 60 minutes: see {name}/*/node1.log")
        steps = guide.read_guide(project.sources, repo, plain_lab.url, machines.CARD, machines.NETWORK)
        cluster, plain = InstalledMembers(lab, steps), InstalledMembers(plain_lab, steps)
        make_disks(plain_lab.directory, disk)
        _install_cluster(plain)
        run.run(["cp", "--sparse=always", *plain_lab.directory.glob("*.img"), lab.directory])
        _start_cluster(cluster)
        cluster.switch_failover_on(numbers=PAIR)
        cluster.ok("ssi-failover move 1")
        _start_cluster(plain)
        sides = {}
        for title, side in (("with root failover", cluster), ("without", plain)):
            side.until("ss -Hlntu", r":67 [\s\S]*:338 ", BOOT_S)
            side.ok("until [ -e /run/ssi/settled ]; do sleep 1; done")
            sides[title] = partial(time_boot, side.lab, _NODE, side.command(_NODE, "card"))
        rows = compare_boots(sides, None, times, project.say)
    print_rows("a node joins two others with root failover: wall seconds", rows)
    return True


def _install_cluster(cluster: InstalledMembers) -> None:
    """Install a cluster that is ready for root failover, and switch it off."""
    cluster.install_first_node()
    cluster.prepare_pair()
    cluster.ok(f"ssi-addnode --yes --node-number {_NODE} --mac {machines.machine_mac(_NODE)}")
    cluster.shut_down("ssi-shutdown -h -t 1500", on=1)


def _start_cluster(cluster: InstalledMembers) -> None:
    """Start the members while root failover is off."""
    cluster.switch_on(1, "shared")
    cluster.switch_on(2, "own")
    cluster.one.wait(PROMPT, BOOT_S)
    cluster.until("cluster -v", r"^1: UP[\s\S]*^2: UP", BOOT_S)
