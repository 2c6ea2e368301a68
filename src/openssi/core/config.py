"""Strict TOML: a file is read into frozen dataclasses; unknown, missing and ill-typed keys are errors with their place.

Not by a validation library such as pydantic: nodes have Debian's python3 alone, and an error is one line with file and key.
"""

from __future__ import annotations

import dataclasses
import difflib
import tomllib
import types
import typing
from pathlib import Path
from typing import Any, TypeVar

from openssi.core.errors import Error
from openssi.core.text import edited_files, node_notation

T = TypeVar("T")

# Metadata of a field that is no key of the file: the dataclass around it sets it.
DERIVED = {"derived": True}
_WORDS = {str: "a string", int: "an integer", float: "a number", bool: "true or false"}


def read_toml(path: Path, schema: type[T]) -> T:
    """Read the TOML file ``path`` into ``schema``, a dataclass, or a NamedTuple where importing dataclasses takes too long.

    A key is the name of its field with hyphens for underscores. A field may be a str, int, float, bool, Path, an
    optional one of these, ``tuple[X, ...]``, ``dict[str, X]`` or another dataclass. ``tuple[int, ...]`` is for nodes,
    and also takes a set such as "2-5,9". Raises Error with the file, table
    and key if a key is unknown, missing or ill-typed, or if a ``__post_init__`` raises ValueError.
    """
    try:
        text = edited_files.read_toml_text(path)
    except FileNotFoundError:
        raise Error(f"{path}: no such file", hint="expected a TOML file") from None
    except OSError as problem:
        raise Error(f"{path}: {problem.strerror}", hint="expected a file that can be read") from None
    return parse_toml(text, schema, str(path))


def parse_toml(text: str, schema: type[T], where: str) -> T:
    """Read the TOML ``text`` as read_toml() reads a file; ``where`` is the file name in errors."""
    try:
        document = tomllib.loads(text)
    except tomllib.TOMLDecodeError as problem:
        raise Error(f"{where}: not TOML: {problem}", hint="correct that place") from None
    except RecursionError:
        raise Error(f"{where}: not TOML: nested too deeply", hint="expected tables of keys and values") from None
    value = _table(document, schema, where, "")
    return typing.cast(T, value)


def _fail(where: str, table: str, message: str) -> Error:
    return Error(f"{where}: {table}: {message}" if table else f"{where}: {message}")


def _table(raw: object, schema: type, where: str, table: str) -> object:
    if not isinstance(raw, dict):
        raise _fail(where, table, f"expected a table, got {_describe(raw)}")
    hints = typing.get_type_hints(schema)
    required = _list_fields(schema)
    fields = {name.replace("_", "-"): name for name in required}
    for key in raw:
        if key not in fields:
            near = difflib.get_close_matches(key, fields, 1)
            hint = f"did you mean '{near[0]}'? known: " if near else "known: "
            raise _fail(where, table, f"unknown key '{key}' ({hint}{', '.join(fields)})")
    values: dict[str, object] = {}
    for key, name in fields.items():
        if key in raw:
            values[name] = _value(raw[key], hints[name], where, table, key)
        elif required[name]:
            raise _fail(where, table, f"missing key '{key}'")
    try:
        return schema(**values)
    except ValueError as problem:
        raise _fail(where, table, str(problem)) from None


def _list_fields(schema: Any) -> dict[str, bool]:
    """Return the fields of ``schema`` that are keys of the file, each with True if it has no default."""
    if not dataclasses.is_dataclass(schema):
        return {name: name not in schema._field_defaults for name in schema._fields}
    return {
        field.name: field.default is field.default_factory is dataclasses.MISSING
        for field in dataclasses.fields(schema)
        if "derived" not in field.metadata
    }


def _value(raw: object, hint: Any, where: str, table: str, key: str) -> object:
    origin = typing.get_origin(hint)
    place = f"{table}.{key}" if table else key
    if origin in (types.UnionType, typing.Union):
        (inner,) = [kind for kind in typing.get_args(hint) if kind is not type(None)]
        return _value(raw, inner, where, table, key)
    if dataclasses.is_dataclass(hint):
        return _table(raw, typing.cast(type, hint), where, place)
    if hint == tuple[int, ...] and isinstance(raw, str):
        try:
            return node_notation.expand_node_numbers(raw)
        except Error as problem:
            raise _fail(where, table, f"key '{key}': {problem}") from None
    if origin is tuple:
        if not isinstance(raw, list):
            raise _fail(where, table, f"key '{key}': expected an array, got {_describe(raw)}")
        inner = typing.get_args(hint)[0]
        return tuple(_value(item, inner, where, table, f"{key}[{i}]") for i, item in enumerate(raw))
    if origin is dict:
        if not isinstance(raw, dict):
            raise _fail(where, table, f"key '{key}': expected a table, got {_describe(raw)}")
        inner = typing.get_args(hint)[1]
        return {name: _value(item, inner, where, place, name) for name, item in raw.items()}
    return _scalar(raw, hint, where, table, key)


def _scalar(raw: object, hint: Any, where: str, table: str, key: str) -> object:
    if hint is Path and isinstance(raw, str):
        return Path(raw)
    if hint is float and type(raw) is int:
        return float(raw)
    if type(raw) is not hint:
        word = _WORDS.get(str if hint is Path else hint, str(hint))
        raise _fail(where, table, f"key '{key}': expected {word}, got {_describe(raw)}")
    return raw


def _describe(raw: object) -> str:
    if isinstance(raw, dict):
        return "a table"
    if isinstance(raw, list):
        return "an array"
    return f"{_WORDS.get(type(raw), type(raw).__name__)} ({raw!r})"
