"""The master boot record of a disk whose first partition is the active one.

Not by sfdisk: it computes cylinder, head and sector for a disk of 255 heads and 63 sectors (seen with 2.38), and an old
BIOS takes a USB stick's geometry from them, which then is not the one that the FAT filesystem was made with. Ours
has the values that mean "by logical block address alone".
"""

from __future__ import annotations

import struct
from collections.abc import Sequence

FAT16_LBA, LINUX = 0x0E, 0x83  # partition types
_BY_LBA = b"\xfe\xff\xff"
_CODE = 440  # bytes of boot code; the disk's signature follows


def pack_boot_record(
    code: bytes, kind: int, partitions: Sequence[tuple[int, int]], *, signature: int = 0x495353
) -> bytes:
    """Return the 512 bytes of sector 0: the boot ``code``, the disk's ``signature``, and up to four ``partitions`` of type ``kind``.

    Each is its first sector and its number of sectors.
    """
    table = b"".join(
        struct.pack("<B3sB3sII", 0 if place else 0x80, _BY_LBA, kind, _BY_LBA, *partition)
        for place, partition in enumerate(partitions)
    )
    return struct.pack(f"<{_CODE}sI2x64s", code, signature, table) + b"\x55\xaa"
