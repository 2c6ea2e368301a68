"""Watching the cluster: once, or live until the user quits. Once the live view has begun, its thread uses no path from /."""

from __future__ import annotations

import codecs
import errno
import os
import queue
import select
import signal
import termios
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from openssi.cluster.membership.load_figures import PERIOD_S
from openssi.core.errors import Error
from openssi.top import actions, keys, screen
from openssi.top.choices import Choices
from openssi.top.look import Look
from openssi.top.root_files import RootReader
from openssi.top.run_files import RunFiles
from openssi.top.snapshot import AWAY_S, Snapshot, take_snapshot
from openssi.top.terminal import INPUT, Terminal, measure_terminal

_REPORTS_S = 5.0  # for which one look waits for the processes of all nodes
_NAMES_S = 0.5  # for which the first screen waits for the root filesystem
_SEQUENCE_S = 0.2  # after which Esc is a key of its own
_ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
_REDRAW = "\x0c"


def watch_once(root: Path) -> Snapshot:
    """Return the cluster once all nodes that can have reported their processes, or after a few seconds.

    Error if this is no node, or the cluster's files are faulty.
    """
    run, reader = RunFiles(root), RootReader(root)
    run.ask_for_processes()
    end = time.monotonic() + _REPORTS_S
    reader.start(keeps_code=False)
    while not reader.has_read.wait(0.1) and reader.measure_wait() < AWAY_S:
        pass
    if reader.facts.problem:
        raise Error(reader.facts.problem)
    while True:
        run.ask_for_processes()
        run.refresh()
        snapshot = take_snapshot(run, reader.facts, reader.measure_wait(), time.time())
        # A release that sends no utilisation sends no processes.
        able = [node for node in snapshot.nodes if node.load and (node.load.busy is not None or node.number == run.own)]
        is_complete = all(node.reports_processes for node in able)
        if is_complete or run.reports.is_forbidden or not run.is_heard or time.monotonic() >= end:
            return snapshot
        time.sleep(0.2)


class LiveView:
    """The view of the tree ``root`` on our terminal, renewed every ``delay_s``; Error if this is no node."""

    def __init__(self, root: Path, choices: Choices, look: Look, delay_s: float) -> None:
        self._choices, self._look, self._delay_s = choices, look, delay_s
        self._woken, self._wake = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)  # takes the numbers of signals, and 0
        self._run, self._reader = RunFiles(root), RootReader(root, self._wake_up)
        self._keys = keys.Keys(choices, self._start_command)
        self._results: queue.SimpleQueue[str] = queue.SimpleQueue()
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._begun, self._begun_until = "", 0.0  # of a key's sequence
        self._terminal = Terminal()
        self._draw_at = self._ask_at = 0.0

    def watch(self) -> int:
        """Run until the user quits, and return 0, or until a signal ends it, and return 128 and its number."""
        for number in (*_ENDING, signal.SIGTSTP, signal.SIGCONT, signal.SIGWINCH):
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, lambda *_: None)
        signal.set_wakeup_fd(self._wake, warn_on_full_buffer=False)
        self._reader.start(keeps_code=True)
        self._reader.has_read.wait(_NAMES_S)
        try:
            with self._terminal:
                while (status := self._take_turn()) is None:
                    pass
        except (OSError, termios.error) as problem:
            if problem.args[0] not in (errno.EIO, errno.EINTR):
                raise
            return 128 + signal.SIGHUP
        return status

    def _take_turn(self) -> int | None:
        """Draw, wait for something to happen, and act on it; return the exit status at the end."""
        now = time.monotonic()
        if now >= self._ask_at:
            self._run.ask_for_processes()
            self._ask_at = now + PERIOD_S
        if now >= self._draw_at:
            self._run.refresh()
            self._snapshot = take_snapshot(self._run, self._reader.facts, self._reader.measure_wait(), time.time())
            self._draw_at = now + self._delay_s
        while not self._results.empty() and not self._choices.prompt:
            self._choices.message = self._results.get()
        size = measure_terminal()
        self._terminal.show(screen.draw_screen(self._snapshot, self._choices, self._look, size, is_live=True), size)
        due = min(self._ask_at, self._draw_at, *([self._begun_until] if self._begun else []))
        ready = select.select([INPUT, self._woken], [], [], max(0, due - time.monotonic()))[0]
        if self._woken in ready:
            return self._obey_signals(os.read(self._woken, 256))
        typed = os.read(INPUT, 4096) if ready else b""
        return 128 + signal.SIGHUP if ready and not typed else self._obey_keys(typed, size)

    def _obey_keys(self, typed: bytes, size: tuple[int, int]) -> int | None:
        if typed:
            self._begun_until = time.monotonic() + _SEQUENCE_S
        text = self._begun + self._decoder.decode(typed)
        pressed, self._begun = keys.split_keys(text, is_complete=time.monotonic() >= self._begun_until)
        for key in pressed:
            if key == _REDRAW:
                self._terminal.take()
            elif not self._keys.press(key, self._snapshot, size):
                return 0
        return None

    def _obey_signals(self, numbers: bytes) -> int | None:
        for number in numbers:
            if number in _ENDING:
                return 128 + number
        if signal.SIGTSTP in numbers:
            self._terminal.give_back()
            handler = signal.signal(signal.SIGTSTP, signal.SIG_DFL)
            signal.raise_signal(signal.SIGTSTP)
            signal.signal(signal.SIGTSTP, handler)
            self._terminal.take()
        elif signal.SIGCONT in numbers:
            self._terminal.take()
        self._draw_at = 0.0
        return None

    def _start_command(self, argv: Sequence[str]) -> None:
        def report(line: str) -> None:
            self._results.put(line)
            self._wake_up()

        actions.start_command(argv, report)

    def _wake_up(self) -> None:
        with suppress(BlockingIOError):
            os.write(self._wake, b"\0")
