"""The .modinfo section of kernel modules: .ko, .ko.xz, .ko.zst and .ko.gz files.

Not by the program modinfo: a process takes 42 ms for e1000.ko.xz, this module 16 ms, and an initrd has dozens of modules.
"""

from __future__ import annotations

from pathlib import Path

from openssi.core.compression import decompress_file
from openssi.core.elf import read_elf_section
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
    section = read_elf_section(image, b".modinfo", where)
    if section is None:
        raise Error(f"{where}: no .modinfo section: not a kernel module")
    values: dict[str, list[str]] = {}
    for entry in section.split(b"\0"):
        key, equals, value = entry.partition(b"=")
        if equals:
            values.setdefault(key.decode("ascii", "replace"), []).append(value.decode("utf-8", "replace"))
    return values
