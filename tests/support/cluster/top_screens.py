"""Trees with the files that ssi-top reads, and the real program on a terminal that pyte emulates."""

from __future__ import annotations

import fcntl
import json
import os
import pty
import select
import struct
import sys
import termios
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import pyte

from openssi.cluster.config import configuration
from openssi.cluster.config.clustertab import Node
from openssi.cluster.loadlevel import moves
from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.load_figures import Load
from openssi.core import files, run
from openssi.top import process_reports
from openssi.top.process_scan import BusyProcess
from support.tools import ROOT
from support.waiting import eventually

TOP = [sys.executable, str(ROOT / "node/tools/usr/bin/ssi-top")]
FRESH = 4e9  # a time of receipt that never gets old
PROCESSES = (
    BusyProcess(33412, 2, 1, "alice", "R", 0.98, 412_000, "./simulate --steps 100000"),
    BusyProcess(99140, 3, 3, "bob", "R", 0.61, 90_000, "cc1 -O2 parser.c"),
    BusyProcess(812, 3, 3, "root", "S", 0.04, 31_000, "serf agent"),
    BusyProcess(32901, 1, 1, "postgres", "S", 0.02, 1_300_000, "postgres -D /var/lib/postgresql"),
)


def make_tree(root: Path, count: int = 3, *, own: int = 1, down: Collection[int] = ()) -> Path:
    """Make ``root`` the tree of node ``own`` of ``count`` nodes with root failover; node 1 has all roles."""
    numbers = range(1, count + 1)
    names = {number: f"star{number}" for number in numbers} | {1: "sun", 2: "earth", 3: "mars"}
    table = [Node(n, f"10.0.0.{n}", f"52:54:00:00:00:{n:02x}", initnode=n < 3).line for n in numbers]
    history = [
        serf.Transition(1, "2026-01-05T10:00:00Z", 3, serf.NEVERUP, serf.UP, "reported by the node"),
        serf.Transition(2, "2026-01-05T11:00:00Z", 3, serf.UP, serf.UCLEANUP, "not reachable"),
        serf.Transition(3, "2026-01-05T11:00:01Z", 3, serf.UCLEANUP, serf.DOWN, "not reachable"),
        serf.Transition(4, "2026-01-05T12:00:00Z", 3, serf.DOWN, serf.UP, "reported by the node"),
    ]
    for path, text in {
        configuration.TABLE: "".join(table),
        configuration.NAME: "galaxy\n",
        configuration.SETTINGS: configuration.ClusterSettings("10.0.0.0/24", "10.0.0.254", root_failover=True).text,
        configuration.INITNODE: "1\n",
        serf.HISTORY: "".join(transition.line for transition in history),
        "run/ssi/nodenum": f"{own}\n",
        "run/ssi/cvip.json": '{"address": "192.0.2.1", "director": 1, "services": []}',
        **{f"cluster/node{number}/etc/nodename": f"{names[number]}\n" for number in numbers},
    }.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    os.utime(root / configuration.INITNODE, (1.7e9, 1.7e9))
    (root / "run/openssi-migrate").mkdir()
    moves.record_move(root, moves.Move(1.77e9, 33412, "simulate", 1000, 1, 1, 2, "asked by alice"))
    write_members(root, count, down=down)
    return root


def write_members(root: Path, count: int, *, down: Collection[int] = (), init: int = 1) -> None:
    """Write the members as serf reports them."""
    members = [
        {
            "status": "failed" if n in down else "alive",
            "tags": {"node": str(n), "role": "init" if n == init else "node"},
        }
        for n in range(1, count + 1)
    ]
    files.write_file(root / serf.MEMBERS, json.dumps({"members": members}), durable=False)


def make_load(number: int, when: float = FRESH) -> Load:
    """Return a load that differs from node to node."""
    busy, free, pressure = (number * 37 % 100 / 100, 4096 - number * 1000 % 4000, number * number * 3 % 50 / 100)
    return Load(number, 0.5, 4, 4, 4096, free, 60, "6.12", 50, when, pressure=pressure, has_pid_range=True, busy=busy)


