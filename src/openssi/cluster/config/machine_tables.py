"""The one reader of tables of machines: typed, saved by a spreadsheet, or the clustertab of any release.

Columns are known by a header, and without one by the form of each cell.
"""

from __future__ import annotations

import csv
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from openssi.cluster.config import clustertab
from openssi.cluster.config.clustertab import Node
from openssi.core.errors import Error, file_error
from openssi.core.network.addresses import find_mac
from openssi.core.text import edited_files

Rows = list[tuple[int, list[str]]]  # the cells of each line, after its number
_SEPARATORS = "\t;,| "  # of two that fit equally well, the first
_ADDRESS = re.compile(r"([0-9]+(?:\.[0-9]+){2,})(?:/[0-9]+)?")
_NUMBER = re.compile(r"0*([0-9]+)(?:[.,]0+)?")  # a spreadsheet may format it
# A line with this is a machine, however mistyped, and never a title.
_MACHINE = re.compile(
    r"(?i)(\w\w?[-:]){4}\w|\w{4}\.\w{4}\.\w|\b(?=[a-z]*[0-9])[0-9a-fo]{10,}\b|[0-9]E\+[0-9]|([0-9]+\.){3}[0-9]"
)
# Titles in lower case, without blanks and signs.
_TITLES = {
    "number": r"(node)?(number|num|no|nr|id)",
    "mac": r"(node|host|nic|eth|boot|pxe|interconnect)?[0-9]*(mac|hardware|hw|ethernet|physical)(ad+r(es+e?)?)?[0-9]*",
    "ip": r"(node|host|interconnect)?(ip(v4)?(ad+r(es+e?)?)?|ad+r(es+e?)?)",
    "nodename": r"(node|host|machine|server|computer)?name|host",
    "node": r"node|machine|server",  # a number or a name
    "protocol": r"boot|(boot)?prot(ocol)?",
    "init": r"init(node|flag)?",
    "device": r"(boot)?device",
}
_BMC = re.compile(r"(?i)(?<![a-z])(bmc|ipmi|ilo|i?drac|mgmt|management)")
_FAILED = re.compile(r"#(N/A|NV|[A-Z]{3,}[!?]|DIV/0!)(?![\w/])")  # a formula of the spreadsheet, and no comment
_WORDS = {"mac": "MAC", "ip": "address", "nodename": "name"}
_HINT = "a line has a MAC, and may have number, address and name; a header names the columns"


@dataclass(frozen=True)
class Machine:
    """One line of a table, unchecked; a value that it does not give is empty."""

    line: int
    mac: str
    number: str = ""
    ip: str = ""
    nodename: str = ""
    protocol: str = ""
    init: str = ""
    device: str = ""


def name_table(path: Path) -> str:
    """Return what messages call the table ``path``."""
    return "standard input" if str(path) == "-" else str(path)


def read_machine_table(path: Path, say: Callable[[str], None] = lambda _: None) -> list[Machine]:
    """Return the machines in the file ``path``, or on standard input for ``-``; Error as from parse_machine_table()."""
    where = name_table(path)
    try:
        content = sys.stdin.buffer.read() if str(path) == "-" else path.read_bytes()
    except FileNotFoundError:
        raise Error(f"{where}: no such file", hint="expected a table of machines") from None
    except OSError as problem:
        raise file_error(problem, "expected a table of machines") from None
    if content.startswith((b"PK\3\4", b"\xd0\xcf\x11\xe0")):
        raise Error(f"{where}: a workbook", hint="save the sheet as CSV")
    return parse_machine_table(edited_files.decode_text(content, where, edited_files.ANYWHERE), where, say)


def read_table_nodes(path: Path, say: Callable[[str], None] = lambda _: None) -> list[Node]:
    """Return the machines in ``path`` as nodes, sorted by number; Error names a line without number or address, or a faulty one."""
    lines, where = [], name_table(path)
    for row in read_machine_table(path, say):
        if not row.number or not row.ip:
            raise Error(f"{where}: line {row.line}: no {'address' if row.number else 'node number'}")
        lines.append((row.line, [row.number, row.ip, row.mac, row.protocol or "P", row.init or "0", row.device or "-"]))
    return clustertab.parse_node_lines(lines, where)


