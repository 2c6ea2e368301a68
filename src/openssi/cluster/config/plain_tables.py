"""fstab and its kin with each set of nodes as numbers between colons, which the fstab module and lines-here read."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from openssi.cluster.config import fstab
from openssi.cluster.config.stored_sets import StoredSets
from openssi.core import files
from openssi.core.errors import Error

NOBODY = "0"  # in the place of a faulty set: the line is no node's
_NODES = re.compile(r"((?:^|,)(?:x-ssi\.)?node=)([^,]*)")
# What follows a comma in 2,3 or 2,node[4-5] or 2,@init, and is no mount option; lines-here has the same.
_STRAY = re.compile(r",((?:node)?[0-9@\[][^,=]*)(?=,|$)")


def read_plain_table(root: Path, name: str = "etc/fstab") -> str:
    """Return the table ``name`` of fstab.TABLES with plain sets, line for line; "" if there is none."""
    sets = StoredSets(root)
    return "\n".join(spell_line(line, fstab.TABLES[name], sets)[0] for line in _read_lines(root, name))


def list_table_faults(root: Path, name: str) -> Iterator[str]:
    """Yield file, line and cause for each line of the table ``name`` that no node gets, because its set is faulty."""
    sets = StoredSets(root)
    for number, line in enumerate(_read_lines(root, name), 1):
        if fault := spell_line(line, fstab.TABLES[name], sets)[1]:
            yield f"/{name}: line {number}: no node uses this line: {fault}"


def _read_lines(root: Path, name: str) -> list[str]:
    # Not by decode_text(): a path may be any bytes, and mount(8) reads the same file.
    return files.read_text_or_empty(root / name).removeprefix("\ufeff").replace("\r\n", "\n").split("\n")


def find_options(line: str, place: int) -> re.Match[str] | None:
    """Return the column ``place``, from 0, of ``line``; None if the line is a comment or shorter."""
    fields = list(re.finditer(r"\S+", line))
    return fields[place] if len(fields) > place and not fields[0][0].lstrip("\ufeff").startswith("#") else None


def spell_line(line: str, place: int, sets: StoredSets) -> tuple[str, str]:
    """Return ``line``, whose options are in column ``place``, with a plain set, and ""; or with NOBODY and the fault."""
    column = find_options(line, place)
    matches = list(_NODES.finditer(column[0])) if column else []
    if column is None or not matches:
        return line, ""
    options, match, fault = column[0], matches[-1], ""  # of two, the last one counts, as with mount's own options
    try:
        if stray := _STRAY.match(options, match.end()):
            raise Error(f"'{match[2]},{stray[1]}': a comma ends the option", hint="join nodes by colons: 2:3")
        nodes = "*" if match[2] == "*" else sets.spell_plainly(match[2])
    except Error as problem:
        nodes, fault = NOBODY, str(problem)
    start = column.start()
    return line[: start + match.start(2)] + nodes + line[start + match.end(2) :], fault


def spell_lines_of_node(text: str, place: int, sets: StoredSets, number: int) -> str:
    """Return the table ``text`` with plain sets in the lines that depend on node ``number``; the others stay as typed."""
    lines = text.split("\n")
    for at, line in enumerate(lines):
        column = find_options(line, place)
        if column and any(sets.depends_on(nodes, number) for _, nodes in _NODES.findall(column[0])):
            plain, fault = spell_line(line, place, sets)
            lines[at] = line if fault else plain
    return "\n".join(lines)
