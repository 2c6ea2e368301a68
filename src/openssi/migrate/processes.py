"""Processes as /proc describes them (proc(5)). Every function raises OSError for a process that has ended."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

PINNED = "OPENSSI_PINNED"  # in the environment of what onnode -p starts
_PF_EXITING = 4
_UNIT = re.compile(r"/openssi-job-(\d+)-(\d+)-\w+\.service(/|$)")


@dataclass(frozen=True)
class Process:
    """The process ``pid``; each file is read once."""

    pid: int

    @property
    def path(self) -> Path:
        """Its directory in /proc."""
        return Path(f"/proc/{self.pid}")

    def read(self, name: str) -> str:
        """Return the text of one of its files."""
        return os.fsdecode((self.path / name).read_bytes())

    @cached_property
    def _stat(self) -> tuple[str, list[str]]:
        head, _, rest = self.read("stat").rpartition(")")
        return head.partition("(")[2], rest.split()

    @cached_property
    def status(self) -> dict[str, str]:
        """The lines of its file status."""
        return parse_fields(self.read("status"))

    @property
    def name(self) -> str:
        """Its short name, as ps prints it."""
        return self._stat[0]

    @property
    def label(self) -> str:
        """Name and number, for messages."""
        return f"{self.name} ({self.pid})"

    @property
    def state(self) -> str:
        """A letter as in ps(1)."""
        return self._stat[1][0]

    @property
    def is_ending(self) -> bool:
        """True from the moment at which it begins to exit, as read now; it raises nothing."""
        with suppress(OSError):
            return bool(Process(self.pid).field("flags") & _PF_EXITING)
        return True

    def field(self, name: str) -> int:
        """Return a number of its file stat, by its name in proc_pid_stat(5); times are in clock ticks."""
        places = {
            "ppid": 1,
            "pgrp": 2,
            "session": 3,
            "tty_nr": 4,
            "tpgid": 5,
            "flags": 6,
            "utime": 11,
            "stime": 12,
            "starttime": 19,
        }
        return int(self._stat[1][places[name]])

    @property
    def uids(self) -> list[int]:
        """Its real, effective, saved and filesystem user."""
        return [int(word) for word in self.status["Uid"].split()]

    @property
    def memory(self) -> int:
        """The bytes that a checkpoint would have."""
        return sum(int(self.status.get(name, "0").split()[0]) for name in ("RssAnon", "RssShmem", "VmSwap")) * 1024

    @cached_property
    def threads(self) -> list[int]:
        """The numbers of its threads, its own included."""
        return sorted(int(path.name) for path in (self.path / "task").iterdir())

    @cached_property
    def cgroup(self) -> str:
        """Its control group in the unified hierarchy, with a slash at the start."""
        return f"\n{self.read('cgroup')}".partition("\n0::")[2].removesuffix("\n")

    @property
    def job(self) -> tuple[int, int] | None:
        """Home node and number of the job that it belongs to, if that has moved here."""
        unit = _UNIT.search(self.cgroup)
        return (int(unit[1]), int(unit[2])) if unit else None

    @property
    def title(self) -> str:
        """Its command line."""
        return self.read("cmdline").replace("\0", " ").strip() or self.name

    def has_variable(self, name: str) -> bool:
        """Return True if it was started with the variable ``name``."""
        return f"\0{name}=" in f"\0{self.read('environ')}"


def parse_fields(text: str) -> dict[str, str]:
    """Return the values of lines such as ``Name: value``."""
    return {name.strip(): value.strip() for name, _, value in (line.partition(":") for line in text.split("\n"))}


def list_processes() -> Iterator[Process]:
    """Yield every process of this node."""
    return (Process(int(path.name)) for path in Path("/proc").iterdir() if path.name.isdecimal())


def list_children(parent: Process) -> list[Process]:
    """Return the children of all threads of ``parent``."""
    numbers: list[str] = []
    for thread in parent.threads:
        with suppress(FileNotFoundError, ProcessLookupError):
            numbers += parent.read(f"task/{thread}/children").split()
    return [Process(int(number)) for number in numbers]


def list_tree(pid: int) -> list[Process]:
    """Return the process ``pid``, then all its descendants; those that end meanwhile may be among them."""
    first = Process(pid)
    tree = [first, *list_children(first)]
    for process in tree:
        if process is not first:
            with suppress(FileNotFoundError, ProcessLookupError):
                tree += list_children(process)
    return tree
