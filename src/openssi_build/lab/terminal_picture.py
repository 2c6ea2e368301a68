"""A terminal's screen as an SVG file that needs nothing from elsewhere."""

from __future__ import annotations

import io

from rich.text import Text

from openssi_build.console import make_console

# rich's own template loads a font from the web.
_TEMPLATE = """\
<svg viewBox="0 0 {width} {height}" width="{width}" xmlns="http://www.w3.org/2000/svg">
<style>
.{unique_id}-matrix {{ font-family: "DejaVu Sans Mono", Menlo, Consolas, monospace; font-size: {char_height}px; }}
.{unique_id}-title {{ font-size: 18px; font-weight: bold; font-family: sans-serif; }}
{styles}
</style>
<defs>
{lines}
</defs>
{chrome}
<g transform="translate({terminal_x}, {terminal_y})">
{backgrounds}
<g class="{unique_id}-matrix">
{matrix}
</g>
</g>
</svg>
"""


def draw_screen(screen: str, columns: int) -> str:
    """Return the SVG of ``screen``: lines of text with SGR sequences."""
    console = make_console(columns)
    console.record, console.file = True, io.StringIO()
    console.print(Text.from_ansi(screen.rstrip(), no_wrap=True, overflow="crop"))
    return console.export_svg(title="./inv demo", code_format=_TEMPLATE, unique_id="t")
