"""The .modinfo section of kernel modules: .ko, .ko.xz, .ko.zst and .ko.gz files.

Not by the program modinfo: a process takes 42 ms for e1000.ko.xz, this module 16 ms, and an initrd has dozens of modules.
"""

from __future__ import annotations

import struct
from pathlib import Path

from openssi.core.compression import decompress_file
from openssi.core.errors import Error

# Bytes; a real module is far smaller.
_LARGEST = 256 << 20


def read_module(path: Path) -> bytes:
    """Return the ELF image of the module ``path``, decompressed by its suffix; raises Error if the stream is broken."""
    return decompress_file(path, limit=_LARGEST)


def parse_modinfo(image: bytes, where: str) -> dict[str, list[str]]:
    """Return ``.modinfo`` of the ELF ``image`` as values by key, in file order; raises Error if it is not a module.

    The section is a run of NUL-ended ``key=value`` strings (include/linux/module.h); ELF64 as in elf(5).
    """
    section = _section(image, b".modinfo", where)
    values: dict[str, list[str]] = {}
    for entry in section.split(b"\0"):
        key, equals, value = entry.partition(b"=")
        if equals:
            values.setdefault(key.decode("ascii", "replace"), []).append(value.decode("utf-8", "replace"))
    return values


def _section(image: bytes, section: bytes, where: str) -> bytes:
    if image[:4] != b"\x7fELF":
        raise Error(f"{where}: not an ELF file")
    if image[4:6] != b"\x02\x01":
        raise Error(f"{where}: not a 64-bit little-endian ELF file")
    try:
        (table,) = struct.unpack_from("<Q", image, 40)
        size, count, names = struct.unpack_from("<HHH", image, 58)
        # Of each section header: the offsets of name and content, and the size.
        headers = [struct.unpack_from("<I20xQQ", image, table + size * i) for i in range(count)]
        strings = _slice(image, *headers[names][1:])
        for name, offset, length in headers:
            if strings[name : name + len(section) + 1] == section + b"\0":
                return _slice(image, offset, length)
    except (struct.error, IndexError, OverflowError):
        raise Error(f"{where}: broken ELF section table") from None
    raise Error(f"{where}: no {section.decode()} section: not a kernel module")


def _slice(image: bytes, offset: int, length: int) -> bytes:
    if offset + length > len(image):
        raise IndexError
    return image[offset : offset + length]
