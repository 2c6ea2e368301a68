"""The files conffiles and triggers of a binary package, deb-conffiles(5) and deb-triggers(5).

dpkg refuses a package with a line in them that it cannot parse, and apt then stops with the other packages half installed.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from openssi.core.errors import Error

_LARGEST = 1 << 20  # bytes of a file
_REMOVE = b"remove-on-upgrade "
# By file: the form of a line, the most bytes that dpkg reads in one, and what is expected.
_LINES = {
    b"conffiles": (rb"\s*|(?:remove-on-upgrade )?/[^\0]*", 990, "expected an absolute path"),
    b"triggers": (
        rb"[ \t]*+(?:#[^\0]*|activate(?:-(?:no)?await)?[ \t]+[!-~]+"
        rb"|interest(?:-(?:no)?await)?[ \t]+(?:(?:/[!-.0-~]+)+|[A-Za-z0-9][A-Za-z0-9.+-]*))?[ \t]*",
        250,
        "expected interest or activate, and the name of a trigger",
    ),
}


def check_control_files(texts: Mapping[bytes, bytes], paths: Sequence[bytes], where: str) -> None:
    """Raise Error, which begins with ``where``, if dpkg refuses one of ``texts``, by name, in a package that installs ``paths``."""
    for name in _LINES.keys() & texts.keys():
        form, longest, expected = _LINES[name]
        if len(texts[name]) > _LARGEST:
            raise Error(f"{where}: {name.decode()}: {len(texts[name])} bytes, and our limit is {_LARGEST}")
        installed = set(paths)
        *lines, rest = texts[name].split(b"\n")
        if rest:
            raise Error(f"{where}: {name.decode()}: the last line is cut off: dpkg refuses it")
        for number, line in enumerate(lines, 1):
            place = f"{where}: {name.decode()}, line {number}"
            if len(line) > longest:
                raise Error(f"{place}: {len(line)} bytes, and our limit is {longest}")
            if not re.fullmatch(form, line):
                raise Error(f"{place}: is not valid: {expected}")
            if line.startswith(_REMOVE) and line.rstrip().removeprefix(_REMOVE).lstrip(b"/") in installed:
                raise Error(f"{place}: the package has the file that is to be removed: dpkg refuses it")
