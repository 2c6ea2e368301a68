"""Our lines in files that belong to the administrator: a block between two marks, added and removed again."""

from __future__ import annotations

import re
from collections.abc import Sequence

from openssi.core.errors import Error

BEGIN = "# openssi begin: made from /etc/clustertab, edits up to the end mark are lost"
END = "# openssi end"
_LOCAL = re.compile(r"127\.0\.1\.1\s")
_PARKED = "# openssi: "


def remove_block(text: str, where: str) -> str:
    """Return ``text`` without our block; Error names ``where`` and the line when only one mark is there."""
    lines = text.splitlines(keepends=True)
    marks = [i for i, line in enumerate(lines) if line.rstrip("\n") in (BEGIN, END)]
    if not marks:
        return text
    if len(marks) != 2 or lines[marks[0]].rstrip("\n") != BEGIN:
        raise Error(
            f"{where}: line {marks[0] + 1}: expected one '# openssi begin' with one '# openssi end' after it",
            hint="remove the odd mark by hand",
        )
    return "".join(lines[: marks[0]] + lines[marks[1] + 1 :])


def put_block(text: str, lines: Sequence[str], where: str) -> str:
    """Return ``text`` with ``lines`` as our block, in its old place, else at the end."""
    block = "".join(line + "\n" for line in (BEGIN, *lines, END))
    plain = remove_block(text, where)
    start = text.find(BEGIN + "\n")
    if start >= 0:
        return plain[:start] + block + plain[start:]
    gap = "" if not plain or plain.endswith("\n") else "\n"
    return plain + gap + block


def restore_text(current: str, original: str, where: str) -> str:
    """Return ``current`` without our block; exactly ``original`` if nothing else has changed since."""
    plain = remove_block(current, where)
    return original if plain == remove_block(put_block(original, (), where), where) else plain


def park_hostname(hosts: str, name: str) -> str:
    """Return the text of /etc/hosts with Debian's ``127.0.1.1 NAME`` line turned into a comment.

    On a shared root that line would resolve ``name`` to the asking node itself on every node.
    """
    return "".join(
        _PARKED + line if _LOCAL.match(line) and name in _names(line) else line
        for line in hosts.splitlines(keepends=True)
    )


def unpark_hostname(hosts: str) -> str:
    """Return the text of /etc/hosts with the lines restored that park_hostname() turned into comments."""
    parked = re.compile(re.escape(_PARKED) + _LOCAL.pattern)
    lines = hosts.splitlines(keepends=True)
    return "".join(line.removeprefix(_PARKED) if parked.match(line) else line for line in lines)


def parked_names(hosts: str, name: str) -> list[str]:
    """Return all names of the machine ``name`` by its parked line, the full name first; without one, just ``name``."""
    for line in hosts.splitlines():
        if line.startswith(_PARKED) and name in _names(line.removeprefix(_PARKED)):
            return _names(line.removeprefix(_PARKED))
    return [name]


def _names(line: str) -> list[str]:
    return line.partition("#")[0].split()[1:]
