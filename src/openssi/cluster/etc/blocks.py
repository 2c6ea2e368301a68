"""Our lines in files that belong to the administrator: a block between two marks, added and removed again."""

from __future__ import annotations

import re
from collections.abc import Sequence
from ipaddress import ip_address

from openssi.core.errors import Error

BEGIN = "# openssi begin: made from /etc/clustertab, edits up to the end mark are lost"
END = "# openssi end"
_DEBIANS = "127.0.1.1"  # the address that Debian's installer gives the machine's name
_LOCALHOST = re.compile(r"(?i)localhost[46]?(\.|$)|ip6-")
_REST = "  # openssi: the line above without the name of a node"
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
    """Return the text of /etc/hosts with each line that gives ``name`` a loopback address turned into a comment.

    On a shared root such a line would resolve ``name`` to the asking node itself on every node. Its other names, such as
    localhost, get a new line below it.
    """
    lines = []
    for line in hosts.splitlines(keepends=True):
        if own := _own_names(line, name):
            others = [other for other in _names(line) if other not in own]
            rest = f"{line.split()[0]}\t{' '.join(others)}{_REST}\n" if others else ""
            lines.append(_PARKED + line.removesuffix("\n") + "\n" + rest)
        else:
            lines.append(line)
    return "".join(lines)


def unpark_hostname(hosts: str) -> str:
    """Return the text of /etc/hosts as it was before park_hostname(); a new line stays if it has been given further names."""
    lines = []
    parked: list[str] = []
    for line in hosts.splitlines(keepends=True):
        plain = line.removeprefix(_PARKED)
        if not is_loopback_line(plain):
            lines.append(line)
        elif _REST not in plain:
            lines.append(plain)
            parked = _names(plain)
        elif not set(_names(plain)) <= set(parked):
            lines.append(plain.replace(_REST, ""))
    return "".join(lines)


def parked_names(hosts: str, name: str) -> list[str]:
    """Return all names of the machine ``name`` by its parked lines, in their order; without one, just ``name``."""
    parked = [line.removeprefix(_PARKED) for line in hosts.splitlines() if line.startswith(_PARKED)]
    names = [own for line in parked for own in _own_names(line, name)]
    return list(dict.fromkeys(name if own.lower() == name.lower() else own for own in [*names, name]))


def is_loopback_line(line: str) -> bool:
    """Return True if ``line`` of /etc/hosts begins with a loopback address."""
    try:
        return ip_address(line.split()[0]).is_loopback
    except (IndexError, ValueError):
        return False


def _own_names(line: str, name: str) -> list[str]:
    """Return the names of the machine ``name`` on a loopback ``line``: short and full, and on Debian's line its aliases, too."""
    if not is_loopback_line(line):
        return []
    names, lower = _names(line), name.lower()  # names are the same in either case (RFC 4343)
    short = lower.partition(".")[0]
    own = [other for other in names if other.lower() in (lower, short) or other.lower().startswith(f"{lower}.")]
    if line.split()[0] == _DEBIANS:
        own = names if own else []
    elif not {lower, short} & {other.lower() for other in own}:
        own = []  # a blocked host of another domain
    return [other for other in own if not _LOCALHOST.match(other)]


def _names(line: str) -> list[str]:
    return line.partition("#")[0].split()[1:]
