"""Stanzas of control data, deb822(5): parsing one, and what dpkg and apt demand of its fields.

The parser is our own: on the packages of `inv bench repo`, python-debian's Deb822 takes three times as long.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from openssi.core.errors import Error
from openssi_build.repository.formats.relations import OF_SOURCE, VERSION, check_relations

_FIELD = re.compile(rb"[!-,.-9;-~][!-9;-~]*")
# A field with its continuation lines, none of them blank. Without ^, a long line with no colon takes quadratic time.
_STANZA = re.compile(rb"(?m:^)([!-,.-9;-~][!-9;-~]*):([^\n]*(?:\n[ \t]+[^\s][^\n]*)*)(?:\n|\Z)")
_GOOD: dict[tuple[bytes, ...], tuple[bytes, ...]] = {}
_LOWER: dict[bytes, bytes] = {}
_CONTINUES = (b" ", b"\t", b"")
NAME = re.compile(rb"[a-z0-9][a-z0-9.+-]+")
ACCEPTED_NAME = re.compile(rb"[A-Za-z0-9][A-Za-z0-9.+_-]*")  # what dpkg takes
ARCHITECTURE = re.compile(rb"[a-z0-9-]+")
SECTION = re.compile(rb"[A-Za-z0-9.+/-]+")
ACCEPTED_SECTION = re.compile(rb"[!-+\--~]+")  # what Contents can name
ACCEPT_HINT = "accept of [repository] in openssi.toml allows it"
_FORMS = {
    NAME: "expected two or more of a-z, 0-9, '.', '+' and '-' (Debian Policy 5.6.7)",
    ACCEPTED_NAME: "expected letters, digits, '.', '+', '-' and '_', the first a letter or a digit: dpkg refuses others",
    VERSION: "expected [epoch:]upstream[-revision], each beginning with a digit (deb-version(7))",
    ARCHITECTURE: "expected the name of an architecture",
    SECTION: "expected letters, digits, '+', '-', '.' and '/'",
    ACCEPTED_SECTION: "expected printable ASCII without spaces and commas",
}
# Fields that only the index has; in a control file or a .dsc, in any spelling of case, they are dropped.
OF_INDEX = frozenset((
    b"Filename", b"Size", b"MD5sum", b"SHA1", b"SHA256", b"SHA512", b"Description-md5", b"Directory", b"Files",
    b"Checksums-Md5", b"Checksums-Sha1", b"Checksums-Sha256", b"Checksums-Sha512", b"Package-List",
    b"Phased-Update-Percentage", b"Checksum-FileSize",
))  # fmt: skip
# Fields of which dpkg takes certain values alone, in any spelling of case (lib/dpkg/fields.c).
_YES_NO = re.compile(rb"\s*(?i:yes|no)?\s*")
_ONE_WORD = re.compile(rb"\s*\S+\s*")
_CHOICES = {
    b"Essential": _YES_NO, b"Protected": _YES_NO, b"Important": _YES_NO,
    b"Multi-Arch": re.compile(rb"\s*(?i:no|same|foreign|allowed)?\s*"),
    b"Filename": _ONE_WORD, b"Size": _ONE_WORD, b"MD5sum": _ONE_WORD, b"MSDOS-Filename": _ONE_WORD,
}  # fmt: skip
_REFUSED = dict.fromkeys(
    (b"Status", b"Config-Version", b"Triggers-Pending", b"Triggers-Awaited", b"Conffiles"),
    "dpkg refuses this field in a package",
) | dict.fromkeys(
    (b"Recommended", b"Optional", b"Revision", b"Package-Revision", b"Package_Revision"),
    "obsolete: dpkg reads this field, apt does not",
)
# The fields that _check_rare_fields() looks at: among them all with names of one character.
_RARE = frozenset((*_CHOICES, *_REFUSED, *(bytes([code]) for code in range(33, 127))))
# The fields that are looked at, as they are spelled in the indexes; dpkg ignores case.
_SPELLED = {name.lower(): name for name in (
    b"Package", b"Package-Type", b"Source", b"Version", b"Architecture", b"Section", b"Description", b"Checksums-Sha256",
    b"Pre-Depends", b"Depends", b"Recommends", b"Suggests", b"Enhances", b"Breaks", b"Conflicts", b"Replaces", b"Provides",
    b"Format", *OF_INDEX, *_CHOICES, *_REFUSED, *OF_SOURCE,
)}  # fmt: skip
_LARGEST = (1 << 20) - 4096  # bytes of an entry: apt reads stanzas of at most 1 MiB, and ours adds paths and hashes
_NEWLINE, END_OF_FILE = b"\n\x1a"  # `in` finds a number faster than bytes
LONGEST_NAME = 250  # bytes of a name or a version
LONGEST_WORD = (
    60_000  # apt aborts, for all packages, at a name or version that takes more than 65,535 bytes of its cache
)


def parse_stanza(text: bytes, where: str, hint: str = "") -> dict[bytes, bytes]:
    """Return the fields of the one stanza ``text`` in their order, values verbatim as after the colon.

    Fields that we read have their usual spelling, the others that of ``text``.
    Raises Error when ``text`` is not deb822, holds more than one stanza, repeats a field or is not UTF-8: then with ``hint``.
    """
    stripped = text.strip(b"\n")
    pairs = _STANZA.findall(stripped)
    names, values = tuple(zip(*pairs, strict=True)) or ((), ())
    if len(b"".join(names)) + len(b"".join(values)) + 2 * len(names) != len(stripped) + 1:
        result = _fields_by_line(stripped, where)
    elif spelled := _GOOD.get(names) or _spell_distinct(names):
        result = dict(zip(spelled, values, strict=True))
    else:
        result = _fields_by_line(stripped, where)
    if not text.isascii():
        _check_utf8(text, where, hint)
    if END_OF_FILE in text:
        raise Error(f"{where}: control data: not text: it has a Ctrl-Z, after which dpkg alone reads another field")
    if 0 in text:
        raise Error(f"{where}: control data: not text: it has a NUL byte (Debian Policy 5.1)")
    return result


def _spell_distinct(names: tuple[bytes, ...]) -> tuple[bytes, ...]:
    """Return the names as we spell them, nothing if one is repeated; packages share a few field orders, so these are remembered."""
    lower = [name.lower() for name in names]
    if len(set(lower)) < len(names):
        return ()
    spelled = tuple([_SPELLED.get(key, name) for key, name in zip(lower, names, strict=True)])
    if len(_GOOD) < 1000:
        _GOOD[names] = spelled
    return spelled


def _fields_by_line(text: bytes, where: str) -> dict[bytes, bytes]:
    """Parse like parse_stanza(), but line by line, to name the bad line in the error."""
    result: dict[bytes, bytes] = {}
    seen: set[bytes] = set()
    name = b""
    more: list[bytes] = []
    for line in text.split(b"\n"):
        if line[:1] in _CONTINUES:
            if not name or line.isspace() or not line:
                raise _not_fields(where, line)
            more.append(line)
            continue
        if more:
            result[name] = b"\n".join((result[name], *more))
            more = []
        name, colon, value = line.partition(b":")
        name = name.rstrip(b" \t")
        lower = _LOWER.get(name) or _lower(name)
        if not colon or not lower:
            raise _not_fields(where, line)
        if lower in seen:
            raise Error(f"{where}: control data: {name.decode()}: the field is repeated")
        seen.add(lower)
        name = _SPELLED.get(lower, name)
        result[name] = value
    if more:
        result[name] = b"\n".join((result[name], *more))
    return result


def _lower(name: bytes) -> bytes:
    """Return a field's name in lower case, empty if it is not valid; packages share their field names, so these are remembered."""
    if not _FIELD.fullmatch(name):
        return b""
    if len(_LOWER) < 1000:
        _LOWER[name] = name.lower()
    return name.lower()


