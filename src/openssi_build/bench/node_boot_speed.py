"""`inv bench node-boot`: a node's way from power-on to UP, with this checkout and with an earlier revision."""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error
from openssi.core.qemu import find_accelerator
from openssi_build.bench.boot_stages import compare_boots, time_boot
from openssi_build.bench.measure import BenchRow, print_rows
from openssi_build.cache import make_once
from openssi_build.lab import processes, watch
from openssi_build.lab.disk_image import SCHEDULING
from openssi_build.lab.machines import TCG_ARGUMENTS, Lab
from openssi_build.lab.walk import BOOT_S
from openssi_build.project import Project

_EARLIER = "d9b02a3"  # before drivers in two parts, and before the sandboxes of the units
# All kernels get the same arguments and scheduling: otherwise the tuning of the emulator would be measured.
_FINISH = (
    f"rm -f {SCHEDULING}; "
    f"sed -i 's/console=[^ \"]*/& {TCG_ARGUMENTS}/' /boot/grub/grub.cfg /cluster/etc/cluster.toml; poweroff\n"
)


def bench_node_boot(project: Project, *, times: int = 3) -> bool:
    """Measure, print the table and return True; raises Error if a program or a boot fails. The checkout needs its history."""
    earlier = make_once(project.cache / "lab" / _EARLIER / "disk.img", lambda disk: _install_earlier(project, disk))
    with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name:
        ours = Path(name, "disk.img")
        _install_cluster(project, project.root, ours, {})
        rows = _compare_disks(project, ours, earlier, times)
    print_rows("one node on a running init node: wall seconds", rows)
    return True


def _install_earlier(project: Project, disk: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name:
        tree = Path(name, "tree")
        run.run(["git", "clone", "--quiet", project.root, tree])
        run.run(["git", "checkout", "--quiet", _EARLIER], cwd=tree)
        # It would take a KVM under which the firmware starts, but no kernel.
        qemu = tree / "src/openssi/qemu.py"
        qemu.write_text(qemu.read_text().replace("accel or accelerator()", f'accel or "{find_accelerator()}"'))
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


def _compare_disks(project: Project, ours: Path, earlier: Path, times: int) -> list[BenchRow]:
    """Return the medians of ``times`` boots from each of the two disks, taken in turn."""
    with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name, ExitStack() as stack:
        labs = [stack.enter_context(Lab(Path(name, side), Path(name), nice=-10)) for side in ("ours", "earlier")]
        for server in [lab.first(disk) for lab, disk in zip(labs, (ours, earlier), strict=True)]:
            server.wait(r"^\S*# ", BOOT_S)
            server.output("systemctl is-system-running --wait; ssi-ksync", BOOT_S)
            server.output("until [ -e /run/ssi/settled ]; do sleep 1; done", BOOT_S)
        first, second = (partial(time_boot, lab, 2, lab.command(2, "pxe")) for lab in labs)
        return compare_boots({"ours": first, _EARLIER: second}, None, times, project.say)
