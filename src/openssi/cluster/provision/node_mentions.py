"""The administrator's files that name nodes by number: another machine may get the number of a node that was removed."""

from __future__ import annotations

import stat
from collections.abc import Iterator
from pathlib import Path

from openssi.cluster.config import fstab, services
from openssi.cluster.etc.changes import FileChange
from openssi.cluster.ha import bmc
from openssi.core.files import read_text_or_empty


def forget_changes(root: Path, number: int) -> list[FileChange]:
    """Return the changes that take node ``number`` out of the files that name it; a file without it is left out."""
    changes = []
    for path in (*fstab.TABLES, services.OWN, str(bmc.BOARDS)):
        place = root / path
        if not place.exists():
            continue
        old = place.read_bytes().decode(errors="surrogateescape")
        new = _text_without_node(path, old, number)
        if new != old:
            changes.append(FileChange(path, new, mode=stat.S_IMODE(place.stat().st_mode)))
    return changes


def list_hardware_lines(root: Path, number: int) -> Iterator[str]:
    """Yield file and number of each line for a disk or the board of node ``number``, but for the root and what moves with it."""
    for path in (*fstab.TABLES, str(bmc.BOARDS)):
        for index, line in enumerate(read_text_or_empty(root / path).splitlines(keepends=True), 1):
            entries = fstab.parse_fstab(line) if path == "etc/fstab" else []
            is_shared = any(entry.moves or entry.point == "/" for entry in entries)
            if not is_shared and _text_without_node(path, line, number).split() != line.split():
                yield f"/{path}: line {index}"


def _text_without_node(path: str, text: str, number: int) -> str:
    if path == services.OWN:
        return services.drop_node_from_rules(text, number)
    if path in fstab.TABLES:
        return fstab.drop_node_from_table(text, number, fstab.TABLES[path])
    return "".join(line for line in text.splitlines(keepends=True) if line.split()[:1] != [str(number)])