def parse_machine_table(text: str, where: str, say: Callable[[str], None] = lambda _: None) -> list[Machine]:
    """Return the machines in the table ``text``; ``say`` gets a line about the columns that are not read.

    Error names ``where`` and the line that is no machine, or has a cell whose meaning is not clear.
    """
    separator, rows = max(((sign, list(_split_rows(text, sign, where))) for sign in _SEPARATORS), key=_rate_rows)
    for line, cells in rows:
        # csv reads on to the next quote. A cell of several lines may hold a note or MACs, but no further machine.
        if any(_is_machine([rest]) and not _is_macs(cell) for cell in cells for rest in cell.split("\n")[1:]):
            raise Error(f"{where}: line {line}: a quote is not closed")
    first = next((at for at, (_, cells) in enumerate(rows) if _is_machine(cells) or _is_numbered(cells)), len(rows))
    if first == len(rows):
        raise Error(f"{where}: no node", hint=_HINT)
    header_at = next((at for at in reversed(range(first)) if "mac" in map(_find_kind, rows[at][1])), None)
    titles = [] if header_at is None else rows[header_at][1]
    body = [row for row in rows[first if header_at is None else header_at :] if row[1] != titles]
    if separator == " " and not _is_aligned(titles, body, separator):
        titles = _join_titles(titles)
    kinds = _name_columns(titles, body, where, say) if _is_aligned(titles, body, separator) else []
    for line, cells in () if kinds else rows[:first]:
        if _BMC.search(words := " ".join(cells)) and re.search(r"(?i)mac\b|\bip\b", words):
            hint = "separate the columns by commas, and call the node's own MAC and IP"
            raise Error(
                f"{where}: line {line}: the columns of the BMC cannot be told from those of the node", hint=hint
            )
    machines = []
    for line, cells in body:
        try:
            machines.append(_make_machine(line, _sort_by_title(cells, kinds) if kinds else _sort_by_form(cells)))
        except ValueError as problem:
            raise Error(f"{where}: line {line}: {problem}", hint=_HINT) from None
    return machines


