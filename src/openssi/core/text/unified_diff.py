"""The difference between two texts of a file, as a dry run prints it."""

from __future__ import annotations

import difflib


def text_difference(path: str, old: str | None, new: str) -> list[str]:
    """Return the unified diff of the file /``path``; None for ``old``: there is no such file yet."""
    before = "/dev/null" if old is None else f"/{path}"
    lines = difflib.unified_diff((old or "").splitlines(), new.splitlines(), before, f"/{path}", lineterm="", n=1)
    return [line.encode(errors="replace").decode() for line in lines]
