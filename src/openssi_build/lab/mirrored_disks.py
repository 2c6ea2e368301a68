"""The disks of two small machines that keep a copy of the root each, by DRBD."""

from __future__ import annotations

from pathlib import Path

from openssi.cluster.failover_settings import Copy
from openssi.core.boot_record import LINUX, pack_boot_record
from openssi_build.lab.small_members import MIB, SIZE_MIB
from openssi_build.upstream import chroot

COPIES = tuple(Copy(number, f"PARTUUID=5353490{number}-01", f"PARTUUID=5353490{number}-02") for number in (1, 2))
_METADATA = SIZE_MIB + 6  # where its partition starts, in MiB
_PARTITIONS = ((2048, SIZE_MIB * 2048), (_METADATA * 2048, 4 * 2048))  # of the root, and of DRBD's metadata


def make_mirrored_disks(session: chroot.Chroot, directory: Path, content: Path) -> dict[int, Path]:
    """Return the disks of both nodes, by number: the first one has ``content``, which DRBD copies to the empty one."""
    return {
        copy.node: _make_disk(session, directory, copy.node, content if copy.node == 1 else None) for copy in COPIES
    }


def _make_disk(session: chroot.Chroot, directory: Path, number: int, content: Path | None) -> Path:
    """Return the disk of a node: with ``content``, and metadata that say that it is complete, or empty."""
    metadata = session.path / f"srv/metadata{number}"
    with metadata.open("wb") as stream:
        stream.truncate(4 * MIB)
    program = ["drbdmeta", "--force", "0", "v08", f"/srv/{metadata.name}", "flex-external"]
    session.run([*program, "create-md"])
    if content:
        session.run([*program, "set-gi", "1234567890ABCDE0:0:0:0:1:1"])
    disk = directory / f"disk{number}.img"
    with disk.open("wb") as stream:
        stream.truncate((_METADATA + 10) * MIB)
        stream.write(pack_boot_record(b"", LINUX, _PARTITIONS, signature=0x53534900 + number))
        stream.seek(MIB)
        stream.write(content.read_bytes() if content else b"")
        stream.seek(_METADATA * MIB)
        stream.write(metadata.read_bytes())
    return disk
