"""`inv bench node-boot`: a node's way from power-on to UP, with this checkout and with an earlier revision."""

from __future__ import annotations

import os
import statistics
import tempfile
import time
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.bench.measure import BenchRow, print_rows
from openssi_build.cache import make_once
from openssi_build.lab import processes, watch
from openssi_build.lab.machines import TCG_ARGUMENTS, Lab
from openssi_build.lab.walk import BOOT_S
from openssi_build.project import Project

_EARLIER = "d9b02a3"  # before drivers in two parts, and before the sandboxes of the units
_BAR = 0.6
_TOTAL = "power-on to UP"
# Each stage ends with a line on the console of a machine.
_STAGES = (
    ("firmware and loader", 2, "Linux version"),
    ("kernel", 2, "ssi: openssi initrd"),
    ("initrd", 2, "handing over to"),
    ("systemd until its first unit", 2, "Queued start job"),
    ("sysinit.target", 2, r"Reached target.*sysinit\.target"),
    ("services, and the record on the init node", 1, r"nodeup 2\b"),
)
# All kernels get the same arguments: otherwise the tuning of the emulator would be measured.
_FINISH = f"sed -i 's/console=[^ \"]*/& {TCG_ARGUMENTS}/' /boot/grub/grub.cfg /cluster/etc/cluster.toml; poweroff\n"


def bench_node_boot(project: Project, *, times: int = 3) -> bool:
    """Measure and print the table; return True if the bar is met. The checkout needs its history."""
    earlier = make_once(project.cache / "lab" / _EARLIER / "disk.img", lambda disk: _install_earlier(project, disk))
    with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name:
        ours = Path(name, "disk.img")
        _install_cluster(project, project.root, ours, {})
        rows = _compare_boots(project, ours, earlier, times)
    print_rows("one node on a running init node: wall seconds", rows)
    return all(row.met for row in rows)


def _install_earlier(project: Project, disk: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name:
        tree = Path(name, "tree")
        run.run(["git", "clone", "--quiet", project.root, tree])
        run.run(["git", "checkout", "--quiet", _EARLIER], cwd=tree)
        _install_cluster(project, tree, disk, {"XDG_CACHE_HOME": f"{name}/cache", "PYTHONPATH": ""})


def _install_cluster(project: Project, tree: Path, disk: Path, variables: Mapping[str, str]) -> None:
    """Write ``disk``, that of the init node of two nodes, as `inv lab` of the checkout ``tree`` installs it."""
    log = project.log / "bench-node-boot.log"
    project.say(f"{tree}: installing a cluster, 10 to 30 minutes: see {log}")
    run.run([tree / "inv", "lab", "--nodes", "2"], cwd=tree, env={**os.environ, **variables}, log_to=log)
    try:
        _save_disk(watch.trial_directory(tree), disk)
    finally:
        watch.stop_trial(tree)


def _save_disk(directory: Path, disk: Path) -> None:
    """Shut down the init node of the trial cluster in ``directory``, and copy its disk."""
    # The console is a named pipe, and was a socket: qemu drops what it has not read when that is closed.
    typing = ["socat", "-T", "10", "-u", "-,ignoreeof", "GOPEN:node1.console"]
    run.run(typing, cwd=directory, input=_FINISH.encode())
    end = time.monotonic() + BOOT_S
    while 1 in processes.list_running_machines(directory):
        if time.monotonic() > end:
            raise Error(f"node1: still running after {BOOT_S} s", hint=f"see {directory}/node1.log")
        time.sleep(1)
    run.run(["qemu-img", "convert", directory / "node1.qcow2", disk])


def _compare_boots(project: Project, ours: Path, earlier: Path, times: int) -> list[BenchRow]:
    """Return the medians of ``times`` boots from each of the two disks, taken in turn."""
    with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name, ExitStack() as stack:
        labs = [stack.enter_context(Lab(Path(name, side), Path(name), nice=-10)) for side in ("ours", "earlier")]
        for server in [lab.first(disk) for lab, disk in zip(labs, (ours, earlier), strict=True)]:
            server.wait(r"^\S*# ", BOOT_S)
            server.output("systemctl is-system-running --wait; ssi-ksync", BOOT_S)
            server.output("until [ -e /run/ssi/settled ]; do sleep 1; done", BOOT_S)
        boots = []
        for lab in labs * times:
            boots.append(_boot_node(lab))
            project.say(f"{lab.directory.name}: {boots[-1][_TOTAL]:.0f} s")
    rows = []
    for stage in boots[0]:
        now, before = (statistics.median(boot[stage] for boot in boots[turn::2]) for turn in (0, 1))
        rows.append(BenchRow(stage, now, _EARLIER, before, "s", _BAR if stage == _TOTAL else None))
    return rows


def _boot_node(lab: Lab) -> dict[str, float]:
    """Switch node 2 on, and off when it is UP; return the seconds by stage, and their sum."""
    seconds: dict[str, float] = {}
    start = time.monotonic()
    node = lab.start(2, lab.command(2, "pxe"))
    for stage, number, line in _STAGES:
        lab.machines[number].wait(line, BOOT_S)
        seconds[stage] = time.monotonic() - start - sum(seconds.values())
    node.kill()
    lab.machines[1].wait(r"nodedown 2\b", BOOT_S)
    return {**seconds, _TOTAL: sum(seconds.values())}
