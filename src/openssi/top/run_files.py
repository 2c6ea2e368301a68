"""What this node knows in /run/ssi, read through a descriptor: while the root filesystem is away, a path from / may hang."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path, PurePath
from typing import Generic, TypeVar

from openssi.cluster.config import configuration
from openssi.cluster.membership import load_figures, serf
from openssi.cvip import cvip_state
from openssi.top import process_reports

_Content = TypeVar("_Content")


class _RunFile(Generic[_Content]):
    """The ``content`` of one file, parsed again when it was replaced; ``empty`` while it is missing or forbidden."""

    def __init__(self, directory: int, path: str, parse: Callable[[str], _Content], empty: _Content) -> None:
        self._directory, self._name, self._parse, self._empty = directory, PurePath(path).name, parse, empty
        self._stamp: tuple[int, int] | None = None
        self.content = empty
        self.is_forbidden = False

    def refresh(self) -> None:
        """Read it if it has changed; a damaged one leaves the content as it was."""
        try:
            descriptor = os.open(self._name, os.O_RDONLY, dir_fd=self._directory)
        except (FileNotFoundError, PermissionError) as problem:
            self.content, self._stamp, self.is_forbidden = self._empty, None, isinstance(problem, PermissionError)
            return
        with os.fdopen(descriptor, "rb") as stream, suppress(ValueError, KeyError, TypeError):
            status, self.is_forbidden = os.fstat(descriptor), False
            if (stamp := (status.st_ino, status.st_mtime_ns)) != self._stamp:
                self.content, self._stamp = self._parse(stream.read().decode()), stamp


class RunFiles:
    """The members, loads, processes and director as of the last refresh(); Error unless this is a node whose membership runs."""

    def __init__(self, root: Path) -> None:
        self.own = configuration.require_node_number(root)
        serf.read_members(root)
        self._directory = os.open((root / serf.MEMBERS).parent, os.O_RDONLY | os.O_DIRECTORY)
        self.members = _RunFile[dict[int, serf.Member]](self._directory, serf.MEMBERS, serf.parse_members, {})
        self.loads = _RunFile[dict[int, load_figures.Load]](
            self._directory, load_figures.FILE, load_figures.parse_loads, {}
        )
        self.reports = _RunFile[dict[int, process_reports.ProcessReport]](
            self._directory, process_reports.FILE, process_reports.parse_reports, {}
        )
        self.director = _RunFile[int | None](
            self._directory, cvip_state.FILE, lambda text: json.loads(text)["director"], None
        )
        self.is_heard = False  # by the daemon, at the last request

    def refresh(self) -> None:
        """Read what has changed."""
        for file in (self.members, self.loads, self.reports, self.director):
            file.refresh()

    def ask_for_processes(self) -> None:
        """Have all nodes report their busiest processes for the next seconds."""
        try:
            door = os.open(PurePath(process_reports.DOOR).name, os.O_WRONLY | os.O_NONBLOCK, dir_fd=self._directory)
        except OSError:
            self.is_heard = False
            return
        with suppress(BlockingIOError, BrokenPipeError):  # full: others have asked
            os.write(door, b"\n")
        os.close(door)
        self.is_heard = True