def write_figures(root: Path, loads: Sequence[Load], processes: Sequence[BusyProcess] = PROCESSES) -> None:
    """Write what the daemon would."""
    reports = {
        load.number: process_reports.ProcessReport(load.when, False, [p for p in processes if p.node == load.number])
        for load in loads
    }
    files.write_file(root / process_reports.FILE, process_reports.format_reports(reports), durable=False)
    files.write_file(root / load_figures.FILE, load_figures.format_loads({load.number: load for load in loads}))


def environment(root: Path) -> dict[str, str]:
    """Return the variables of a user at an xterm, on the node with the tree ``root``."""
    return {"OPENSSI_ROOT": str(root), "PYTHONPATH": str(ROOT / "src"), "TERM": "xterm", "LC_ALL": "C.UTF-8"}


class EmulatedTerminal:
    """A program on a terminal of ``size``, columns and lines, which reports ``reported`` as its size; ``raw`` is all its output."""

    def __init__(
        self, argv: Sequence[str], env: Mapping[str, str], size: tuple[int, int], reported: tuple[int, int]
    ) -> None:
        self.screen = pyte.Screen(*size)
        self._stream = pyte.ByteStream(self.screen)
        self.raw = b""
        self.master, self.slave = pty.openpty()
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("4H", reported[1], reported[0], 0, 0))
        self.modes_before = termios.tcgetattr(self.slave)
        # It leads a new session, and so gets the terminal as its controlling one by opening it.
        words = ["sh", "-c", 'exec "$@" <>"$0" >&0 2>&0', os.ttyname(self.slave), *argv]
        self.process = run.start_program(words, env=env)

    def read_lines(self) -> list[str]:
        """Return the lines on the screen now."""
        with suppress(OSError):
            while select.select([self.master], [], [], 0.05)[0]:
                piece = os.read(self.master, 65536)
                self.raw += piece
                self._stream.feed(piece)
        return [line.rstrip() for line in self.screen.display]

    def wait(self, condition: Callable[[list[str]], object], event: str) -> list[str]:
        """Return the lines of the first screen that meets ``condition``."""
        try:
            return eventually(lambda: condition(lines := self.read_lines()) and lines, event, process=self.process)
        except AssertionError as problem:
            raise AssertionError("\n".join([str(problem), *self.read_lines()])) from None

    def expect(self, *texts: str, without: str = "\0") -> list[str]:
        """Return the lines of the first screen that has all ``texts``, and not ``without``."""
        return self.wait(
            lambda lines: all(t in "\n".join(lines) for t in texts) and without not in str(lines), str(texts)
        )

    def await_next_screen(self) -> list[str]:
        """Return the lines once the clock in the first one has gone on."""
        first = self.read_lines()[0]
        return self.wait(lambda lines: lines[0] != first, "the next screen")

    def type(self, keys: str) -> None:
        """Type ``keys``."""
        os.write(self.master, keys.encode())

    def resize(self, columns: int, lines: int) -> None:
        """Change the size of the window."""
        self.screen.resize(lines, columns)
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("4H", lines, columns, 0, 0))

    def is_restored(self) -> bool:
        """Return True if modes, cursor and wrapping are as they were."""
        self.read_lines()
        is_usual = not self.screen.cursor.hidden and pyte.modes.DECAWM in self.screen.mode
        return is_usual and termios.tcgetattr(self.slave) == self.modes_before


@contextmanager
def started_top(
    root: Path,
    size: tuple[int, int] = (80, 24),
    *,
    argv: Sequence[str] = TOP,
    reported: tuple[int, int] | None = None,
    **variables: str,
) -> Iterator[EmulatedTerminal]:
    """Yield the terminal of ssi-top on the tree ``root``."""
    terminal = EmulatedTerminal(argv, environment(root) | variables, size, reported or size)
    try:
        yield terminal
    finally:
        run.stop_program(terminal.process, grace=1)
        for descriptor in (terminal.master, terminal.slave):
            with suppress(OSError):
                os.close(descriptor)
