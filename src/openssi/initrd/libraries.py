"""The shared libraries that programs need inside a boot image.

Not by ldd(1): it follows /etc/ld.so.cache and this machine's processor, and so names files that the linker in the image never finds.
It also cannot read a tree of unpacked packages.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from openssi.core.errors import Error
from openssi.core.platforms import Architecture
from openssi.initrd.formats import elf


def read_with_libraries(root: Path, names: Iterable[str], platform: Architecture) -> dict[str, bytes]:
    """Return the content of the files ``names``, their libraries and the linker, by absolute path in the system ``root``.

    Error names a library that is in none of the directories that ld.so(8) searches without its cache.
    """
    standard = [f"/lib/{platform.triplet}", "/lib"]
    pending = [(name, standard) for name in names]
    contents: dict[str, bytes] = {}
    while pending:
        name, inherited = pending.pop()
        if name in contents:
            continue
        image = contents[name] = _read_file(root, name)
        if not image.startswith(elf.MAGIC):
            continue
        linkage = elf.parse_linkage(image, name)
        if linkage.linker:
            pending.append((linkage.linker, standard))
        directories = [*_expand_run_path(linkage.run_path, name), *inherited]
        for library in linkage.needed:
            if library != platform.linker:
                pending.append((_find_library(root, library, directories, name), directories))
    return contents


def _read_file(root: Path, name: str) -> bytes:
    path = (root / name.lstrip("/")).resolve()
    if not path.is_relative_to(root.resolve()):
        raise Error(f"{name}: a symbolic link leads out of {root}")
    return path.read_bytes()


def _expand_run_path(run_path: str, name: str) -> list[str]:
    text = run_path.replace("${ORIGIN}", "$ORIGIN").replace("$ORIGIN", str(Path(name).parent))
    return [directory for directory in text.split(":") if directory.startswith("/")]


def _find_library(root: Path, library: str, directories: list[str], user: str) -> str:
    for directory in directories:
        name = os.path.normpath(Path(directory, library))
        if (root / name.lstrip("/")).is_file():
            return name
    raise Error(
        f"{user}: needs {library}, which is not in {', '.join(dict.fromkeys(directories))}",
        hint="install its package, or link it into one of these",
    )
