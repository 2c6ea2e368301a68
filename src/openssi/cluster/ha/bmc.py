"""The management boards that switch the power of nodes: /cluster/etc/failover-power, with a line for each node.

``NODE ipmi ADDRESS[:PORT] USER PASSWORD``, ``NODE redfish URL USER PASSWORD`` or ``NODE command PROGRAM``, then
``power-s=SECONDS`` and ``answer-s=SECONDS`` if wanted; root alone may read it.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import takewhile
from pathlib import Path

from openssi.cluster.ha import named_programs
from openssi.cluster.remote import parallel_commands
from openssi.core import run
from openssi.core.errors import Error
from openssi.core.text import edited_files
from openssi.initrd.formats import elf

BOARDS = Path("cluster/etc/failover-power")
IN_IMAGE = "etc/failover.power"
AGENT = "/usr/share/openssi/failover/layer/usr/sbin/fence_power"
_PROGRAMS = {"ipmi": "/usr/bin/ipmitool", "redfish": "/usr/bin/curl"}
_WORDS = {"ipmi": "ADDRESS USER PASSWORD", "redfish": "URL USER PASSWORD", "command": "PROGRAM"}
_BY_ADDRESS = re.compile(r"(https?://)?(\d{1,3}\.){3}\d{1,3}(:\d+)?(/|$)")
_COMMENT = r"(?m)(?P<free>^[ \t]*#.*|[ \t]#[ \t].*)"
POWER_S, ANSWER_S = 60, {"ipmi": 2, "redfish": 20, "command": 60}  # the defaults of the agent
_LONGEST_S = {"power-s": 3600, "answer-s": 600}
# The answers that one question or order takes: an IPMI session has a dozen, Redfish may search the system or redirect.
_ANSWERS = {"ipmi": 12, "redfish": 2, "command": 1}
_SPARE_S = 20  # for the agent's pauses, on a busy node


@dataclass(frozen=True)
class Board:
    """The management board of a ``node``: its ``kind``, the words that follow in the file, and the timeouts that it sets."""

    node: int
    kind: str
    words: tuple[str, ...]
    power_s: int | None = None
    answer_s: int | None = None

    @property
    def line(self) -> str:
        """The line of the file."""
        timeouts = {"power-s": self.power_s, "answer-s": self.answer_s}
        settings = [f"{name}={seconds}" for name, seconds in timeouts.items() if seconds]
        return " ".join([str(self.node), self.kind, *self.words, *settings]) + "\n"

    @property
    def status_timeout_s(self) -> int:
        """The time after which the agent's ``status`` counts as hung: it asks twice."""
        return self._two_requests_s + _SPARE_S

    @property
    def switch_timeout_s(self) -> int:
        """The same for ``off``, ``on`` and Pacemaker's ``reboot``: an order and a question may begin just before power-s ends."""
        return self.status_timeout_s + (self.power_s or POWER_S) + self._two_requests_s

    @property
    def cycle_timeout_s(self) -> int:
        """The same for ``fence_power reboot NODE``, which also waits for a late power-off, and for the power-on."""
        return 3 * self.switch_timeout_s

    @property
    def _two_requests_s(self) -> int:
        return 2 * _ANSWERS[self.kind] * (self.answer_s or ANSWER_S[self.kind])


def read_boards(root: Path) -> list[Board]:
    """Return the boards by node; Error names a wrong line."""
    path = root / BOARDS
    if not path.exists():
        return []
    if path.stat().st_mode & 0o077:
        raise Error(f"{path}: other users can read the passwords", hint=f"chmod 600 {path}")
    boards: dict[int, Board] = {}
    for at, text in enumerate(edited_files.read_edited_text(path, _COMMENT).split("\n"), 1):
        if not text.strip() or text.lstrip().startswith("#"):
            continue
        board = _parse_board(text.split(), f"{path}:{at}")
        if board.node in boards:
            raise Error(f"{path}:{at}: {board.node}: expected the number of a node, once each")
        boards[board.node] = board
    return [boards[number] for number in sorted(boards)]


