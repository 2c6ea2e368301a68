"""New values for a TOML file that an administrator edits too: comments and layout stay."""

from __future__ import annotations

import json
import re
import tomllib
from pathlib import Path

from openssi.core.errors import Error
from openssi.core.text.edited_files import read_toml_text


def keep_comments(path: Path, text: str) -> str:
    """Return the text of the file ``path`` with the values of the TOML ``text``; ``text`` itself if the file is missing or damaged.

    A comment belongs to the table in which it stands, and is removed when that one is changed or removed.
    """
    values = tomllib.loads(text)
    try:
        old_text = read_toml_text(path)
        old_values = tomllib.loads(old_text)
    except (FileNotFoundError, Error, tomllib.TOMLDecodeError):
        return text
    if _has_values(old_text, values):
        return old_text
    import tomlkit  # 30 ms that only a change pays
    from tomlkit.items import AoT

    document = tomlkit.parse(old_text.removesuffix("\n") + "\n")
    for key in old_values.keys() - values.keys():
        del document[key]
    for key, item in tomlkit.parse(text).items():
        old_item = document.get(key)
        if isinstance(old_item, AoT) and isinstance(item, AoT):
            document[key] = AoT([next((old for old in old_item if old == table), table) for table in item], parsed=True)
        elif old_values.get(key) != values[key]:
            document[key] = values[key] if key in old_values else item
    new_text = re.sub(r"(?m)^([^#\n].*\n)\[\[", r"\1\n[[", tomlkit.dumps(document))  # a blank line before a new table
    return new_text if _has_values(new_text, values) else text


def _has_values(text: str, values: dict[str, object]) -> bool:
    """Return True if ``text`` has exactly ``values``: the values count more than the comments."""
    try:
        # As JSON: Python takes 0 for false.
        return len({json.dumps(table, sort_keys=True, default=str) for table in (tomllib.loads(text), values)}) == 1
    except tomllib.TOMLDecodeError:
        return False
