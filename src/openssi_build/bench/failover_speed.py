"""`inv bench failover`: how long programs wait when the node that serves the root loses its power, or gives the root away."""

from __future__ import annotations

import itertools
import re
import tempfile
import time
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

from openssi.cluster.failover import enable
from openssi.cluster.ha.failover_settings import Copy, FailoverSettings
from openssi.core.qemu import Machine
from openssi.initrd.formats import codecs
from openssi_build.bench.measure import PATIENCE_S, BenchRow, print_rows
from openssi_build.lab import disk_array, mirrored_disks, small_members, witness_host
from openssi_build.lab.machines import HOST, Lab
from openssi_build.lab.power_switch import PowerSwitch
from openssi_build.lab.small_members import SERVES, SmallMembers
from openssi_build.packages.depends import list_debian_depends
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

_WRITTEN = r"^\[ *([\d.]+)\] WRITTEN "
_EVERY_S = 0.1  # each node writes a file
_MONITOR_S = 12  # until the server has noted the connections of its clients
_MOVE = "crm_resource --resource root --move"
# Each of these calls waits for the end of the grace period, unlike a write to a file that is open.
_CALLS = "set -C && exec 9>/new && /lib/ld --library-path /lib /lib/flock 9 && mv /new /renamed && echo '<5>RENAMED'"
_MEMORY = "cat /sys/fs/cgroup/failover/memory.current"


@dataclass(frozen=True)
class _Profile:
    """One way to lose the root's server, and the settings of the cluster."""

    name: str
    token_ms: int = FailoverSettings.token_ms
    watchdog_s: int = FailoverSettings.watchdog_s
    board: bool = False
    reserve_disk: bool = False
    copies: tuple[Copy, ...] = ()
    witness_host: str = ""


PROFILES = (
    _Profile("power cut"),
    _Profile("power cut, token-ms = 1000, watchdog-s = 3", token_ms=1000, watchdog_s=3),
    _Profile("power cut, BMC fencing", board=True),
    _Profile("power cut, SCSI-3 reservations", reserve_disk=True),
    _Profile("power cut, DRBD", copies=mirrored_disks.COPIES),
    _Profile("power cut, two nodes and a quorum device", witness_host=HOST),
)


def bench_failover(project: Project) -> bool:
    """Measure each profile in its machines, print the table and return True; raises Error if the root does not move."""
    rows = []
    packages = list_debian_depends(project.root, ["openssi-failover"])
    with Chroot(
        project.chroot_base([*packages, "busybox-static", "open-iscsi", "sg3-utils", *witness_host.PACKAGES])
    ) as debian:
        for profile in PROFILES:
            with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name, ExitStack() as stack:
                rows += _measure(project, debian, profile, Path(name), stack)
    print_rows("root failover", rows)
    return True


def _measure(project: Project, debian: Chroot, profile: _Profile, directory: Path, stack: ExitStack) -> list[BenchRow]:
    """Return the rows of ``profile``: the power cut, and with the first one a move, a power-off and what the layer needs."""
    lab = stack.enter_context(Lab(directory, directory, nice=-10))
    settings = FailoverSettings(
        f"UUID={small_members.DISK}",
        () if profile.witness_host else (3,),
        profile.token_ms,
        profile.watchdog_s,
        reserve_disk=profile.reserve_disk,
        copies=profile.copies,
        witness_host=profile.witness_host,
    )
    nodes = small_members.list_nodes("ss" if profile.witness_host else "ssw")
    disk = small_members.make_root(project, debian.path, directory, nodes, pause_s=_EVERY_S)
    disks = {1: disk, 2: disk}
    drivers = [*disk_array.prepare_login(directory / "root")] if profile.reserve_disk else []
    if profile.copies:
        disks = mirrored_disks.make_mirrored_disks(debian, directory, disk)
        drivers = [enable.MIRROR_DRIVER]
    boards = ""
    if profile.board:
        boards = stack.enter_context(PowerSwitch(lab.machines)).install(directory / "root", disks)
    qnetd = None
    if profile.witness_host:
        witness_host.make_witness_keys(debian)
        qnetd = stack.enter_context(closing(witness_host.Qnetd(project.root, debian, directory)))
    members = small_members.make_members(project, debian.path, settings, lab, disks, drivers, boards)
    if profile.reserve_disk:
        members = stack.enter_context(disk_array.run_disk_array(members))
    server = _start(members)
    rows = []
    if profile is PROFILES[0]:
        rows += [
            BenchRow.alone("image of the HA runtime", (directory / "layer.img").stat().st_size / 1e6, "MB"),
            BenchRow.alone("memory of the HA runtime, server", _read_memory(lab, server), "MB"),
            BenchRow.alone("memory of the HA runtime, witness", _read_memory(lab, 3), "MB"),
            BenchRow.alone("move: programs wait", _move(members, server), "s"),
            BenchRow.alone("power-off: programs wait", _switch_off(members, 3 - server), "s"),
        ]
    served, more = _cut(members, server)
    if qnetd:
        rows.append(BenchRow.alone("memory of a quorum device", qnetd.read_memory(), "MB"))
    return [
        *rows,
        BenchRow.alone(f"{profile.name}: served again", served, "s"),
        BenchRow.alone(f"{profile.name}: O_EXCL, lock and rename after that", more, "s"),
    ]


