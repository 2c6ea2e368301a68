"""Sections of 64-bit little-endian ELF files, and what the dynamic linker reads in them: see elf(5)."""

from __future__ import annotations

import struct

from openssi.core.errors import Error

MAGIC = b"\x7fELF"
DT_NEEDED, DT_RPATH, DT_RUNPATH = 1, 15, 29


def read_elf_section(image: bytes, section: bytes, where: str) -> bytes | None:
    """Return the content of ``section``, None if ``image`` has none; Error naming ``where`` if it is no such ELF file."""
    if image[:4] != MAGIC:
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
    return None


def _slice(image: bytes, offset: int, length: int) -> bytes:
    if offset + length > len(image):
        raise IndexError
    return image[offset : offset + length]


def list_dynamic_strings(image: bytes, tag: int, where: str) -> list[str]:
    """Return the values of ``tag`` in the dynamic section, none for a static program; Error as read_elf_section()."""
    entries, strings = (read_elf_section(image, name, where) or b"" for name in (b".dynamic", b".dynstr"))
    try:
        starts = [start for kind, start in struct.iter_unpack("<qQ", entries) if kind == tag]
        return [strings[start : strings.index(0, start)].decode() for start in starts]
    except (struct.error, ValueError):
        raise Error(f"{where}: broken ELF dynamic section") from None
