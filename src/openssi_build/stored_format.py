"""The number of the format in which a site's data is stored: settings, snapshots, published states, the records of a target.

It is their key ``format``, and rises only when stored bytes change their meaning. Data without it is recognised by its content.

1: a Release does not name the record of its snapshot, and a target has no list of the files that were put there.
2: it does, and has.
"""

from __future__ import annotations

import contextlib
import json
import tomllib
from pathlib import Path
from typing import TypeVar

from openssi import __version__
from openssi.core import config
from openssi.core.errors import Error
from openssi.core.text import edited_files

T = TypeVar("T")

FORMAT = 2


class NewerFormatError(Error):
    """A later release has stored the data: it is not damaged, and must not be replaced."""


def refuse_newer_format(document: object, where: str) -> None:
    """Raise NewerFormatError if ``document``, parsed JSON or TOML, has a format above FORMAT."""
    number = document.get("format") if isinstance(document, dict) else None
    if type(number) is int and number > FORMAT:
        raise NewerFormatError(
            f"{where}: has format {number}, and openssi {__version__} reads formats up to {FORMAT}",
            hint="upgrade this toolchain to the release that wrote it",
        )


def refuse_newer_json(content: bytes | None, where: str) -> None:
    """Raise NewerFormatError if ``content`` is JSON of a format above FORMAT; other defects are left to its reader."""
    with contextlib.suppress(ValueError, RecursionError):
        refuse_newer_format(json.loads(content or b""), where)


def read_numbered_toml(path: Path, schema: type[T]) -> T:
    """Read a file as config.read_toml() does; one of a format above FORMAT raises NewerFormatError, whatever keys it has."""
    with contextlib.suppress(OSError, ValueError, RecursionError):
        refuse_newer_format(tomllib.loads(edited_files.read_toml_text(path)), str(path))
    return config.read_toml(path, schema)
