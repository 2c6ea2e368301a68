"""The last moves of running jobs: a file for each home node, on the shared root."""

from __future__ import annotations

import json
import time
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from openssi.core import files

COMMAND = "usr/bin/migrate"
_DIRECTORY = "var/lib/openssi/moves"
_LOCK = "run/openssi-migrate/moves.lock"
_KEPT = 50


@dataclass(frozen=True)
class Move:
    """The job ``pid`` of the node ``home`` went from ``source`` to ``target``. ``when`` is Unix time, ``memory`` in bytes."""

    when: float
    pid: int
    name: str
    uid: int
    home: int
    source: int
    target: int
    why: str
    memory: int = 0
    pause_s: float = 0.0

    @property
    def line(self) -> str:
        """The move in words; a process chooses its own name."""
        name = "".join(letter if letter.isprintable() else "?" for letter in self.name)
        when = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(self.when))
        return f"{when} {name} ({self.pid}) moved from node {self.source} to {self.target}: {self.why}"

    def as_json(self) -> dict[str, Any]:
        """Return its fields."""
        return asdict(self)


def record_move(root: Path, move: Move) -> None:
    """Add ``move`` to the file of its home, which is this node."""
    path = root / _DIRECTORY / f"{move.home}.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    with files.lock_file(root / _LOCK):
        files.write_file(path, json.dumps([one.as_json() for one in (*_read_file(path), move)][-_KEPT:]) + "\n")


def read_moves(root: Path) -> list[Move]:
    """Return the last moves of all nodes' jobs, oldest first."""
    return sorted(
        (move for path in (root / _DIRECTORY).glob("*.json") for move in _read_file(path)), key=lambda move: move.when
    )


def _read_file(path: Path) -> list[Move]:
    """Return the moves in ``path``, without the fields of a newer release; none if it is damaged."""
    with suppress(OSError, ValueError, TypeError):
        records = json.loads(path.read_text())
        return [Move(**{key: record[key] for key in record if key in Move.__dataclass_fields__}) for record in records]
    return []
