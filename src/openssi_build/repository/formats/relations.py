"""Versions, and relations between packages, in the forms that every dpkg and apt can parse.

apt reads the indexes of all repositories as one: a field that it cannot parse stops it for every package. The rules are those of
dpkg's parser (lib/dpkg/fields.c, lib/dpkg/parsehelp.c), which is stricter than apt's.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, MutableMapping
from typing import NamedTuple

from openssi.core.errors import Error

VERSION = re.compile(rb"(?:[0-9]{1,9}:[0-9][0-9A-Za-z.+~:-]*|[0-9][0-9A-Za-z.+~-]*)(?<!-)")
_BLANK = rb"\s{0,99}"  # with a limit, a long field that does not fit is refused in linear time
_REFERENCE = (
    rb"[A-Za-z0-9][A-Za-z0-9.+_-]*(?::[A-Za-z0-9][A-Za-z0-9-]*)?"
    # Blanks fit in one way only: two ways for each of 30 relations are a billion to try.
    rb"(?:%s\(%s(?:(?:<<|<=|>=|>>|[<=>])%s)?(?:%s)%s\))?" % (_BLANK, _BLANK, _BLANK, VERSION.pattern, _BLANK)
)


# Of a source: the architectures and build profiles for which a relation holds.
_BUILD_REFERENCE = _REFERENCE + rb"(?:%s\[[\sa-z0-9!-]{1,999}\])?(?:%s<[\sa-z0-9.!+-]{1,99}>){0,9}" % (_BLANK, _BLANK)


def _list_of(separators: bytes, reference: bytes = _REFERENCE) -> bytes:
    reference = _BLANK + reference + _BLANK
    return rb"%s(?:[%s]%s)*" % (reference, separators, reference)


# Patterns that are compiled when they are needed: that takes longer than a publish uses them.
_ALL, _ANY = _list_of(b","), _list_of(b",|")
_ALL_OF_BUILD, _ANY_OF_BUILD = _list_of(b",", _BUILD_REFERENCE), _list_of(b",|", _BUILD_REFERENCE)
OF_BINARY = {
    b"Pre-Depends": _ANY, b"Depends": _ANY, b"Recommends": _ANY, b"Suggests": _ANY, b"Enhances": _ANY,
    b"Breaks": _ALL, b"Conflicts": _ALL, b"Replaces": _ALL, b"Provides": _ALL,
}  # fmt: skip
OF_SOURCE = {
    b"Build-Depends": _ANY_OF_BUILD, b"Build-Depends-Indep": _ANY_OF_BUILD, b"Build-Depends-Arch": _ANY_OF_BUILD,
    b"Build-Conflicts": _ALL_OF_BUILD, b"Build-Conflicts-Indep": _ALL_OF_BUILD, b"Build-Conflicts-Arch": _ALL_OF_BUILD,
}  # fmt: skip

# As dpkg-gencontrol writes a version, and whole lines of relation fields: a part of what VERSION and OF_BINARY allow.
USUAL_VERSION = rb"(?:[0-9]{1,9}:)?[0-9][0-9A-Za-z.+~-]{0,99}+(?<!-)"
_USUAL_REFERENCE = rb"[a-z0-9][a-z0-9.+-]*+(?::any)?(?: \((?:<<|<=|=|>=|>>) %s\))?" % USUAL_VERSION
USUAL_RELATIONS = re.compile(
    rb"(?:(?:Pre-Depends|Depends|Recommends|Suggests|(?:Conflicts|Breaks|Replaces|Provides)(?![^\n|]*+\|))"
    rb": (?:%s(?:(?:,| \|) (?!\n)|(?=\n)))+\n)*" % _USUAL_REFERENCE
)


class Dependency(NamedTuple):
    """One alternative of a dependency; ``operator`` and ``version`` are empty if any version will do."""

    name: str
    operator: str
    version: str


def list_dependencies(stanza: bytes) -> list[list[Dependency]]:
    """Return the alternatives of each entry in Pre-Depends and Depends of a stanza that check_relations() has taken."""
    values = re.findall(r"\n(?:Pre-)?Depends:(.*(?:\n[ \t].*)*)", stanza.decode())
    alternative = r"([^\s:(|]+)[^(|]*(?:\(\s*([<=>]*)\s*([^\s)]+)\s*\))?"
    entries = (entry for value in values for entry in value.split(","))
    return [[Dependency(*parts) for parts in re.findall(alternative, entry)] for entry in entries]


def check_relations(fields: MutableMapping[bytes, bytes], where: str, forms: Mapping[bytes, bytes] = OF_BINARY) -> None:
    """Raise Error, which begins with ``where``, naming the first relation field that some dpkg or apt cannot parse.

    ``forms`` are OF_BINARY or OF_SOURCE: the relation fields and their forms.

    Empty ones are removed: they mean nothing, and apt 2.6 cannot parse an empty Provides.
    """
    for name in forms.keys() & fields.keys():
        value = fields[name]
        if re.fullmatch(forms[name], value):
            continue
        if not value.strip():
            del fields[name]
            continue
        raise Error(f"{where}: control data: {name.decode()}: {_find_defect(value, forms[name])}")


def _find_defect(value: bytes, form: bytes) -> str:
    """Return the part of a relation field that does not fit."""
    for part in value.split(b","):
        if not re.fullmatch(form, part):
            excerpt = part.strip()[:60].decode("utf-8", "replace")
            return f"'{excerpt}' is not a relation that dpkg and apt can parse"
    return "not a list of relations"
