"""The administrator's files that name nodes by number: another machine may get the number of a node that was removed."""

from __future__ import annotations

import stat
from collections.abc import Iterator
from pathlib import Path

from openssi.cluster.config import fstab, plain_tables, services
from openssi.cluster.config.stored_sets import StoredSets
from openssi.cluster.etc.changes import FileChange
from openssi.cluster.ha import bmc
from openssi.core.files import read_text_or_empty
from openssi.core.text import edited_files


def forget_changes(root: Path, number: int) -> list[FileChange]:
    """Return the changes that take node ``number`` out of the files that name it; a file without it is left out."""
    changes = []
    for path in (*fstab.TABLES, services.OWN, str(bmc.BOARDS)):
        place = root / path
        if not place.exists():
            continue
        old = _read_text(root, path)
        new = _text_without_node(root, path, old, number)
        if new != old:
            changes.append(FileChange(path, new, mode=stat.S_IMODE(place.stat().st_mode)))
    return changes


def list_hardware_lines(root: Path, number: int) -> Iterator[str]:
    """Yield file and number of each line for a disk or the board of node ``number``, but for the root and what moves with it."""
    for path in (*fstab.TABLES, str(bmc.BOARDS)):
        for index, line in enumerate(_read_text(root, path).splitlines(keepends=True), 1):
            entries = fstab.parse_fstab(line) if path == "etc/fstab" else []
            is_shared = any(entry.moves or entry.point == "/" for entry in entries)
            if not is_shared and _text_without_node(root, path, line, number).split() != line.split():
                yield f"/{path}: line {index}"


def _read_text(root: Path, path: str) -> str:
    if path in fstab.TABLES:
        return read_text_or_empty(root / path)
    return edited_files.read_edited_text_or_empty(root / path, edited_files.ANYWHERE)


def _text_without_node(root: Path, path: str, text: str, number: int) -> str:
    if path == services.OWN:
        return services.drop_node_from_rules(text, number, root)
    if path in fstab.TABLES:
        place = fstab.TABLES[path]
        return fstab.drop_node_from_table(
            plain_tables.spell_lines_of_node(text, place, StoredSets(root), number), number, place
        )
    return "".join(line for line in text.splitlines(keepends=True) if line.split()[:1] != [str(number)])
