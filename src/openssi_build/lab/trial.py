"""`inv lab`: a trial cluster, installed by the steps of the guide or resumed, and left running."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from itertools import cycle, islice
from pathlib import Path

from rich.console import Console, RenderableType
from rich.progress import Progress, SpinnerColumn, TextColumn, TimeElapsedColumn
from rich.text import Text

from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.qemu import find_accelerator
from openssi_build import build
from openssi_build.console import make_console
from openssi_build.dev import doctor
from openssi_build.lab import disk_contents, disk_image, guest_apt, guide, installer, processes, ssh_access, watch
from openssi_build.lab.machines import CARD, NETWORK, Lab
from openssi_build.lab.saved_clusters import ClusterRecipe, SavedClusters, describe_code, describe_installation
from openssi_build.lab.walk import BOOT_S, PROMPT, Walk
from openssi_build.project import Project

WAYS = ("pxe", "uefi", "etherboot")
_MOST = 9
_SLOW = {"kvm": 1, "tcg": 4}  # how much longer a guest takes than it does natively
_TITLE = "A trial cluster, recorded"
_INTRODUCTION = """\
Input and output of the consoles of virtual machines while `{command}` made a cluster by the steps of
[INSTALL](INSTALL.md), recorded by that command. A heading shows the minutes and seconds since the first machine was powered on.
{meaning} The middle of long output is left out: `[… 17 lines …]`. Nothing else is changed."""
_MEANING = {
    "kvm": "The machines ran at native speed.",
    "tcg": "The machines were emulated, which is several times slower than real machines.",
}
# The last commands of a recording.
_LOOK = (
    "onall uname -nr",
    "echo hello >/srv/hello; onnode {last} cat /srv/hello",
    "onnode {last} hostname",
    "ssi-status",
)
_HOW_TO_GO_ON = """\
It is running:
  ssh -F {config} node1
  inv lab-console 1    the first node's console
  inv lab-status       all machines
  inv lab-stop         ends it, and discards your changes"""


@dataclass(frozen=True)
class LabStep:
    """One step: ``usual`` is how many seconds it takes natively."""

    title: str
    usual: float
    act: Callable[[Walk], None]


def start_trial(
    project: Project,
    *,
    nodes: int = 3,
    boot: str = "pxe",
    record: Path | None = None,
    by_installer: bool = False,
    fresh: bool = False,
) -> None:
    """Start a cluster of ``nodes`` machines below ``out/lab`` and leave it running; raises Error if one runs there already.

    A saved one is resumed, unless it is to be ``fresh`` or the text of the consoles is to be written to the file ``record``.
    With ``by_installer`` Debian's installer makes the first machine's disk, which is compared with the usual one.
    """
    ways = choose_boot_ways(nodes, boot)
    if record and not record.absolute().parent.is_dir():
        raise Error(f"--record {record}: no such directory", hint="make it first")
    directory = clear_directory(project.root, nodes)
    console = make_console()
    display = StepDisplay(console, directory)
    with run.interrupted_by_signals():
        installed = None
        if by_installer:
            with display.wait("1.1 to 1.3: Debian's installer", 540):
                installed = installer.install_debian(project, directory)
        repo = build.make_repository_by_content(project, console)
        with display.step("disk with Debian for the first node", 40):
            disk = disk_image.make_disk(project, log_to=project.log / "lab-disk.log")
        if installed:
            console.print(*disk_contents.compare_disks(installed, disk), sep="\n", soft_wrap=True)
        with Lab(directory, repo, lasting=True, platform=project.platform) as lab:
            walk = Walk(lab, guide.read_guide(project.sources, repo, lab.url, CARD, NETWORK))
            recipe = plan_recipe(project, walk, installed or disk, ways, display, has_mirror=by_installer)
            saved = SavedClusters(project.cache, lab, project.say, display.wait)
            saved.start(recipe, fresh=fresh or record is not None, upgrade=True)
            members = walk.until("cluster -v", rf"(?:^\d+: UP [\s\S]*){{{nodes}}}", BOOT_S).rstrip()
            if record:
                command = f"inv lab --nodes {nodes} --boot {boot}{' --installer' if installed else ''}"
                files.write_file(record, finish_recording(walk, command, nodes))
            watch.hand_over_trial(lab)
    config = run.format_command([os.path.relpath(directory / ssh_access.CONFIG)])
    console.print(f"\n# cluster -v\n{members}\n\n{_HOW_TO_GO_ON.format(config=config)}", soft_wrap=True)


def clear_directory(root: Path, nodes: int) -> Path:
    """Return the directory for a cluster of ``nodes``, emptied; raises Error if one runs there, or memory is short."""
    directory = watch.trial_directory(root)
    if processes.list_running_machines(directory):
        raise Error(f"{directory}: a trial cluster runs there", hint="inv lab-stop ends it")
    memory = doctor.check_memory(nodes)
    if memory.state != "ok":
        raise Error(f"--nodes {nodes}: {memory.text}", hint=memory.remedy)
    processes.end_machines(directory)  # the switch and the server outlive machines that were powered off
    watch.clear_trial(root)
    return directory


def plan_recipe(
    project: Project, walk: Walk, disk: Path, ways: Sequence[str], display: StepDisplay, *, has_mirror: bool
) -> ClusterRecipe:
    """Return how ``walk`` installs a cluster on ``disk``, whose apt gets this machine's mirror unless it ``has_mirror``."""
    mirror = {} if has_mirror else guest_apt.collect_apt_files(project)

    def let_in(walk: Walk) -> None:
        for number in range(2, len(ways) + 2):
            walk.lab.machines[number].wait(PROMPT, BOOT_S)
        ssh_access.authorize_key(walk.one)
        guest_apt.connect_mirror(walk.one, mirror, project.say)

    steps = [*plan_first_steps(disk), *plan_node_steps(ways), LabStep("ssh, and Debian's package lists", 15, let_in)]
    code = map(describe_code, (sys.modules[__name__], guest_apt, ssh_access))
    return ClusterRecipe(
        "-".join(["lab", *ways]),
        [*describe_installation(project, disk), *code, repr(mirror)],
        lambda: take_steps(walk, steps, display),
    )


