"""What each key does."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import TypeVar

from openssi.core.run import format_command
from openssi.top import actions, node_panel, screen
from openssi.top.choices import NODE_ORDERS, PROCESS_ORDERS, Choices
from openssi.top.process_scan import BusyProcess
from openssi.top.snapshot import Snapshot

ESCAPE = "\x1b"
_KEY = re.compile(r"\x1b(?:\[\[?[0-?]*[ -/]*[@-~]|O[@-~])|.", re.DOTALL)  # ECMA-48, and the Linux console's F1 to F5
_BEGUN = re.compile(r"\x1b(?:\[\[?[0-?]*[ -/]*|O)?\Z")
_NAMES = {
    "A": "up", "B": "down", "C": "right", "D": "left", "H": "home", "F": "end",
    "1~": "home", "4~": "end", "5~": "page-up", "6~": "page-down",
}  # fmt: skip
_STEPS = {"up": -1, "down": 1, "left": -1, "right": 1, "page-up": -10, "page-down": 10, "home": -(10**6), "end": 10**6}
_ENTER, _ERASE = ("\r", "\n"), ("\x7f", "\b")
_Item = TypeVar("_Item")


def split_keys(typed: str, *, is_complete: bool) -> tuple[list[str], str]:
    """Return the keys in ``typed``, and unless it ``is_complete``, a sequence at its end that a slow line has only begun."""
    begun = _BEGUN.search(typed)
    rest = begun[0] if begun else ""
    keys = [_NAMES.get(key[2:], key) for key in _KEY.findall(typed.removesuffix(rest))]
    return ([*keys, ESCAPE], "") if rest and is_complete else (keys, rest)


@dataclass
class _Question:
    """``accept`` gets the ``answer`` at Enter; for one that ``confirms``, at the key y."""

    text: str
    accept: Callable[[str], None]
    confirms: bool = False
    answer: str = ""


class Keys:
    """Changes ``choices`` by the keys, and gives each confirmed command to ``start``."""

    def __init__(self, choices: Choices, start: Callable[[Sequence[str]], None]) -> None:
        self._choices, self._start = choices, start
        self._question: _Question | None = None

    def press(self, key: str, snapshot: Snapshot, size: tuple[int, int]) -> bool:
        """Act on ``key``, pressed while ``snapshot`` was on a screen of ``size``; return False to quit."""
        choices = self._choices
        choices.message = ""
        if self._question:
            self._answer(self._question, key)
        elif choices.shows_help:
            choices.shows_help = False
        elif key == "q":
            return False
        elif key in ("m", "k", "K", "d"):
            self._propose(key, snapshot)
        else:
            self._change_view(key, snapshot, size)
        choices.prompt = self._question.text + self._question.answer if self._question else ""
        return True

    def _answer(self, question: _Question, key: str) -> None:
        if question.confirms or key in (*_ENTER, ESCAPE):
            self._question = None
            if key in (("y", "Y") if question.confirms else _ENTER):
                question.accept(question.answer)
        elif key in _ERASE:
            question.answer = question.answer[:-1]
        elif len(key) == 1 and key.isprintable():
            question.answer += key

    def _change_view(self, key: str, snapshot: Snapshot, size: tuple[int, int]) -> None:
        choices = self._choices
        nodes = [node.number for node in choices.list_nodes(snapshot)]
        if key in _STEPS and choices.node is not None:
            is_vertical = key in ("up", "down") and not screen.fits_table(snapshot, size[1])
            step = _STEPS[key] * (node_panel.count_grid_columns(size[0]) if is_vertical else 1)
            choices.node = _step(nodes, choices.node, step)
        elif key in _STEPS:
            processes = [(process.home, process.pid) for process in choices.list_processes(snapshot)]
            choices.process = _step(processes, choices.process, _STEPS[key])
        elif key == "\t":
            choices.node, choices.process = _step(nodes, None, 0) if choices.node is None else None, None
        elif key == "s" and choices.node is not None:
            choices.node_order = _follow(NODE_ORDERS, choices.node_order)
        elif key == "s":
            choices.process_order = _follow(PROCESS_ORDERS, choices.process_order)
        elif key == "/":
            self._question = _Question("filter: ", lambda text: setattr(choices, "filter", text.strip()))
        elif key == ESCAPE:
            choices.filter, choices.node, choices.process = "", None, None
        elif key in ("?", "h"):
            choices.shows_help = True

    def _propose(self, key: str, snapshot: Snapshot) -> None:
        choices = self._choices
        node = next((node for node in snapshot.nodes if node.number == choices.node), None)
        process = next((p for p in choices.list_processes(snapshot) if (p.home, p.pid) == choices.process), None)
        if snapshot.root_away_s:
            choices.message = "no command can start while the root filesystem is away"
        elif key == "d" and node:
            self._confirm(["ssi-service", "undrain" if node.drained else "drain", str(node.number)], node.name)
        elif key == "d":
            choices.message = "select a node first: Tab, then the arrow keys"
        elif key == "m" and node:
            self._confirm(["migrate", "--from", str(node.number)], node.name)
        elif process is None:
            choices.message = f"select a process first: {'Tab, then ' if node else ''}the arrow keys"
        elif key == "m":
            text = f"move {process.pid} to node (number, name, home; Enter for best): "
            self._question = _Question(text, lambda target: self._move(snapshot, process, target.strip() or "best"))
        else:
            words = ["kill", "-KILL"] if key == "K" else ["kill"]
            self._confirm(actions.address_process(snapshot, process, words), f"{process.user}: {process.command}")

    def _move(self, snapshot: Snapshot, process: BusyProcess, target: str) -> None:
        numbers = {word: str(node.number) for node in snapshot.nodes for word in (node.name, str(node.number))}
        if target not in ("home", "best", *numbers):
            self._choices.message = f"node {target}: not in this cluster"
            return
        words = ["migrate", target if target in ("home", "best") else numbers[target]]
        self._confirm(actions.address_process(snapshot, process, words), f"{process.user}: {process.command}")

    def _confirm(self, argv: Sequence[str], subject: str) -> None:
        """What another user has chosen comes last, so that it cannot pose as the question."""

        def start(_: str) -> None:
            self._choices.message = f"{format_command(argv)} ..."
            self._start(argv)

        self._question = _Question(f"run {format_command(argv)}? [y/N] ({subject})", start, confirms=True)


def _step(items: Sequence[_Item], current: _Item | None, step: int) -> _Item | None:
    """Return the item ``step`` places after ``current``; without that one, steps begin before the first."""
    place = items.index(current) if current in items else -1
    return items[max(0, min(len(items) - 1, place + step))] if items else None


def _follow(names: Iterable[str], current: str) -> str:
    cycle = list(names)
    return cycle[(cycle.index(current) + 1) % len(cycle)]
