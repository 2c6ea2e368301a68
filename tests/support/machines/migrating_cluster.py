"""The guide's cluster with openssi-migrate, and the programs that tests move."""

from __future__ import annotations

import tempfile
from pathlib import Path

from openssi.core import run
from openssi_build.lab import guide, machines
from openssi_build.lab.walk import BOOT_S, PROMPT
from support.machines.extra_packages import copy_files, offer_packages
from support.machines.guide_walk import guide_cluster
from support.machines.tour import Tour
from support.tools import ROOT, needs

PROGRAMS = "/opt/programs"


def read_pages(walk: Tour) -> None:
    """Let ``walk`` know the steps of the pages on migration and levelling."""
    for page in ("migrate", "README.loadlevel"):
        walk.steps.update(guide.parse_steps((ROOT / f"docs/{page}.md").read_text()))


def install_migrate(walk: Tour) -> None:
    """Resume the guide's two nodes, and install as the page says."""
    walk.resume(guide_cluster)
    read_pages(walk)
    with offer_packages(walk, "criu", "sqlite3"):
        walk.follow("step-migrate-install")
        walk.ok("apt-get install --yes sqlite3")


def three_nodes(walk: Tour) -> None:
    """A stage: node 3 has joined after the installation."""
    install_migrate(walk)
    walk.ok(f"ssi-addnode --yes --node-number 3 --mac {machines.machine_mac(3)} --boot-protocol P")
    power_on(walk, 3)


def power_on(walk: Tour, number: int, *extra: str) -> None:
    """Start a node that boots from the network, with ``extra`` options for qemu, and wait until it is UP."""
    walk.lab.start(number, machines.node_command(number, walk.lab.switch, extra=extra)).wait(PROMPT, BOOT_S)
    walk.until("cluster -v", rf"^{number}: UP ", BOOT_S)


def copy_programs(walk: Tour, *, threads: bool = False) -> None:
    """Put the programs into PROGRAMS; with ``threads`` also the one in C."""
    source = ROOT / "tests/support/programs"
    paths = [source / name for name in ("moved_jobs.py", "holder.py", "counting_job.py")]
    with tempfile.TemporaryDirectory() as name:
        if threads:
            needs("cc")
            paths.append(Path(name, "paced_threads"))
            run.run(["cc", "-O2", "-pthread", "-o", paths[-1], source / "paced_threads.c"])
        copy_files(walk, paths, PROGRAMS)
