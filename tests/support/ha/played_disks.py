"""Three nodes without root failover that answer ssi-failover on --boot: their disks, watchdogs and boots are played."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from openssi.cluster.boot import localboot
from openssi.cluster.config import configuration
from openssi.cluster.failover import enable, fence_trial
from openssi.cluster.membership import node_sets, serf
from openssi.cluster.remote import remote_commands
from openssi.core.errors import Error
from support.ha.played_engine import SETTINGS

ROOT = "/dev/vda1"


@dataclass
class Disk:
    """A disk, or a partition of the disk ``parent``."""

    mib: int
    content: str = ""
    parent: str | None = None
    label: str | None = None
    wwn: str | None = None


def make_disks() -> dict[tuple[int, str], Disk]:
    """Each node has an empty /dev/sda; node 1 has the root, node 2 a larger empty disk, and the root's as /dev/sdc."""
    disks = {(number, "/dev/sda"): Disk(4000) for number in (1, 2, 3)}
    disks |= {(2, "/dev/sdc"): Disk(8002, "dos"), (2, "/dev/sdc1"): Disk(8000, "ext4", "/dev/sdc")}
    return disks | {
        (1, "/dev/vda"): Disk(8002, "dos"),
        (1, ROOT): Disk(8000, "ext4", "/dev/vda"),
        (2, "/dev/vda"): Disk(9000),
    }


@dataclass
class Nodes:
    """``changes`` has what they were told to do, as "NUMBER: WHAT". Those in ``netbooting`` do not start from their own disk."""

    root: Path
    disks: dict[tuple[int, str], Disk] = field(default_factory=make_disks)
    seeing: set[int] = field(default_factory=lambda: {1, 2})
    uefi: set[int] = field(default_factory=set)
    netbooting: set[int] = field(default_factory=set)
    down: set[int] = field(default_factory=set)
    boot_disk: str = "/dev/sda"
    changes: list[str] = field(default_factory=list)

    def find(self, number: int, path: str) -> tuple[str, Disk]:
        path = re.sub(r"by-partuuid/\d-", "", path.replace("/disk/", "/"))
        if (number, path) not in self.disks:
            raise Error(f"node {number}: {path}: not a block device")
        return path, self.disks[number, path]

    def describe(self, number: int, name: str) -> dict[str, object]:
        path, disk = self.find(number, name)
        parts = [other for (node, other), part in self.disks.items() if node == number and part.parent == path]
        return {
            "name": path, "type": "part" if disk.parent else "disk", "size": disk.mib * 2**20, "ro": False, "wwn": disk.wwn,
            "pkname": disk.parent, "partlabel": disk.label, "partuuid": disk.parent and f"{number}-{path[5:]}", "mountpoint": None,
            "tran": None, "model": None,
        } | ({"children": [self.describe(number, part) for part in parts]} if parts else {})  # fmt: skip

    def partition(self, number: int, path: str, table: str) -> None:
        self.disks[number, path].content = "gpt"
        for at, (mib, label) in enumerate(re.findall(r"size=(\d+)MiB.*name=(\S+)", table), 1):
            self.disks[number, f"{path}{at}"] = Disk(int(mib), "", path, label)
        self.changes.append(f"{number}: partition {path}")

    def answer(self, number: int, argv: list[str], **_: object) -> list[str]:
        line = " ".join(argv)
        if argv[0] == "lsblk":
            return [json.dumps({"blockdevices": [self.describe(number, argv[-1])]})]
        if argv[0] == "wipefs":
            return self.find(number, argv[-1])[1].content.split()
        if "label: gpt" in line:
            self.partition(number, argv[4], argv[5])
        elif made := re.search(r"mkfs\.(\w+)", line):
            self.find(number, argv[4 if argv[0] == "sh" else -1])[1].content = made[1]
            self.changes.append(f"{number}: {made[0]}")
        elif "/dev/watchdog" in line or "systemctl reboot" in line:
            self.changes.append(f"{number}: {'watchdog' if argv[0] == 'sh' else 'reboot'}")
        elif "grub.new" in line:
            self.changes.append(f"{number}: released")
        return self.report(number, line)

    def report(self, number: int, line: str) -> list[str]:
        if "/sys/firmware/efi" in line:
            return ["UEFI" if number in self.uefi else "BIOS"]
        if "--match-token" in line:
            return [{1: ROOT}.get(number, "/dev/sdc1")] * (number in self.seeing)
        if "PKNAME" in line:
            return [self.boot_disk]
        if "/proc/cmdline" in line:
            device = configuration.load_cluster(self.root).node(number).bootdev
            return ["BOOTIF=01" if number in self.netbooting else f"quiet openssi.device={device}"]
        return ["iTCO_wdt"] * ("failover-drivers watchdog" in line)

    def write_device(self, cluster: configuration.Cluster, node: configuration.Node, **_: bool) -> list[str]:
        bootable = (self.root / "boot/grub/grub.cfg").exists()
        kind = "HA runtime" if (self.root / "cluster/etc/failover.toml").exists() else "plain image"
        self.changes.append(f"{node.number}: {kind}{'' if bootable else ', root disk unbootable'}")
        (configuration.node_directory(cluster.root, node.number) / "grub.cfg").touch()
        return []

    def read_boot(self, _: object, number: int) -> str:
        return str(sum(change in (f"{number}: watchdog", f"{number}: reboot") for change in self.changes))


def play_nodes(root: Path, monkeypatch: pytest.MonkeyPatch) -> Nodes:
    """Let the nodes answer in the tree ``root`` of play_engine(), in which nobody has said yes to root failover."""
    enable.remove_configuration(root)
    table, settings = root / configuration.TABLE, root / configuration.SETTINGS
    cluster = configuration.load_cluster(root)
    plain = [type(node)(node.number, node.ip, node.mac, initnode=node.number == 1) for node in cluster.nodes]
    table.write_text("".join(node.line for node in plain))
    settings.write_text(settings.read_text().replace("root-failover = true", "root-failover = false"))
    (root / "boot/grub").mkdir(parents=True)
    (root / "boot/grub/grub.cfg").touch()
    nodes = Nodes(root)
    monkeypatch.setattr(remote_commands, "ask_node", nodes.answer)
    monkeypatch.setattr(localboot, "stable_device_name", lambda _, node, path: f"UUID={node.number}")
    monkeypatch.setattr(localboot, "install_boot_device", nodes.write_device)
    monkeypatch.setattr(fence_trial, "read_boot", nodes.read_boot)
    monkeypatch.setattr(
        node_sets, "read_states", lambda _: {n: serf.DOWN if n in nodes.down else serf.UP for n in range(1, 5)}
    )
    monkeypatch.setattr(enable, "find_root_device", lambda: SETTINGS.device)
    monkeypatch.setattr(enable, "query_root_mount", lambda _: {"source": ROOT})
    monkeypatch.setattr(enable, "keep_card", lambda _: None)
    return nodes
