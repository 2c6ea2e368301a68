"""Questions at a console; each is repeated until its check accepts the answer."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from typing import TypeVar

from openssi.core.errors import Error

T = TypeVar("T")
Say = Callable[[str], None]


class Console:
    """A console: ``read`` returns the line typed after a prompt, ``say`` prints a line."""

    def __init__(self, read: Callable[[str], str] = input, say: Say = print) -> None:
        self._read = read
        self.say = say

    def ask(self, question: str, check: Callable[[str], T], default: str | None = None) -> T:
        """Return the first answer that ``check`` accepts, converted by it; an empty answer means ``default``.

        ``check`` raises ValueError with the expectation. Raises Error at the end of the input.
        """
        prompt = f"{question} [{default}]: " if default else f"{question}: "
        while True:
            try:
                text = self._read(prompt).strip()
            except EOFError:
                raise Error(f"no answer to '{question}'") from None
            try:
                return check(text or default or "")
            except (ValueError, Error) as problem:
                self.say(f"  {problem}")

    def yes(self, question: str, *, default: bool) -> bool:
        """Return the answer to a yes-or-no question."""
        return self.ask(f"{question} (y/n)", parse_yes_or_no, "y" if default else "n")

    def choose(
        self, question: str, rows: Callable[[], Sequence[T]], take: Callable[[str, Sequence[T]], T], none: str
    ) -> T:
        """Print the numbered ``rows`` and return the one chosen by number, or by name through ``take``; R lists them again.

        ``none`` is printed instead of an empty list.
        """
        while True:
            choices = rows()
            for place, row in enumerate(choices, 1):
                self.say(f"  {place}) {row}")
            if not choices:
                self.say(f"  {none}")
            answer = self.ask(f"{question}, (R)escan", lambda text: _row(text, choices, take), "1" if choices else "R")  # noqa: B023
            if answer is not None:
                return answer


def _row(text: str, listed: Sequence[T], take: Callable[[str, Sequence[T]], T]) -> T | None:
    """Return the row that ``text`` selects; None to list the rows again."""
    if text in ("R", "r"):
        return None
    if text.isdecimal() and 1 <= int(text) <= len(listed):
        return listed[int(text) - 1]
    return take(text, listed)


def parse_yes_or_no(text: str) -> bool:
    """Return True for y or yes, False for n or no; raises ValueError for anything else."""
    if text.lower() not in ("y", "yes", "n", "no"):
        raise ValueError(f"'{text}': expected yes or no")
    return text.lower().startswith("y")


def at_console() -> bool:
    """Return True if input and output are a terminal."""
    return sys.stdin.isatty() and sys.stdout.isatty()
