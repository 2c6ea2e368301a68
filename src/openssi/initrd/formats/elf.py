"""What the kernel and the dynamic linker read of an ELF file to start it: see elf(5). Sections may be stripped."""

from __future__ import annotations

import struct
from typing import NamedTuple

from openssi.core.errors import Error

MAGIC = b"\x7fELF"
_PT_LOAD, _PT_DYNAMIC, _PT_INTERP = 1, 2, 3
_DT_NEEDED, _DT_STRTAB, _DT_RPATH, _DT_RUNPATH = 1, 5, 15, 29


class Linkage(NamedTuple):
    """The dynamic linker, the names of the libraries, and their directories with colons; all are empty for a static program."""

    linker: str
    needed: list[str]
    run_path: str


def parse_linkage(image: bytes, where: str) -> Linkage:
    """Return the linkage of the ELF file ``image``; Error naming ``where`` if it is broken, or not 64-bit little-endian."""
    if not image.startswith(MAGIC + b"\x02\x01"):
        raise Error(f"{where}: expected a 64-bit little-endian program")
    try:
        return _parse(image)
    except (struct.error, LookupError, ValueError, OverflowError):
        raise Error(f"{where}: broken ELF file", hint="install it again") from None


def _parse(image: bytes) -> Linkage:
    table, size, count = struct.unpack_from("<Q14xHH", image, 32)
    # Of each program header: type, offset in the file, address in memory, size in the file.
    headers = [struct.unpack_from("<I4xQQ8xQ", image, table + size * i) for i in range(count)]
    if any(length and offset + length > len(image) for _, offset, _, length in headers):
        raise ValueError
    segments = {kind: image[offset : offset + length] for kind, offset, _, length in headers if kind != _PT_LOAD}
    entries = list(struct.iter_unpack("<qQ", segments.get(_PT_DYNAMIC, b"")))
    loaded = [header[1:] for header in headers if header[0] == _PT_LOAD]

    def read_string(index: int) -> str:
        address = dict(entries)[_DT_STRTAB] + index
        (start,) = (offset + address - base for offset, base, length in loaded if base <= address < base + length)
        return image[start : image.index(0, start)].decode()

    needed, run_path, rpath = (
        [read_string(value) for kind, value in entries if kind == tag] for tag in (_DT_NEEDED, _DT_RUNPATH, _DT_RPATH)
    )
    return Linkage(segments.get(_PT_INTERP, b"").partition(b"\0")[0].decode(), needed, ":".join(run_path or rpath))
