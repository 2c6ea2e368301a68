"""The management boards that switch the power of nodes: /cluster/etc/failover-power, with a line for each node.

``NODE ipmi ADDRESS[:PORT] USER PASSWORD``, ``NODE redfish URL USER PASSWORD`` or ``NODE command PROGRAM``; root alone may read it.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path

from openssi.cluster.remote import parallel_commands
from openssi.core import run
from openssi.core.errors import Error
from openssi.core.text import edited_files

BOARDS = Path("cluster/etc/failover-power")
IN_IMAGE = "etc/failover.power"
AGENT = "/usr/share/openssi/failover/layer/usr/sbin/fence_power"
_PROGRAMS = {"ipmi": "/usr/bin/ipmitool", "redfish": "/usr/bin/curl"}
_WORDS = {"ipmi": "ADDRESS USER PASSWORD", "redfish": "URL USER PASSWORD", "command": "PROGRAM"}
_BY_ADDRESS = re.compile(r"(https?://)?(\d{1,3}\.){3}\d{1,3}(:\d+)?(/|$)")
_COMMENT = r"(?m)(?P<free>^[ \t]*#.*|[ \t]#[ \t].*)"


@dataclass(frozen=True)
class Board:
    """The management board of a ``node``: its ``kind``, and the words that follow in the file."""

    node: int
    kind: str
    words: tuple[str, ...]

    @property
    def line(self) -> str:
        """The line of the file."""
        return " ".join([str(self.node), self.kind, *self.words]) + "\n"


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
        number, kind, *words = [*text.split(), ""][: max(2, len(text.split()))]
        count = len(_WORDS.get(kind, "").split())
        if words[count:] and words[count].startswith("#"):  # only here: a password may begin with it
            del words[count:]
        if kind not in _WORDS or len(words) != count:
            forms = ", ".join(f"{name} {more}" for name, more in _WORDS.items())
            raise Error(f"{path}:{at}: expected the number of a node, and one of: {forms}")
        if not number.isdecimal() or int(number) in boards:
            raise Error(f"{path}:{at}: {number}: expected the number of a node, once each")
        if kind in _PROGRAMS and not _BY_ADDRESS.match(words[0]):
            raise Error(
                f"{path}:{at}: {words[0]}: expected an IPv4 address: host names cannot be resolved while the root filesystem is down"
            )
        if kind == "command" and not words[0].startswith("/"):
            raise Error(f"{path}:{at}: {words[0]}: expected an absolute path")
        # Without a scheme, curl would send the password unencrypted.
        if kind in _PROGRAMS and words[0].startswith("http") != (kind == "redfish"):
            raise Error(
                f"{path}:{at}: {words[0]}: expected {'https://ADDRESS/…' if kind == 'redfish' else 'ADDRESS[:PORT]'}"
            )
        boards[int(number)] = Board(int(number), kind, tuple(words))
    return [boards[number] for number in sorted(boards)]


def check_boards(members: Collection[int], boards: Iterable[Board]) -> None:
    """Raise Error unless each of the ``members`` hears from each of the ``boards`` that its node is on.

    None asks its own: the engine does not, and a board that shares a port with its machine is out of reach from there.
    """
    for board in boards:
        others = [number for number in members if number != board.node]
        for answer in parallel_commands.run_on_nodes(
            others, [AGENT, "status", str(board.node)], timeout=run.PATIENCE_S
        ):
            if answer.status != 0:
                text = answer.output.decode(errors="replace").strip() or f"no answer of {board.kind} {board.words[0]}"
                raise Error(
                    f"node {answer.number}: cannot control the power of node {board.node}: {text}",
                    hint="see ha-fencing in the manual",
                )
            if b"off" in answer.output.splitlines():  # it would count as fenced at once
                raise Error(
                    f"node {board.node}: {board.kind} {board.words[0]} says that it is off",
                    hint=f"if it runs, /{BOARDS} lists the BMC of another machine",
                )


def list_board_programs(boards: Iterable[Board]) -> list[str]:
    """Return the programs that switch ``boards``, for the memory of the members."""
    return sorted({_PROGRAMS[board.kind] for board in boards if board.kind in _PROGRAMS})