def _not_fields(where: str, line: bytes) -> Error:
    excerpt = line[:40].decode("utf-8", "replace")
    return Error(f"{where}: control data: not of the form 'Name: value': {excerpt!r} (Debian Policy 5.1)")


def _check_utf8(text: bytes, where: str, hint: str) -> None:
    try:
        text.decode()
    except UnicodeDecodeError:
        raise Error(f"{where}: control data: not UTF-8 (Debian Policy 5.1)", hint=hint) from None


def read_line(fields: dict[bytes, bytes], name: bytes, where: str) -> bytes:
    """Return the value of a field that stanza_value() reads later, empty if it is missing; Error if it is folded."""
    value = fields.get(name, b"")
    if _NEWLINE in value:
        raise Error(f"{where}: control data: {name.decode()}: folded, and our limit is one line (Debian Policy 5.1)")
    return value.strip()


def require_field(fields: dict[bytes, bytes], name: bytes, form: re.Pattern[bytes], where: str) -> bytes:
    """Return the value of the field ``name``; raises Error unless it is one short line of the ``form``, a pattern of this module or VERSION."""
    value = read_line(fields, name, where)
    if not form.fullmatch(value):
        raise (
            invalid_value(where, name, value, form, accept=name == b"Package")
            if value
            else Error(f"{where}: control data: {name.decode()}: missing (mandatory by Debian Policy)")
        )
    if len(value) > LONGEST_NAME:  # comparing two versions takes quadratic time
        raise Error(f"{where}: control data: {name.decode()}: {len(value)} bytes: too many for a file name")
    return value


