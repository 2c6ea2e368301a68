"""/etc/clustertab: one line a node, six columns separated by tabs, in the format of OpenSSI 1.x.

The columns are number, address on the interconnect, MAC (or several with commas: any of these cards boots the node), network boot protocol (P = PXE, E = Etherboot), init flag
(1 for a node that can be the init node, else 0), local boot device or ``-``. ``#`` begins a comment.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

from openssi.core.errors import Error
from openssi.core.network.addresses import parse_ipv4, parse_macs
from openssi.core.text import edited_files

HIGHEST = 125
HEADER = "# number\taddress\tMAC\tboot\tinit\tdevice\n"
_COLUMNS = 6
_DEVICE = re.compile(r"/dev/[A-Za-z0-9][\w/.:@+-]*|(LABEL|UUID|PARTUUID|PARTLABEL)=[\w.:@+-]+", re.ASCII)


@dataclass(frozen=True)
class Node:
    """One line of the table, checked: ``ip`` and ``mac`` are in their canonical form."""

    number: int
    ip: str
    mac: str
    protocol: str = "P"
    initnode: bool = False
    bootdev: str | None = None

    def __post_init__(self) -> None:
        """Raise ValueError for a value that the table can't hold."""
        parse_node_number(str(self.number))
        if parse_ipv4(self.ip) != self.ip or parse_macs(self.mac) != self.mac:
            raise ValueError(f"not canonical: {self.ip} {self.mac}")
        check_boot_protocol(self.protocol)
        if self.bootdev is not None:
            check_boot_device(self.bootdev)

    @property
    def line(self) -> str:
        """The node's line of the table, with its newline."""
        init = str(int(self.initnode))
        return "\t".join([str(self.number), self.ip, self.mac, self.protocol, init, self.bootdev or "-"]) + "\n"


def parse_node_number(text: str) -> int:
    """Return ``text`` as a node number; ValueError unless it is 1 to 125."""
    if not re.fullmatch(r"[1-9][0-9]{0,2}", text) or int(text) > HIGHEST:
        raise ValueError(f"node number '{text}': expected 1 to {HIGHEST}")
    return int(text)


def check_boot_protocol(text: str) -> str:
    """Return the boot protocol ``text``, P or E; ValueError for anything else."""
    if text not in ("P", "E"):
        raise ValueError(f"boot protocol '{text}': expected P (PXE) or E (Etherboot)")
    return text


def check_boot_device(text: str) -> str:
    """Return ``text`` if it names a boot device by a path below /dev or by LABEL=, UUID= …; ValueError otherwise."""
    if not _DEVICE.fullmatch(text) or ".." in text.split("/"):
        raise ValueError(f"device '{text}': expected /dev/… or LABEL=… or UUID=…")
    return text


def parse_clustertab(text: str, where: str = "clustertab", check: Callable[[Node], None] | None = None) -> list[Node]:
    """Return the nodes of the table ``text``, sorted by number; Error names ``where`` and the line of the first fault.

    ``check`` may refuse a node by a ValueError.
    """
    return parse_node_lines(edited_files.split_lines(text), where, check)


def parse_node_lines(
    lines: Iterable[tuple[int, list[str]]], where: str, check: Callable[[Node], None] | None = None
) -> list[Node]:
    """Return the nodes of ``lines``, each a line number with the table's columns, as parse_clustertab() does."""
    nodes: dict[int, Node] = {}
    taken: dict[str, int] = {}
    for line_number, columns in lines:
        try:
            node = _parse_columns(columns)
            for value in (
                f"number {node.number}",
                f"address {node.ip}",
                *(f"MAC {mac}" for mac in node.mac.split(",")),
            ):
                if value in taken:
                    raise ValueError(f"{value} is taken by line {taken[value]}")
                taken[value] = line_number
            if check:
                check(node)
        except ValueError as problem:
            raise Error(f"{where}: line {line_number}: {problem}") from None
        nodes[node.number] = node
    return [nodes[key] for key in sorted(nodes)]


def _parse_columns(columns: list[str]) -> Node:
    if len(columns) == _COLUMNS - 1:  # OpenSSI 1.x leaves the device empty
        columns = [*columns, "-"]
    if len(columns) != _COLUMNS:
        raise ValueError(f"{len(columns)} columns: expected number, address, MAC, P or E, 1 or 0, device or -")
    if columns[4] not in ("0", "1"):
        raise ValueError(f"init flag '{columns[4]}': expected 1 or 0")
    return Node(
        number=parse_node_number(columns[0]),
        ip=parse_ipv4(columns[1]),
        mac=parse_macs(columns[2]),
        protocol=check_boot_protocol(columns[3].upper()),
        initnode=columns[4] == "1",
        bootdev=None if columns[5] == "-" else check_boot_device(columns[5]),
    )


def read_clustertab(path: Path) -> list[Node]:
    """Return the nodes in the file ``path``, sorted by number; Error when it is missing or a line is faulty."""
    try:
        return parse_clustertab(edited_files.read_edited_text(path), str(path))
    except FileNotFoundError:
        raise Error(f"{path}: no such file", hint="not a cluster yet: run ssi-create") from None


def normalize_clustertab(text: str, where: str = "clustertab") -> str:
    """Return the table ``text`` with each line that a shell would read differently spelled as Node.line; comments are kept."""
    for node in parse_clustertab(text, where):
        if not re.search(r"(?m)^[ \t]*" + r"[ \t]+".join(map(re.escape, node.line.split())) + r"(?![^ \t\n])", text):
            text = _replace_line(text, node.number, node.line)
    return text


def put_node_line(text: str, node: Node) -> str:
    """Return the table ``text`` with the line of ``node``: in its old line's place, else at the end; comments are kept."""
    if any(other.number == node.number for other in parse_clustertab(text)):
        return _replace_line(text, node.number, node.line)
    gap = "" if not text or text.endswith("\n") else "\n"
    return text + gap + node.line


def drop_node_line(text: str, number: int) -> str:
    """Return the table ``text`` without the line of node ``number``."""
    return _replace_line(text, number, "")


def _replace_line(text: str, number: int, new: str) -> str:
    """Return the table ``text`` with ``new`` in place of the line of node ``number``; its comment stays with ``new``."""
    parse_clustertab(text)
    lines = re.findall(r"[^\n]*\n|[^\n]+", text)
    for line_number, columns in edited_files.split_lines(text):
        if columns[0] == str(number):
            _, mark, comment = lines[line_number - 1].rstrip().partition("#")
            lines[line_number - 1] = f"{new.rstrip()}\t#{comment}\n" if new and mark else new
    return "".join(lines)
