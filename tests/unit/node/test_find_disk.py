"""How a member finds a disk: several paths to one are fine, a copy of it is not."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import pytest
from support.tools import HA_RUNTIME

from openssi.core import files, run

PROGRAM = HA_RUNTIME / "lib/failover/find-disk"
# It notes what it reads. Each device has the name, unless it is wiped.
BLKID = """#!/bin/sh
shift 6
echo "$@" >>"$OPENSSI_ROOT/read"
for device; do [ -e "$OPENSSI_ROOT/wiped/${device#/dev/}" ] || echo "$device"; done | grep .
"""


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    files.write_file(path, text, mode=0o755)


@dataclass
class Node:
    """What the kernel and udev say about the disks of a machine, below ``root``."""

    root: Path

    def __post_init__(self) -> None:
        write(self.root / "usr/sbin/blkid", BLKID)
        write(self.root / "usr/sbin/modprobe", "#!/bin/sh\n")

    def add(self, device: str, attributes: dict[str, str], entry: str = "ID_FS_UUID=1", slave: str = "") -> None:
        """Add DISK or DISK/PARTITION with the ``attributes`` of sysfs and the property ``entry`` of udev."""
        path = self.root / "sys/devices" / device
        for name, value in {"size": "8", **attributes}.items():
            write(path / name, f"{value}\n")
        number = f"8:{len(list(self.root.glob('run/udev/data/*')))}"
        write(self.root / f"run/udev/data/b{number}", f"I:1\nE:{entry}\n")
        links = {self.root / "sys/dev/block" / number: path, self.root / "sys/class/block" / path.name: path}
        for link, target in (links | ({path / "slaves" / slave: path.parent / slave} if slave else {})).items():
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(target)

    def add_partition(self, disk: str, wwid: str, number: int = 1, entry: str = "ID_FS_UUID=1") -> None:
        """Add a partition of a SCSI disk."""
        write(self.root / "sys/devices" / disk / "device/wwid", f"{wwid}\n")
        self.add(f"{disk}/{disk}{number}", {"partition": f"{number}"}, entry)

    def find(self, name: str = "UUID=1") -> str:
        """Return the one line that the program prints, as its result or as its error."""
        env = {"OPENSSI_ROOT": str(self.root), "PATH": f"{self.root}/usr/sbin:{run.PATH}"}
        status, printed, error = run.run_status([PROGRAM, name], env=env)
        assert not (printed if status else error)
        (line,) = (printed + error).decode().splitlines()
        return line


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path)


@pytest.mark.parametrize(
    ("name", "entry"),
    [("UUID=1", "ID_FS_UUID=1"), ("LABEL=home", "ID_FS_LABEL=home"), ("PARTUUID=1-01", "ID_PART_ENTRY_UUID=1-01")],
)
def test_no_other_disk_is_read_while_udev_knows_the_name(node: Node, name: str, entry: str) -> None:
    node.add_partition("sda", "naa.1", entry=f"{entry}2")
    node.add_partition("sdb", "naa.2", entry=entry)
    assert node.find(name) == "/dev/sdb1"
    assert (node.root / "read").read_text() == "/dev/sdb1\n"


@pytest.mark.parametrize(
    ("first", "disk", "wwid", "number"),
    [("naa.1", "sdb", "naa.2", 1), ("naa.1", "sda", "naa.1", 2), ("", "sdb", "", 1)],
)
def test_a_copy_is_never_taken_for_the_disk(node: Node, first: str, disk: str, wwid: str, number: int) -> None:
    node.add_partition("sda", first)
    node.add_partition(disk, wwid, number)
    assert node.find() == f"both /dev/sda1 and /dev/{disk}{number} have UUID=1: detach or wipe the one that is a copy"


def test_two_paths_lead_to_one_disk_and_their_map_comes_first(node: Node) -> None:
    node.add_partition("sda", "naa.1")
    node.add_partition("sdb", "naa.1")
    assert node.find() == "/dev/sda1"
    node.add("dm-0", {"dm/uuid": "mpath-31"}, "ID_PART_TABLE_TYPE=gpt", slave="sdb")
    node.add("dm-1", {"dm/uuid": "part1-mpath-31"}, slave="dm-0")
    assert node.find() == "/dev/dm-1"


def test_udev_does_not_know_what_another_node_has_written(node: Node) -> None:
    node.add_partition("sda", "naa.1")
    node.add_partition("sdb", "naa.2", entry="ID_FS_UUID=2")
    write(node.root / "wiped/sda1", "")
    assert node.find() == "/dev/sdb1"


def test_what_may_wait_for_the_root_is_neither_taken_nor_read(node: Node) -> None:
    for name in ("loop0", "drbd0", "md0"):
        node.add(name, {})
    node.add("dm-0", {"dm/uuid": "part1-devnode_7:0"}, slave="loop0")
    assert node.find() == "no disk has UUID=1"
    assert not (node.root / "read").exists()
