"""What a terminal can show, and lines of styled text as it gets them. All text passes clean() on its way there."""

from __future__ import annotations

import locale
import os
import sys
import unicodedata
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache

from rich.cells import cell_len, set_cell_size
from rich.color import ColorSystem
from rich.style import Style

Piece = tuple[str, str]  # text, and its style in the words of rich
Line = Sequence[Piece]
# Terminals disagree about the width of what these follow: variation selectors, and skin tones.
_MODIFIERS = dict.fromkeys([*range(0xFE00, 0xFE10), *range(0x1F3FB, 0x1F400)])


@dataclass(frozen=True)
class Look:
    """``unicode``: the terminal has UTF-8 and block elements. Without ``styles`` it gets no control sequence at all."""

    unicode: bool = True
    colour: bool = True
    styles: bool = True

    def clean(self, text: str) -> str:
        """Return ``text`` with a question mark for each character that is a control, or that the terminal lacks."""
        if text.isascii() and text.isprintable():
            return text
        text = unicodedata.normalize("NFC", text).translate(_MODIFIERS)
        return "".join(char if char.isprintable() and (self.unicode or char.isascii()) else "?" for char in text)

    def fit(self, text: str, width: int) -> str:
        """Return ``text``, cut or padded to ``width`` columns."""
        text = self.clean(text)
        return text[:width].ljust(width) if text.isascii() else set_cell_size(text, width)

    def render(self, line: Line, width: int) -> str:
        """Return ``line``, cut to ``width`` columns, with the control sequences of its styles."""
        rendered = []
        for raw, style in line:
            text = self.clean(raw)
            if (size := len(text) if text.isascii() else cell_len(text)) > width:
                text, size = set_cell_size(text, width), width
            if style and self.styles:
                text = _parse_style(style, self.colour).render(text, color_system=ColorSystem.STANDARD)
            rendered.append(text)
            if not (width := width - size):
                break
        return "".join(rendered).rstrip(" ")


@cache
def _parse_style(words: str, colour: bool) -> Style:
    return Style.parse(words) if colour else Style.parse(words).without_color


def choose_look(*, is_terminal: bool, ascii_only: bool) -> Look:
    """Return the look for standard output, by TERM, NO_COLOR and the locale."""
    term = os.environ.get("TERM", "")
    is_serial = term.startswith("vt")  # systemd's default for a serial console, whatever the locale is
    is_coerced = bool(sys.flags.utf8_mode) and os.environ.get("LC_CTYPE") == "C.UTF-8"  # from the C locale (PEP 538)
    has_utf8 = locale.nl_langinfo(locale.CODESET) == "UTF-8" and not is_coerced
    cell_len("\u4e00\u0301")  # rich imports its table of widths at the first need, when the root may be away
    return Look(
        unicode=has_utf8 and not (ascii_only or is_serial or term == "linux"),  # the console's font lacks the blocks
        colour=not (is_serial or os.environ.get("NO_COLOR")),
        styles=is_terminal and term not in ("", "dumb"),
    )
