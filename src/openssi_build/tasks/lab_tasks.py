"""Tasks of the trial cluster in virtual machines."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from openssi_build.project import Project
from openssi_build.tasks.decorator import task


def _check_lab(_: Path, flags: Mapping[str, Any]) -> None:
    from openssi_build.lab import trial

    trial.choose_boot_ways(flags["nodes"], flags["boot"])


@task(
    help={
        "nodes": "how many machines, 1 to 9",
        "boot": "how all but the first boot: pxe, uefi, etherboot (from a floppy), or mixed",
        "record": "write the session at the consoles to this file (Markdown); implies --fresh",
        "installer": "let Debian's installer make the first machine, and compare it with the usual one (once 40 minutes without KVM)",
        "fresh": "install the cluster by the guide, even if one is saved",
    },
    check=_check_lab,
)
def lab(
    project: Project,
    nodes: int = 3,
    boot: str = "pxe",
    record: Path | None = None,
    installer: bool = False,
    fresh: bool = False,
) -> None:
    """Try it: a cluster in virtual machines (slow only once).

    It is installed by the guide, saved, and left running. Later calls resume the saved one in seconds.
    """
    from openssi_build.lab import trial

    trial.start_trial(project, nodes=nodes, boot=boot, record=record, by_installer=installer, fresh=fresh)


@task(
    help={
        "unattended": "wait for no key; implied without a terminal",
        "picture": "print the demo's lines only, and write one of its screens to this SVG file",
    }
)
def demo(project: Project, unattended: bool = False, picture: Path | None = None) -> None:
    """See it: the demo in virtual machines (slow only once).

    ssi-demo runs beside ssi-top on a copy of a saved trial cluster, which ends with it.
    """
    from openssi_build.lab.demo import run_demo

    sys.exit(run_demo(project, unattended=unattended, picture=picture))


@task(help={"json": "as JSON"})
def lab_status(project: Project, json: bool = False) -> None:
    """Show the machines of the trial cluster."""
    from openssi_build.lab import watch

    print(*watch.format_status(project.root, as_json=json), sep="\n")


@task(word="node", help={"node": "its number"})
def lab_console(project: Project, node: int = 1) -> None:
    """Use the console of a trial machine; Ctrl-] leaves it."""
    from openssi_build.lab import watch

    sys.exit(watch.open_console(project.root, node))


@task(word="node", help={"node": "its number"})
def lab_power(project: Project, node: int = 0) -> None:
    """Switch a trial machine on, or off and on (lab-power 2)."""
    from openssi_build.lab import watch

    print(watch.switch_power(project.root, node))


@task()
def lab_stop(project: Project) -> None:
    """End the trial cluster and remove its disks.

    The logs of the consoles stay in out/log/lab.
    """
    from openssi_build.lab import watch

    print(watch.stop_trial(project.root))
