"""Empty disks and partitions of a node that become its boot device, its DRBD replica or the metadata of that."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field

from openssi.cluster.remote import remote_commands
from openssi.core.errors import Error

MIB = 2**20
BOOT, METADATA, REPLICA = "boot", "metadata", "replica"  # what a partition is for
_GRUB = "grub"  # BIOS: for core.img
BOOT_MIB = range(128, 1025)  # the least that serves, and the most that is taken of a disk
TABLE_MIB = 2  # GPT, at both ends
_TYPES = {_GRUB: "21686148-6449-6E6F-744E-656564454649"}
_COLUMNS = "NAME,TYPE,SIZE,RO,WWN,PKNAME,PARTLABEL,PARTUUID,MOUNTPOINT,TRAN,MODEL"
# A BIOS runs any first sector that ends like a partition table. Until GRUB is there it gets int 0x18, "try the next device".
# Some start only from a disk with an active partition. udev reads the table when the lock is free.
_PARTITION = r"""set -e
exec 9<"$1"
flock 9
printf '\315\030' | dd of="$1" conv=notrunc,fsync status=none
printf %s "$2" | sfdisk --quiet --wipe-partitions always "$1"
[ "$3" = UEFI ] || printf '\200' | dd of="$1" bs=1 seek=446 conv=notrunc,fsync status=none
exec 9<&-
udevadm settle"""
_FORMAT_FOR_UEFI = """set -e
sfdisk --quiet --no-reread --no-tell-kernel --part-type "$2" "$(blkid -p -s PART_ENTRY_NUMBER -o value "$1")" U
mkfs.vfat -F 32 "$1"
udevadm settle"""


@dataclass(frozen=True)
class Device:
    """A disk or a partition of ``node``, on the whole ``disk``; ``content`` has the signatures on it, and what uses it.

    ``lasting_path`` names a partition after the next boot, too. ``own`` has such paths, by purpose, if partition_disk() has made all partitions.
    ``identity`` is equal on all nodes that reach the device, or empty. ``make`` helps a person to tell which disk it is.
    """

    node: int
    path: str
    disk: str
    size: int  # bytes
    content: tuple[str, ...] = ()
    lasting_path: str = ""
    identity: str = ""
    own: Mapping[str, str] = field(default_factory=dict, hash=False)
    make: str = ""

    @property
    def mib(self) -> int:
        """Its whole MiB."""
        return self.size // MIB

    @property
    def is_whole(self) -> bool:
        """True for a disk."""
        return self.path == self.disk

    def __str__(self) -> str:
        return f"node {self.node}: {self.path}"


def query_firmware(number: int) -> str:
    """Return UEFI or BIOS: how node ``number`` has started."""
    return remote_commands.ask_node(number, ["sh", "-c", "[ -d /sys/firmware/efi ] && echo UEFI || echo BIOS"])[-1]


def inspect_device(number: int, path: str) -> Device:
    """Return the device ``path`` of node ``number``; Error unless it is a disk or a partition that can be written."""
    listing = ["lsblk", "--json", "--bytes", "--paths", "--output", _COLUMNS, path]
    try:
        found = json.loads("".join(remote_commands.ask_node(number, listing)))["blockdevices"][0]
    except Error as problem:
        raise Error(problem.message, hint=f"name one of its disks: onnode {number} lsblk") from None
    if found["type"] not in ("disk", "part") or found["ro"] or not found["size"]:
        raise Error(f"node {number}: {path}: expected a disk or a partition that can be written")
    # udev has not seen what another node has written.
    signatures = remote_commands.ask_node(number, ["wipefs", "--noheadings", "--output", "TYPE", path])
    parts = found.get("children", [])
    users = [found["mountpoint"], *(part["name"] for part in parts if part["type"] != "part")]
    prefix = _label(number, "")
    own = {(part["partlabel"] or "").removeprefix(prefix): _lasting_path(part) for part in parts}
    is_own = all((part["partlabel"] or "").startswith(prefix) for part in parts)
    return Device(
        number,
        found["name"],
        found["pkname"] if found["type"] == "part" else found["name"],
        found["size"],
        tuple(dict.fromkeys(word.strip() for word in (*signatures, *users) if word)),
        _lasting_path(found),
        f"{found['wwn']} {found['partuuid']}" if found["wwn"] else "",
        own if is_own else {},
        " ".join(word for word in (found["tran"], found["model"]) if word),
    )


def _label(number: int, purpose: str) -> str:
    return f"openssi-node{number}-{purpose}"


def _lasting_path(found: Mapping[str, str]) -> str:
    return f"/dev/disk/by-partuuid/{found['partuuid']}" if found["partuuid"] else ""


def require_empty(device: Device, mib: int) -> None:
    """Raise Error unless ``device`` has ``mib`` MiB, and nothing on them."""
    if device.content:
        raise Error(
            f"{device}: has data ({', '.join(device.content)})",
            hint="name another; shared storage looks unused, too: only if no node needs it, erase it with wipefs --all",
        )
    if device.mib < mib:
        raise Error(f"{device}: has {device.mib} MiB: expected {mib}", hint="name a larger one")


def plan_partitions(disk: Device, wanted: Mapping[str, int], firmware: str) -> dict[str, int]:
    """Return the MiB of each partition of ``disk`` by purpose; a boot device gets more than ``wanted`` if there is space.

    Error unless the disk is empty and large enough, or has these very partitions from an earlier call of partition_disk().
    """
    sizes = ({_GRUB: 1} if BOOT in wanted and firmware == "BIOS" else {}) | dict(wanted)
    if disk.own.keys() != sizes.keys():
        require_empty(disk, sum(sizes.values()) + TABLE_MIB)
    if BOOT in sizes:
        sizes[BOOT] = min(BOOT_MIB[-1], sizes[BOOT] + disk.mib - sum(sizes.values()) - TABLE_MIB)
    return sizes


def partition_disk(disk: Device, sizes: Mapping[str, int], firmware: str) -> Mapping[str, str]:
    """Give ``disk`` the partitions of plan_partitions(), unless it has them; return their lasting paths by purpose."""
    # Again: another node may reach the same disk, and have written to it.
    disk = inspect_device(disk.node, disk.path)
    if disk.own.keys() == sizes.keys():
        return disk.own
    require_empty(disk, 0)
    table = "label: gpt\n" + "".join(
        f"size={mib}MiB, type={_TYPES.get(purpose, 'L')}, name={_label(disk.node, purpose)}\n"
        for purpose, mib in sizes.items()
    )
    remote_commands.ask_node(disk.node, ["sh", "-c", _PARTITION, "sh", disk.path, table, firmware])
    made = inspect_device(disk.node, disk.path).own
    if made.keys() != sizes.keys():
        raise Error(f"{disk}: its new partitions do not appear", hint="repeat the command")
    return made


def format_boot_device(number: int, path: str, firmware: str) -> None:
    """Make the filesystem that ``firmware`` needs on the partition ``path`` of node ``number``, if that is empty."""
    partition = inspect_device(number, path)
    if partition.content:
        return
    if firmware == "UEFI":
        remote_commands.ask_node(number, ["sh", "-c", _FORMAT_FOR_UEFI, "sh", partition.path, partition.disk])
    else:
        remote_commands.ask_node(number, ["mkfs.ext4", "-q", partition.path])
