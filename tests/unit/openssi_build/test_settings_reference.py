"""docs/settings.md against the dataclasses of openssi.toml: the same tables and keys, with the same types and defaults."""

from __future__ import annotations

import dataclasses
import json
import re
import types
import typing
from pathlib import Path
from typing import Any

from openssi.core import config
from openssi_build.settings import Settings

Reference = dict[tuple[str, str], tuple[str, str]]  # type and default, by heading and key
WORDS = {str: "string", int: "integer", bool: "boolean", Path: "path"}


def name_type(hint: Any) -> str:
    if isinstance(hint, types.UnionType):  # optional
        return name_type(typing.get_args(hint)[0])
    return f"list of {WORDS[typing.get_args(hint)[0]]}s" if typing.get_origin(hint) is tuple else WORDS[hint]


def name_default(value: object) -> str:
    if value is dataclasses.MISSING:
        return "required"
    return "unset" if value is None else f"`{json.dumps(value)}`"


def describe_schema(schema: Any, heading: str) -> Reference:
    """Return the rows that the page must have for the dataclass ``schema`` and the tables in it."""
    rows: Reference = {}
    hints = typing.get_type_hints(schema)
    for field in dataclasses.fields(schema):
        if field.metadata == config.DERIVED:
            continue
        key, hint = field.name.replace("_", "-"), hints[field.name]
        if dataclasses.is_dataclass(hint):
            rows |= describe_schema(hint, f"[{key}]")
        elif typing.get_origin(hint) is tuple and dataclasses.is_dataclass(item := typing.get_args(hint)[0]):
            rows |= describe_schema(item, f"[[{key}]]")
        else:
            rows[heading, key] = name_type(hint), name_default(field.default)
    return rows


def test_the_reference_has_every_key_with_its_type_and_default_and_no_other(root: Path) -> None:
    _, *sections = re.split(r"(?m)^# ", (root / "docs/settings.md").read_text())
    rows = [
        ((section.partition("\n")[0].partition(" {")[0].strip("`"), key), (kind, default))
        for section in sections
        for key, kind, default in re.findall(r"(?m)^\| `(.+?)` \| (.+?) \| (.+?) \| \S", section)
    ]
    assert dict(rows) == describe_schema(Settings, "Top level")
    assert len(rows) == len(dict(rows)), "a key has two rows"
