"""The terminal on standard input and output as a full screen, by sequences that a VT100 knows or ignores."""

from __future__ import annotations

import os
import select
import shutil
import termios
import tty
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

INPUT, OUTPUT = 0, 1
# The alternate screen, no cursor, and no wrapping: a character that is wider than expected stays in its line.
_ENTER, _LEAVE = "\x1b[?1049h\x1b[?25l\x1b[?7l", "\x1b[0m\x1b[?7h\x1b[?25h\x1b[?1049l"
_CLEAR = "\x1b[0m\x1b[H\x1b[2J"


def measure_terminal() -> tuple[int, int]:
    """Return columns and lines: COLUMNS and LINES, else the terminal's, else 80 x 24, as for a serial line that reports none."""
    columns, lines = shutil.get_terminal_size((80, 24))
    return columns, lines


class Terminal:
    """Takes the terminal during a ``with`` block."""

    def __init__(self) -> None:
        self._modes: list[Any] | None = None  # as they were, while we have it
        self._shown: Sequence[str] = ()
        self._size = (0, 0)

    def __enter__(self) -> Terminal:
        self.take()
        return self

    def __exit__(self, *_: object) -> None:
        self.give_back()

    def take(self) -> None:
        """Get keys at once and without echo, and draw all at the next show(); also after a shell has had the terminal."""
        termios.tcdrain(INPUT)  # in the background this stops us, before we take a shell's modes for the usual ones
        self._modes = self._modes or termios.tcgetattr(INPUT)
        tty.setcbreak(INPUT, termios.TCSADRAIN)
        _write(_ENTER)
        self._size = (0, 0)

    def give_back(self) -> None:
        """Restore modes and screen, unless the terminal has hung up. One without a second screen keeps the last picture."""
        modes, self._modes = self._modes, None
        if modes:
            with suppress(OSError, termios.error):
                _write(f"\x1b[{self._size[1]};1H\x1b[K{_LEAVE}")
                termios.tcsetattr(INPUT, termios.TCSADRAIN, modes)

    def show(self, lines: Sequence[str], size: tuple[int, int]) -> None:
        """Write those of ``lines`` that differ from what is on the screen, which has ``size``."""
        start = ""
        if size != self._size:
            start, self._shown, self._size = _CLEAR, [""] * len(lines), size
        changed = (row for row, line in enumerate(lines) if line != self._shown[row])
        # Erased first: after a full line, erasing would take its last character.
        _write(start + "".join(f"\x1b[{row + 1};1H\x1b[K{lines[row]}" for row in changed))
        self._shown = lines


def _write(text: str) -> None:
    data = text.encode()
    while data:
        try:
            data = data[os.write(OUTPUT, data) :]
        except BlockingIOError:
            select.select([], [OUTPUT], [])