def _parse_board(fields: Sequence[str], where: str) -> Board:
    number, kind, *rest = fields if fields[1:] else [*fields, ""]
    count = len(_WORDS.get(kind, "").split())
    if kind not in _WORDS or len(rest) < count:
        forms = ", ".join(f"{name} {more}" for name, more in _WORDS.items())
        raise Error(f"{where}: expected the number of a node, and one of: {forms}")
    if not (number.isascii() and number.isdecimal()):
        raise Error(f"{where}: {number}: expected the number of a node, once each")
    if kind in _PROGRAMS and not _BY_ADDRESS.match(rest[0]):
        raise Error(
            f"{where}: {rest[0]}: expected an IPv4 address: host names cannot be resolved while the root filesystem is down"
        )
    if kind == "command" and not rest[0].startswith("/"):
        raise Error(f"{where}: {rest[0]}: expected an absolute path")
    if kind == "ipmi" and "/" in rest[0]:
        raise Error(f"{where}: {rest[0]}: expected ADDRESS[:PORT]")
    # A comment begins only here: a password may begin with its sign.
    timeouts = _parse_timeouts(takewhile(lambda word: not word.startswith("#"), rest[count:]), kind, where)
    return Board(int(number), kind, tuple(rest[:count]), timeouts.get("power-s"), timeouts.get("answer-s"))


def _parse_timeouts(words: Iterable[str], kind: str, where: str) -> dict[str, int]:
    timeouts: dict[str, int] = {}
    for word in words:
        name, _, value = word.partition("=")
        if name not in _LONGEST_S:  # not shown: it may be the rest of a password
            raise Error(
                f"{where}: expected only power-s=SECONDS and answer-s=SECONDS after {_WORDS[kind]}",
                hint="no field can contain a space",
            )
        if name in timeouts or not re.fullmatch("[1-9][0-9]{0,3}", value) or int(value) > _LONGEST_S[name]:
            raise Error(f"{where}: {word}: expected {name}=SECONDS once, a whole number from 1 to {_LONGEST_S[name]}")
        timeouts[name] = int(value)
    return timeouts


def check_member_boards(root: Path, members: Collection[int]) -> None:
    """Call check_boards() with the boards of the ``members``."""
    check_boards(members, [board for board in read_boards(root) if board.node in members])


def check_boards(members: Collection[int], boards: Iterable[Board]) -> None:
    """Raise Error unless each of the ``members`` hears from each of the ``boards`` that its node is on.

    None asks its own: the engine does not, and a board that shares a port with its machine is out of reach from there.
    """
    for board in boards:
        others = [number for number in members if number != board.node]
        for answer in parallel_commands.run_on_nodes(
            others, [AGENT, "status", str(board.node)], timeout=max(run.PATIENCE_S, board.status_timeout_s)
        ):
            if answer.status != 0:
                text = answer.output.decode(errors="replace").strip().removeprefix(f"fence_power: node {board.node}: ")
                text = text or f"no answer of {board.kind} {board.words[0]}"
                raise Error(
                    f"node {answer.number}: cannot control the power of node {board.node}: {text}",
                    hint="see ha-fencing in the manual",
                )
            if b"off" in answer.output.splitlines():  # it would count as fenced at once
                raise Error(
                    f"node {board.node}: {board.kind} {board.words[0]} says that it is off",
                    hint=f"if it runs, /{BOARDS} lists the BMC of another machine",
                )


def list_board_programs(boards: Iterable[Board], root: Path | None = None) -> list[str]:
    """Return the programs that switch ``boards``, for the memory of the members; with ``root``, also those that commands name.

    Error if other users cannot read one of those. One that is not installed is left out: a script may only look for it.
    """
    boards = list(boards)
    programs = {_PROGRAMS[board.kind] for board in boards if board.kind in _PROGRAMS}
    commands = {board.words[0] for board in boards if board.kind == "command"}
    if root:
        programs.update(path for command in sorted(commands) for path in _list_named(root, command, commands))
    return sorted(programs)


def _list_named(root: Path, command: str, commands: set[str]) -> Iterator[str]:
    """Yield the programs that ``command`` names, but for the ``commands``: those are packed with the passwords."""
    script = root / command.lstrip("/")
    content = script.read_bytes() if script.is_file() else b""
    if not content.startswith(elf.MAGIC):
        for path in sorted(named_programs.find_named_programs(named_programs.strip_comments(content)) - commands):
            if (root / path.lstrip("/")).is_file():
                named_programs.require_public_program(root, script, path)
                yield path