def choose_boot_ways(nodes: int, boot: str) -> list[str]:
    """Return how each machine but the first boots; raises Error if ``nodes`` or ``boot`` is out of range."""
    if not 1 <= nodes <= _MOST:
        raise Error(f"--nodes {nodes}: expected 1 to {_MOST}")
    if boot not in (*WAYS, "mixed"):
        raise Error(f"--boot {boot}: expected one of {', '.join((*WAYS, 'mixed'))}")
    return list(islice(cycle(WAYS if boot == "mixed" else (boot,)), nodes - 1))


def plan_first_steps(disk: Path) -> list[LabStep]:
    """Return the steps that make a machine with the disk ``disk`` the first node.

    Each calls the method of the walk that it is given: that of an earlier release may have its own.
    """
    return [
        LabStep(f"the first node boots Debian ({find_accelerator()})", 9, lambda walk: walk.boot(disk)),
        LabStep("1.4: the interconnect's address", 1, lambda walk: walk.give_address()),
        LabStep("2.1 to 2.4: apt gets the repository, dist-upgrade", 9, _upgrade),
        LabStep("2.6: apt-get install openssi", 18, lambda walk: walk.install()),
        LabStep("2.7: the first node reboots", 12, lambda walk: walk.restart()),
    ]


def _upgrade(walk: Walk) -> None:
    walk.name_the_repository()
    walk.pin_the_repository()
    walk.upgrade()


def plan_node_steps(ways: Sequence[str]) -> list[LabStep]:
    """Return the steps that add a machine for each of the ``ways``, the first as node 2."""
    steps = []
    for number, way in enumerate(ways, 2):
        steps.append(LabStep(f"3.3: machine {number} starts by {way}", 4, _meeting(number, way)))
        steps.append(LabStep(f"3.4: ssi-addnode; node {number} joins", 14, _adding(number, way)))
    return steps


def _meeting(number: int, way: str) -> Callable[[Walk], None]:
    return lambda walk: walk.meet(number, walk.lab.command(number, way))


def _adding(number: int, way: str) -> Callable[[Walk], None]:
    return lambda walk: walk.add(number, protocol="E" if way == "etherboot" else "P")


def take_steps(walk: Walk, steps: Sequence[LabStep], shown: StepDisplay) -> None:
    """Take the steps one after the other; the first Error ends it."""
    for step in steps:
        walk.transcript.heading(step.title)
        with shown.wait(step.title, step.usual):
            step.act(walk)


def finish_recording(walk: Walk, command: str, nodes: int) -> str:
    """Look around in the cluster and return the recording of all of it, in Markdown."""
    walk.transcript.heading("a look around")
    for line in _LOOK:
        walk.ok(line.format(last=nodes))
    return walk.transcript.markdown(_TITLE, _INTRODUCTION.format(command=command, meaning=_MEANING[find_accelerator()]))


class StepDisplay:
    """Display of the running step: a clock and the last console line; without a terminal one line a step."""

    def __init__(self, console: Console, directory: Path) -> None:
        self._console = console
        self._directory = directory

    @contextmanager
    def step(self, title: str, usual: float) -> Iterator[None]:
        """Show the title, the usual time and at the end the time taken."""
        if not self._console.is_terminal:
            self._say(f"{title} (usually {usual:.0f} s)")
        began = time.monotonic()
        with _Watched(self._console, self._directory) as progress:
            progress.add_task(f"{title} (usually {usual:.0f} s)")
            yield
        self._say(f"{time.monotonic() - began:5.0f} s  {title}")

    def wait(self, title: str, usual: float) -> AbstractContextManager[None]:
        """Show a step that takes ``usual`` seconds natively."""
        return self.step(title, usual * _SLOW[find_accelerator()])

    def _say(self, line: str) -> None:
        self._console.print(line, soft_wrap=True)


class _Watched(Progress):
    """A clock, and below it the last line of any machine's console."""

    def __init__(self, console: Console, directory: Path) -> None:
        self._directory = directory  # before the base class, which draws at once
        columns = (SpinnerColumn(), TextColumn("{task.description}", markup=False), TimeElapsedColumn())
        super().__init__(*columns, console=console, transient=True, disable=not console.is_terminal)

    def get_renderables(self) -> Iterator[RenderableType]:
        """Return the clock, and the line, dim and cut to the terminal's width."""
        yield from super().get_renderables()
        line = ""
        with suppress(FileNotFoundError, ValueError):  # there is no log, or it has just been renamed
            line = watch.last_console_line(max(self._directory.glob("node*.log"), key=os.path.getmtime))
        yield Text(line, style="dim", no_wrap=True, overflow="ellipsis")
