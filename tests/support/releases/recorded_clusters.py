"""The files that the commands of a release wrote for one cluster: tests/releases/NAME.json."""

from __future__ import annotations

import json
import shutil
import sys
from pathlib import Path

from openssi.core import run
from support.cluster import machine_tree

# What makes that cluster; a line whose command a release lacks is left out.
LINES = (
    "ssi-create --yes --node-number 1 --interconnect eth1,52:54:00:00:00:01,10.0.0.1/24 --boot-protocol P"
    " --cvip 192.168.1.9 --clustername galaxy --root-failover yes --kernel-arguments console=ttyS0,115200",
    "ssi-addnode --yes --node-number 2 --mac 52:54:00:00:00:02 --ip 10.0.0.22 --nodename earth --boot-protocol P --failover",
    "ssi-addnode --yes --node-number 3 --mac 52:54:00:00:00:03 --boot-protocol E",
    "mklocalfile /root/.profile",
    "ssi-service set cron 2:3",
    "ssi-kernel set --arguments quiet",
    "setport_weight --start-port=80",
)


def make_machine(root: Path) -> machine_tree.Picture:
    """Make ``root`` the machine before ssi-create, and return its picture."""
    machine_tree.bootable(machine_tree.make(root))
    shutil.rmtree(root / "usr/lib/systemd/system/openssi-nfs.service.d")  # d9b02a3 takes it for a unit
    return machine_tree.picture(root)


def record_cluster(tree: Path, root: Path) -> str:
    """Make the cluster in ``root`` with the commands of ``tree``; return the record of them and of what they have written."""
    before = make_machine(root)
    lines = []
    for line in LINES:
        command, *words = line.split()
        for stub in [*tree.glob(f"*bin/{command}"), *tree.glob(f"node/*/usr/*bin/{command}")]:
            env = {"PYTHONPATH": str(tree / "src"), "OPENSSI_ROOT": str(root)}
            # ebd32f8c's ssi-service fails after its change where no membership runs.
            status, _, errors = run.run_status([sys.executable, stub, *words], env=env)
            assert status == 0 or command == "ssi-service", errors
            lines.append(line)
    written = {
        name: f"{kind} {mode:o} {content.decode()}"
        for name, (kind, mode, content) in machine_tree.picture(root).items()
        if before.get(name) != (kind, mode, content)
    }
    return json.dumps({"lines": lines, "written": written}, indent=0) + "\n"


def restore_cluster(record: Path, root: Path) -> list[str]:
    """Make the machine in ``root`` the cluster of ``record``, and return the lines that had made it."""
    recorded = json.loads(record.read_text())
    for name, entry in recorded["written"].items():
        path, (kind, mode, content) = root / name, entry.split(" ", 2)
        if kind == "directory":
            path.mkdir(exist_ok=True)
        else:
            path.unlink(missing_ok=True)
            path.symlink_to(content) if kind == "link" else path.write_text(content)
        if kind != "link":
            path.chmod(int(mode, 8))
    return recorded["lines"]
