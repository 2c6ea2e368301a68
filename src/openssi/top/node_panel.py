"""The nodes on the screen: a row of bars for each, or where these do not fit, a grid with eight columns for each."""

from __future__ import annotations

from collections.abc import Sequence

from openssi.cluster.membership import serf
from openssi.top.choices import Choices
from openssi.top.look import Line, Look, Piece
from openssi.top.snapshot import DIRECTOR, INIT, ROOT, NodeRow

HEADING = "bold reverse"
_CELL = 8
_LEVELS = "▁▂▃▄▅▆▇"  # a full block would merge with the row above
_FIGURES, _COLOURS = ("cpu", "memory", "pressure"), ("green", "cyan", "magenta")
_FULL = 0.9
_SHORT_STATES = {
    serf.UP: " ? ", serf.COMINGUP: "cmg", serf.SHUTDOWN: "sht", serf.GOINGDOWN: "gng",
    serf.UCLEANUP: "DWN", serf.DOWN: "DWN", serf.NEVERUP: " - ",
}  # fmt: skip


def count_grid_columns(width: int) -> int:
    """Return the number of nodes in a row of the grid."""
    return max(1, width // _CELL)


def draw_table(nodes: Sequence[NodeRow], choices: Choices, look: Look, width: int, *, is_old: bool) -> list[Line]:
    """Return the heading and a line for each node."""
    names = min(16 if width >= 100 else 10, max([4, *(len(node.name) for node in nodes)]))
    roles = max([5, *(len(_list_roles(node)) for node in nodes)])
    bar = max(0, (width - names - roles - 16) // 3 - 7)
    titles = {name: mark_order(name, choices.node_order, unless="node") for name in _FIGURES}
    heading = f"NODE {'NAME':{names}} {'STATE':9} {'ROLES':{roles}}" + "".join(
        f"  {t:{bar + 5}}" for t in titles.values()
    )
    lines: list[Line] = [[(heading.ljust(width), HEADING)]]
    for node in nodes:
        chosen = "reverse" if node.number == choices.node else ""
        state = _name_state(node)
        line = [
            (f"{node.number:4} {look.fit(node.name, names)}", f"bold {chosen}"),
            (f" {state:9} ", _style_state(node)),
            (_list_roles(node).ljust(roles), "yellow"),
        ]
        for index, part in enumerate(node.parts if node.load else ()):
            is_estimate = index == 0 and node.load is not None and node.load.busy is None
            line += _draw_bar(part, bar, _style_part(part, index, is_old), look, is_estimate=is_estimate)
        lines.append(line)
    return lines


def draw_grid(
    nodes: Sequence[NodeRow], choices: Choices, look: Look, size: tuple[int, int], *, is_old: bool
) -> list[Line]:
    """Return at most the lines of ``size``: the legend, or the selected node in full, and the page of the grid that has it."""
    width, height = size
    columns = count_grid_columns(width)
    page = columns * max(1, height - 1)
    place = next((index for index, node in enumerate(nodes) if node.number == choices.node), None)
    first = (place or 0) // page * page
    shown = nodes[first : first + page]
    if place is None:
        count = "NODES" if len(shown) == len(nodes) else f"{len(shown)} OF {len(nodes)} NODES"
        order = "" if choices.node_order == "node" else f" by {choices.node_order}"
        figures = [(f" {name} ", f"{HEADING} {colour}") for name, colour in zip(_FIGURES, _COLOURS, strict=True)]
        marks = f"{'' if look.unicode else '(0-9)'} R root  I init  D director  d drained"
        lines: list[Line] = [[(f"{count}{order}:", HEADING), *figures, (marks.ljust(width), HEADING)]]
    else:
        lines = [[(_describe_node(nodes[place]).ljust(width), HEADING)]]
    for start in range(0, len(shown), columns):
        row = shown[start : start + columns]
        lines.append([piece for node in row for piece in _draw_cell(node, choices, look, is_old)])
    return lines


def mark_order(name: str, order: str, *, unless: str = "") -> str:
    """Return the title of the column ``name``, with a star if it gives the ``order``."""
    return name.upper() + ("*" if name == order != unless else "")


def _draw_bar(part: float | None, length: int, style: str, look: Look, *, is_estimate: bool) -> list[Piece]:
    full, empty = "▇·" if look.unicode else "#."
    filled = round((part or 0) * length)
    figure = "-" if part is None else f"{'~' if is_estimate else ''}{part:.0%}"
    return [("  ", ""), (full * filled, style), (empty * (length - filled), "dim"), (f"{figure:>5}", "")]


def _draw_cell(node: NodeRow, choices: Choices, look: Look, is_old: bool) -> list[Piece]:
    marks = [letter for role, letter in ((ROOT, "R"), (INIT, "I"), (DIRECTOR, "D")) if role in node.roles]
    mark = marks[0] if marks else "d" if node.drained else " " if look.unicode else ":"
    cell = [(f"{node.number:3}", "reverse" if node.number == choices.node else "")]
    cell.append((mark, "bold yellow" if mark.isalpha() else ""))
    if node.state != serf.UP or node.load is None:
        return [*cell, (_SHORT_STATES[node.state], _style_state(node)), (" ", "")]
    levels = _LEVELS if look.unicode else "0123456789"
    for index, part in enumerate(node.parts):
        glyph = "-" if part is None else levels[min(len(levels) - 1, int(part * len(levels)))]
        cell.append((glyph, _style_part(part, index, is_old)))
    return [*cell, (" ", "")]


def _describe_node(node: NodeRow) -> str:
    parts = [
        f"{name} {part:.0%}" for name, part in zip(("cpu", "mem", "psi"), node.parts, strict=True) if part is not None
    ]
    return "  ".join(filter(None, [f"{node.number} {node.name}", _name_state(node), _list_roles(node), *parts]))


def _list_roles(node: NodeRow) -> str:
    return ",".join([*node.roles, *(["drained"] if node.drained else [])])


def _name_state(node: NodeRow) -> str:
    return "UP silent" if node.state == serf.UP and node.load is None else node.state


def _style_state(node: NodeRow) -> str:
    if node.state in serf.LIVING:
        return "green" if node.state == serf.UP and node.load else "bold yellow"
    return "dim" if node.state == serf.NEVERUP else "bold red"


def _style_part(part: float | None, index: int, is_old: bool) -> str:
    """Busy processors are what a cluster is for; full memory and waiting are not."""
    return "dim" if is_old else "red" if index and (part or 0) >= _FULL else _COLOURS[index]