def _split_rows(text: str, separator: str, where: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the lines with cells, without comments, rules and empty lines."""
    lines = [
        "" if re.match(r'\s*"?#(?![ \t]*"?[\t;,|]\s*"?\w)', line) and not _FAILED.match(line.lstrip(' \t"')) else line
        for line in text.split("\n")
    ]
    if separator == " ":
        lines = [" ".join(_cut_comment(line).split()) for line in lines]
    reader = csv.reader((f"{line}\n" for line in lines), delimiter=separator, skipinitialspace=True)
    start = 1
    try:
        for row in reader:
            cells = _drop_comment([cell.strip(" \t\n\u00a0\u200b\u202f") for cell in row], separator)
            if any(re.search(r"\w", cell) for cell in cells):
                yield start, cells
            start = reader.line_num + 1
    except csv.Error as problem:
        raise Error(f"{where}: line {start}: {problem}", hint=_HINT) from None


def _cut_comment(line: str) -> str:
    if not _is_machine(line.replace('"', "").split()):
        return line  # a header may have # as a title
    return line[: next((at for at, sign in enumerate(line) if sign == "#" and not _FAILED.match(line, at)), None)]


def _drop_comment(cells: list[str], separator: str) -> list[str]:
    """Return ``cells`` up to a comment. In a spreadsheet, # may be a title or part of a cell, so it ends the last cell alone."""
    if any(map(_FAILED.fullmatch, cells)):
        return cells
    if cells[:1] == ["#"] and "mac" not in map(_find_kind, cells):
        return []
    if separator == "\t" and _is_machine(cells) and not any(re.fullmatch(r"#\S*", cell) for cell in cells[:-1]):
        cells = cells[: next((at for at, cell in enumerate(cells) if cell.startswith("# ")), len(cells))]
    if cells and _is_machine(cells):
        cells[-1] = re.sub(r"(?s)(^|\s+)#.*", "", cells[-1])
    return cells


def _rate_rows(reading: tuple[str, Rows]) -> tuple[int, int]:
    """Return how well a separator fits: the lines in which it finds a MAC, then whether each cell is one value."""
    rows = [cells for _, cells in reading[1] if any(map(_is_macs, cells))]
    joined = sum(
        not _is_macs(cell) and any(_ADDRESS.fullmatch(word) or find_mac(word) for word in words)
        for cells in rows
        for cell in cells
        if len(words := cell.split()) > 1
    )
    titled = any("mac" in map(_find_kind, cells) and len(cells) > 1 for _, cells in reading[1])
    return len(rows), 0 if titled and reading[0] != " " else -joined


def _is_machine(cells: Sequence[str]) -> bool:
    return any(_is_macs(cell) or _MACHINE.search(cell) for cell in cells)


def _is_numbered(cells: Sequence[str]) -> bool:
    return re.fullmatch(r"[0-9]{1,3}", cells[0]) is not None


def _split_macs(cell: str) -> list[str]:
    return [cell] if find_mac(cell) else re.split(r"\s*[,;\n]\s*", cell)


def _is_macs(cell: str) -> bool:
    return all(map(find_mac, _split_macs(cell)))


def _find_kind(title: str) -> str:
    word = "number" if title == "#" else re.sub(r"\(.*\)|[\W_]", "", title.lower())
    return next(
        (kind for kind, pattern in _TITLES.items() if re.fullmatch(pattern, word) and not _BMC.search(title)), ""
    )


def _join_titles(words: list[str]) -> list[str]:
    """Return the header ``words`` with "MAC Address" and the like as one title, if it has a column that is not read.

    By their form, the VLAN and the port in a switch's table would be number and name.
    """
    titles = re.findall(r"(?i)(?:mac|ip|hardware|physical) address(?!\S)|host name(?!\S)|\S+", " ".join(words))
    return words if all(map(_find_kind, titles)) else titles


def _is_aligned(titles: list[str], body: Rows, separator: str) -> bool:
    """Return True if ``titles`` stand above their cells. Between blanks, a title may be two words and no cell is empty."""
    if separator == " " and any(len(cells) != len(titles) for _, cells in body):
        return False
    pairs = (pair for _, cells in body for pair in zip(titles, cells, strict=False))
    return any(_find_kind(title) == "mac" and _is_macs(cell) for title, cell in pairs)


def _name_columns(titles: list[str], body: Rows, where: str, say: Callable[[str], None]) -> list[str]:
    """Return the field of Machine for each of ``titles``, "" for a column that is not read."""
    kinds = [_find_kind(title) for title in titles]
    used = [any(cell not in ("", "-") for _, cells in body for cell in cells[at : at + 1]) for at in range(len(titles))]
    if unknown := [title or f"column {at + 1}" for at, title in enumerate(titles) if used[at] and not kinds[at]]:
        say(f"{where}: not read: {', '.join(map(repr, unknown))} (the titles that count: number, MAC, address, name)")
    return kinds


def _sort_by_title(cells: list[str], kinds: list[str]) -> Iterator[tuple[str, str]]:
    for cell in filter(None, cells[len(kinds) :]):
        raise ValueError(f"'{cell}': more cells than the header has titles")
    for kind, cell in zip(kinds, cells, strict=False):
        if kind and cell not in ("", "-"):
            yield ("number" if _NUMBER.fullmatch(cell) else "nodename") if kind == "node" else kind, cell


def _sort_by_form(cells: list[str]) -> Iterator[tuple[str, str]]:
    cells = [cell for cell in cells if cell not in ("", "-")]
    if len(cells) in (5, 6) and cells[3].upper() in ("P", "E") and cells[4] in ("0", "1"):  # a clustertab
        yield from zip(("protocol", "init", "device"), cells[3:], strict=False)
        del cells[3:]
    # Beside a MAC with colons, twelve letters from a to f are a name.
    colons = any(":" in cell and _is_macs(cell) for cell in cells)
    for cell in cells:
        if ":" in cell or (_is_macs(cell) and not colons):
            yield "mac", cell
        elif _ADDRESS.fullmatch(cell):
            yield "ip", cell
        else:
            yield "number" if _NUMBER.fullmatch(cell) else "nodename", cell


def _make_machine(line: int, cells: Iterator[tuple[str, str]]) -> Machine:
    pairs = list(cells)
    macs = [mac for kind, cell in pairs if kind == "mac" for mac in _split_macs(cell)]
    for _, cell in pairs:
        if _FAILED.fullmatch(cell):
            raise ValueError(f"'{cell}': a formula of the spreadsheet has failed")
        if re.fullmatch(r"[0-9][.,0-9]*E\+(09|[1-9][0-9]+)", cell):
            raise ValueError(f"'{cell}': the spreadsheet has made a number of the MAC; format that column as text")
    if not macs:
        raise ValueError(f"no MAC in '{' '.join(cell for _, cell in pairs)}': expected such as 52:54:00:12:34:56")
    values: dict[str, str] = {}
    for kind, cell in pairs:
        if kind == "mac":
            continue
        if kind in values:
            raise ValueError(f"'{values[kind]}' and '{cell}': expected one {_WORDS.get(kind, kind)}")
        form = {"number": _NUMBER, "ip": _ADDRESS}.get(kind)
        values[kind] = match[1] if form and (match := form.fullmatch(cell)) else cell
    return Machine(line, ",".join(find_mac(mac) or mac for mac in macs), **values)