def invalid_value(where: str, name: bytes, value: bytes, form: re.Pattern[bytes], *, accept: bool) -> Error:
    """Return the error for a ``value`` that lacks its ``form``; with ``accept`` it says how to allow it, where that is possible."""
    hint = ACCEPT_HINT if accept and form in (NAME, SECTION) else ""
    return Error(f"{where}: control data: {name.decode()}: '{value.decode()}' is not valid: {_FORMS[form]}", hint=hint)


def check_values(fields: dict[bytes, bytes], where: str) -> None:
    """Raise Error if dpkg refuses a value of the control file ``fields``, or some dpkg or apt cannot parse a relation."""
    if not _RARE.isdisjoint(fields):
        _check_rare_fields(fields, where)
    check_relations(fields, where)


def check_entry(fields: dict[bytes, bytes], where: str) -> None:
    """Raise Error if dpkg or apt refuses the ``fields`` of an entry of Packages or Sources, whoever has made it."""
    require_field(fields, b"Version", VERSION, where)
    check_words(fields, where)
    if b"Directory" in fields:
        check_relations(fields, where, OF_SOURCE)
    else:
        check_values(fields, where)


def _check_rare_fields(fields: dict[bytes, bytes], where: str) -> None:
    """Raise Error for a field, or a value, that dpkg refuses in a control file."""
    for name in _RARE & fields.keys():
        if name not in _CHOICES:
            defect = _REFUSED.get(name, "dpkg refuses so short a name")
            raise Error(f"{where}: control data: {name.decode()}: {defect}")
        if not _CHOICES[name].fullmatch(fields[name]):
            raise Error(
                f"{where}: control data: {name.decode()}: dpkg refuses the value '{fields[name].decode().strip()}'"
            )
    if fields.get(b"Multi-Arch", b"").strip().lower() == b"same" and fields[b"Architecture"].strip() == b"all":
        raise Error(f"{where}: control data: Multi-Arch: dpkg refuses 'same' with Architecture: all")


def check_size(text: bytes, where: str) -> None:
    """Raise Error if the stanza ``text`` is too large for apt."""
    if len(text) > _LARGEST:
        raise Error(f"{where}: control data: {len(text)} bytes: apt reads at most {_LARGEST}, of any repository")


def check_words(fields: Mapping[bytes, bytes], where: str) -> None:
    """Raise Error if a word of the ``fields`` is too long for apt."""
    for name, value in fields.items():
        if len(value) > LONGEST_WORD:
            words = [value] if name in (b"Source", b"Section") else re.split(rb"[\s,|]", value)
            if max(map(len, words)) > LONGEST_WORD:
                raise Error(f"{where}: control data: {name.decode()}: apt reads at most {LONGEST_WORD} bytes in a word")
