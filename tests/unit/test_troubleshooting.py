"""The messages that docs/troubleshooting.md quotes are in the sources, so that a search for one finds its row."""

from __future__ import annotations

import re
from pathlib import Path


def list_messages(page: str) -> list[str]:
    """Return the quotations in each first cell that begins with one; other cells are symptoms, or of other programs."""
    cells = re.findall(r"^\| (`.*?) \| ", page, re.MULTILINE)
    return [message for cell in cells for message in re.findall(r"`([^`]+)`", cell)]


def printable_text(source: str) -> str:
    """Return ``source`` without docstrings and comments, and with Python's continued strings joined."""
    return re.sub(r'(?s:""".*?""")|(?m:^ *|  )# .*|"\n +f?"', "", source)


def is_in(message: str, source: str) -> bool:
    """Return True if one line of ``source`` has the fixed parts of ``message`` in their order; ``...`` is any text."""
    parts = [part.strip() for part in message.split("...")]
    return re.search(".*".join(map(re.escape, parts)), source) is not None


def test_quoted_messages_are_in_the_sources(root: Path) -> None:
    paths = [path for top in ("src", "node", "initrd", ".ci") for path in (root / top).rglob("*")]
    files = [path for path in paths if path.is_file() and path.suffix != ".pyc"]
    source = "\n".join(printable_text(path.read_text(errors="replace")) for path in files)
    messages = list_messages((root / "docs/troubleshooting.md").read_text())
    assert len(messages) > 30
    assert [message for message in messages if not is_in(message, source)] == []


def test_a_reworded_message_is_found() -> None:
    page = "| `node ... is lost`, `no disk` | cause | `fix` |\n| kernel: `panic` | cause | fix |\n"
    script = printable_text('# no disk\necho "node $n is lost"\n')
    source = script + printable_text('"""no disk"""\nprint("no drive")  # no disk\n')
    assert [message for message in list_messages(page) if not is_in(message, source)] == ["no disk"]
