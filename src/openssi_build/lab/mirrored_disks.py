"""The disks of two small machines that keep a copy of the root each, by DRBD: one with internal metadata, one with external ones."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from openssi.cluster.ha.failover_settings import INTERNAL, Copy
from openssi.core.boot_record import LINUX, pack_boot_record
from openssi_build.lab.small_members import FURTHER, MIB, SIZE_MIB
from openssi_build.upstream import chroot

COPIES = (Copy(1, "PARTUUID=53534901-01"), Copy(2, "PARTUUID=53534902-01", "PARTUUID=53534902-02"))
FURTHER_COPIES = tuple(Copy(n, f"PARTUUID=5353491{n}-01", f"PARTUUID=5353491{n}-02", FURTHER) for n in (1, 2))
_COPY_MIB = SIZE_MIB + 1  # with room for internal metadata
_METADATA_MIB = 4  # of the partition for external ones
_PARTITIONS = ((2048, _COPY_MIB * 2048), ((1 + _COPY_MIB) * 2048, _METADATA_MIB * 2048))


def make_mirrored_disks(
    session: chroot.Chroot, directory: Path, content: Path, copies: Sequence[Copy] = COPIES
) -> dict[int, Path]:
    """Return the disks of both nodes, by number: the first one has ``content``, which DRBD copies to the empty one."""
    return {copy.node: _make_disk(session, directory, copy, content if copy.node == 1 else None) for copy in copies}


def _make_disk(session: chroot.Chroot, directory: Path, copy: Copy, content: Path | None) -> Path:
    """Return the disk of a node: with ``content``, and metadata that say that it is complete, or empty."""
    first, second = (session.path / f"srv/partition{number}" for number in (1, 2))
    first.write_bytes((content.read_bytes() if content else b"").ljust(_COPY_MIB * MIB, b"\0"))
    second.write_bytes(bytes(_METADATA_MIB * MIB))
    metadata = first if copy.metadata == INTERNAL else second
    program = ["drbdmeta", "--force", "0", "v08", f"/srv/{metadata.name}", copy.metadata_index]
    session.run([*program, "create-md"])
    if content:
        session.run([*program, "set-gi", "1234567890ABCDE0:0:0:0:1:1"])
    signature = copy.disk.removeprefix("PARTUUID=")[:8]
    table = pack_boot_record(b"", LINUX, _PARTITIONS, signature=int(signature, 16))
    disk = directory / f"disk{signature}.img"
    disk.write_bytes(table.ljust(MIB, b"\0") + first.read_bytes() + second.read_bytes() + bytes(MIB))
    return disk
