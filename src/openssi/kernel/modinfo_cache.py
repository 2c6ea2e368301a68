"""The .modinfo of a kernel's modules, kept in a file: reading it means decompressing the module."""

from __future__ import annotations

import json
import zlib
from pathlib import Path

from openssi.core import files
from openssi.kernel.modules import Modules

_FIELDS = ("alias", "firmware")


def _hash(content: bytes) -> bytes:
    return b"%08x" % zlib.crc32(content)


class ModinfoCache:
    """Fields of .modinfo by module; ``directory`` keeps them by size and time of the module's file, None keeps nothing."""

    def __init__(self, kernel: Modules, directory: Path | None) -> None:
        self._kernel = kernel
        self._file = directory / f"modinfo-{kernel.version}.json" if directory else None
        self._known: dict[str, dict[str, list[str]]] = {}
        self._by_name: dict[str, dict[str, list[str]]] = {}
        self._changed = False
        if self._file is not None and self._file.is_file():
            digest, _, content = self._file.read_bytes().partition(b"\n")
            if digest == _hash(content):
                self._known = json.loads(content)

    def read_field(self, name: str, field: str) -> list[str]:
        """Return the values of ``field`` (alias or firmware) of module ``name``."""
        if name not in self._by_name:
            path = self._kernel.path(name)
            status = path.stat()
            key = f"{path} {status.st_size} {status.st_mtime_ns}"
            if key not in self._known:
                fields = self._kernel.requests(name)
                self._known[key] = {field: fields[field] for field in _FIELDS if field in fields}
                self._changed = True
            self._by_name[name] = self._known[key]
        return self._by_name[name].get(field, [])

    def save(self) -> None:
        """Write the cache file if a module was read that it did not have."""
        if self._file is not None and self._changed:
            content = json.dumps(self._known, sort_keys=True).encode()
            files.write_cache_file(self._file, _hash(content) + b"\n" + content)
            self._changed = False
