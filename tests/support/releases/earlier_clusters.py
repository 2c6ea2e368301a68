"""Clusters that are installed from the packages of an earlier release, by its guide: stages for resume()."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from openssi.core.qemu import GUEST_ARGUMENTS
from openssi_build.lab import guide, machines, trial
from openssi_build.lab.installed_members import make_disks
from openssi_build.lab.walk import BOOT_S, PROMPT
from openssi_build.project import Project
from support.ha.installed_members import Members
from support.machines.tour import Tour, open_tour
from support.releases.named_releases import NamedRelease, build_release, export_release

_Tour = TypeVar("_Tour", bound=Tour)


@dataclass
class FirstReleaseTour(Tour):
    """The walk through the guide of d9b02a3, which has no ssi-kernel."""

    def restart(self) -> None:
        """Step 2.7; the arguments for an emulated machine go into cluster.toml."""
        self.one.send(f"{self.steps['step-2-7'][0]}\n")
        self.come_back()
        self.until("cluster -v", r"^1: UP +node1 +10\.10\.0\.1 init", BOOT_S)
        words = machines.TCG_ARGUMENTS.removeprefix(GUEST_ARGUMENTS)
        self.ok(f"""sed -i '/^kernel-arguments/s/"$/{words}"/' /cluster/etc/cluster.toml""")


@contextmanager
def open_release(
    kind: type[_Tour], release: NamedRelease, project: Project, debian: Path, directory: Path
) -> Iterator[_Tour]:
    """Yield a lab as open_tour() does, with the repository and the guide of ``release``.

    Its saved clusters stay valid when today's packages change.
    """
    repository, tree = build_release(release, project.cache), export_release(release, project.cache)
    with open_tour(kind, project, debian, repository, directory) as tour:
        tour.steps = guide.read_guide(tree, repository, tour.lab.url, machines.CARD, machines.NETWORK)
        yield tour


def three_nodes(tour: Tour) -> None:
    """The first node, and two that boot by PXE."""
    for step in (*trial.plan_first_steps(tour.debian), *trial.plan_node_steps(["pxe", "pxe"])):
        step.act(tour)
    for number in (2, 3):
        tour.lab.machines[number].wait(PROMPT, BOOT_S)


def three_members(members: Members) -> None:
    """Three nodes with root failover on shared storage; node 3 is the witness."""
    make_disks(members.lab.directory, members.debian)
    members.install_first_node()
    for number in (2, 3):
        members.add_machine(number)
    members.prepare_failover("/dev/vdb")
    members.switch_failover_on()