def _start(members: SmallMembers) -> int:
    """Start all machines, and return the number of the one that serves the root when all write to it."""
    machines = [members.start(number) for number in members.numbers]
    for machine in machines:
        machine.wait(r"WRITTEN \d-50\.", PATIENCE_S)
    server = next(number for number in members.numbers if SERVES in members.lab.machines[number].text)
    equal, machine = "both DRBD replicas are UpToDate", members.lab.machines[server]
    if len(set(members.disks.values())) > 1 and equal not in machine.text:  # it may have come before the files
        machine.wait(equal, PATIENCE_S)
    return server


def _read_memory(lab: Lab, number: int) -> float:
    """Return the megabytes of the layer on node ``number``: its cgroup, and its files, which were unpacked before there was one."""
    machine, layer = lab.machines[number], lab.directory / "layer.img"
    segments = codecs.read_segments(layer.read_bytes(), layer.name)
    unpacked = sum(len(entry.content) for segment in segments for entry in segment.entries)
    machine.send(f"{_MEMORY}\n")
    return (unpacked + int(machine.wait(r"^(\d{8,})\s", PATIENCE_S)[1])) / 1e6


def _move(members: SmallMembers, server: int) -> float:
    """Move the root from the node ``server``, and return the longest pause of node 3's writer, in seconds."""
    machine, other = members.lab.machines[3], members.lab.machines[3 - server]
    begin = len(machine.text)
    machine.send(f"{_MOVE}\n")
    other.wait(SERVES, PATIENCE_S)
    _wait_for_writer(machine)
    time.sleep(10)  # the engine is quiet again
    machine.send(f"{_MOVE.replace('--move', '--clear')}\n")
    machine.wait("--clear: 0", PATIENCE_S)  # until then the root cannot go back
    return _find_longest_pause(machine.text[begin:])


def _switch_off(members: SmallMembers, server: int) -> float:
    """Switch the node ``server`` off in order, and on again; return the longest pause of node 3's writer before that start, in seconds."""
    machines = members.lab.machines
    begin = len(machines[3].text)
    _wait_for_writer(machines[3])
    machines[server].send("halt\n")
    machines[server].wait_end(PATIENCE_S)
    for _ in range(2):  # the first file may have been open already
        _wait_for_writer(machines[3])
    pause = _find_longest_pause(machines[3].text[begin:])
    machine = members.start(server)
    machine.wait("WRITTEN ", PATIENCE_S)
    small_members.ask_engine(machine, "node1 node2 node3")
    machine.wait(re.escape(small_members.SETTLED), PATIENCE_S)
    return pause


def _find_longest_pause(console: str) -> float:
    written = [float(seconds) for seconds in re.findall(_WRITTEN, console, re.MULTILINE)]
    return max(after - before for before, after in itertools.pairwise(written))


def _cut(members: SmallMembers, server: int) -> tuple[float, float]:
    """Cut the power of the node ``server``; return the seconds until another one serves the root, and from then until a node has done _CALLS."""
    other = members.lab.machines[3 - server]
    client = members.lab.machines.get(3, other)
    time.sleep(_MONITOR_S)
    members.lab.machines[server].kill()
    begin = time.monotonic()
    client.send(f"start {_CALLS}\n")
    other.wait(SERVES, PATIENCE_S)
    served = time.monotonic()
    client.wait(r"\] RENAMED", PATIENCE_S)
    return served - begin, time.monotonic() - served


def _wait_for_writer(machine: Machine) -> None:
    """Wait until ``machine`` has written a further file."""
    old_length = len(machine.text)
    while not re.search(_WRITTEN, machine.text[old_length:], re.MULTILINE):
        time.sleep(0.02)
