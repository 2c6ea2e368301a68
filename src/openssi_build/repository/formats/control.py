"""Control data: from the fields of a .deb or .dsc to the stanzas of Packages, Translation-en and Sources.

Formats: deb-control(5), dsc(5) and the Debian repository format. The parser is our own: on the
packages of `inv bench repo`, python-debian's Deb822 takes three times as long.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from hashlib import md5
from typing import NamedTuple

from openssi.core.errors import Error
from openssi_build.repository.formats.relations import (
    OF_SOURCE,
    USUAL_RELATIONS,
    USUAL_VERSION,
    VERSION,
    check_relations,
)

_FIELD = re.compile(rb"[!-,.-9;-~][!-9;-~]*")
# A field with its continuation lines, none of them blank. Without ^, a long line with no colon takes quadratic time.
_STANZA = re.compile(rb"(?m:^)([!-,.-9;-~][!-9;-~]*):([^\n]*(?:\n[ \t]+[^\s][^\n]*)*)(?:\n|\Z)")
_GOOD: dict[tuple[bytes, ...], tuple[bytes, ...]] = {}
_LOWER: dict[bytes, bytes] = {}
_CONTINUES = (b" ", b"\t", b"")
_NAME = re.compile(rb"[a-z0-9][a-z0-9.+-]+")
_ACCEPTED_NAME = re.compile(rb"[A-Za-z0-9][A-Za-z0-9.+_-]*")  # what dpkg takes
_WORD = re.compile(rb"[a-z0-9-]+")
_SECTION = re.compile(rb"[A-Za-z0-9.+/-]+")
_ACCEPTED_SECTION = re.compile(rb"[!-+\--~]+")  # what Contents can name
_ACCEPT = "accept of [repository] in openssi.toml allows it"
_FORMS = {
    _NAME: "expected two or more of a-z, 0-9, '.', '+' and '-' (Debian Policy 5.6.7)",
    _ACCEPTED_NAME: "expected letters, digits, '.', '+', '-' and '_', the first a letter or a digit: dpkg refuses others",
    VERSION: "expected [epoch:]upstream[-revision], each beginning with a digit (deb-version(7))",
    _WORD: "expected the name of an architecture",
    _SECTION: "expected letters, digits, '+', '-', '.' and '/'",
    _ACCEPTED_SECTION: "expected printable ASCII without spaces and commas",
}
# Fields that only the index has; in a control file or a .dsc, in any spelling of case, they are dropped.
_OURS = frozenset((
    b"Filename", b"Size", b"MD5sum", b"SHA1", b"SHA256", b"SHA512", b"Description-md5", b"Directory", b"Files",
    b"Checksums-Md5", b"Checksums-Sha1", b"Checksums-Sha256", b"Checksums-Sha512", b"Package-List",
    b"Phased-Update-Percentage", b"Checksum-FileSize",
))  # fmt: skip
_OURS_OF_SOURCE = (_OURS - {b"Package-List"}) | {b"Source", b"Package"}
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
# What _check_rare_fields() looks at: among them all fields with names of one character.
_RARE = frozenset((*_CHOICES, *_REFUSED, *(bytes([code]) for code in range(33, 127))))
# The fields that are looked at here, as they are spelled in the indexes; dpkg ignores case.
_SPELLED = {name.lower(): name for name in (
    b"Package", b"Package-Type", b"Source", b"Version", b"Architecture", b"Section", b"Description", b"Checksums-Sha256",
    b"Pre-Depends", b"Depends", b"Recommends", b"Suggests", b"Enhances", b"Breaks", b"Conflicts", b"Replaces", b"Provides",
    b"Format", *_OURS, *_CHOICES, *_REFUSED, *OF_SOURCE,
)}  # fmt: skip
_EMPTY_END = re.compile(rb"(?m:^)[^\s:]+[ \t]*:\s*\Z")
_LARGEST = (1 << 20) - 4096  # bytes of an entry: apt reads stanzas of at most 1 MiB, and ours adds paths and hashes
_NEWLINE, _END_OF_FILE = b"\n\x1a"  # `in` finds a number faster than bytes
_LONGEST = 250  # bytes of a name or a version
_LONGEST_WORD = (
    60_000  # apt aborts, for all packages, at a name or version that takes more than 65,535 bytes of its cache
)
# A control file as dpkg-gencontrol writes it, with the fields and forms that nearly all packages have: it needs no further check.
# No group is possessive: Python 3.11.2 does not go back where one fails.
_USUAL = re.compile(
    rb"Package: (%(name)s)\n(?:Source: (%(name)s)(?: \([!-~]++(?<=\)))?\n)?Version: (%(version)s)\nArchitecture: ([a-z0-9-]{1,99}+)\n"
    rb"Maintainer: [^\n]++\n(?:Installed-Size: [0-9]++\n)?(%(relations)s)(?:Section: ([a-z0-9/-]++)(?<!debian-installer)\n)?"
    rb"(?:Priority: [a-z]++\n)?(?:Multi-Arch: (?:foreign|allowed)\n)?(?:Homepage: [^\n]++\n)?Description: (\S[^\n]*+(?:\n \S[^\n]*+)*)\n"
    % {
        b"name": rb"[a-z0-9][a-z0-9.+-]{1,99}+",
        b"version": USUAL_VERSION,
        b"relations": b"".join(
            rb"(?:%s: [^\n]++\n)?" % name
            for name in b"Pre-Depends Depends Recommends Suggests Conflicts Breaks Replaces Provides".split()
        ),
    }
)
_SIGNED = b"-----BEGIN PGP SIGNED MESSAGE-----"


class BinaryEntry(NamedTuple):
    """The index entry of a .deb."""

    package: bytes
    version: bytes
    architecture: bytes
    source: bytes
    section: bytes
    head: bytes  # the fields of Packages but Filename, Size and SHA256, each with its line end
    translation: bytes  # the stanza of Translation-en, or nothing when there is no long description
    description: bytes  # hexadecimal MD5 of the description, that links Packages and Translation-en


class SourceFile(NamedTuple):
    """A file that a .dsc names."""

    name: str
    size: int
    sha256: str
    md5: str = ""  # for mirror programs that find the files of a source by the field Files alone


class SourceEntry(NamedTuple):
    """The index entry of a .dsc."""

    package: bytes
    version: bytes
    fields: dict[bytes, bytes]
    files: tuple[SourceFile, ...]


def parse_stanza(text: bytes, where: str, hint: str = "") -> dict[bytes, bytes]:
    """Return the fields of the one stanza ``text`` in their order, values verbatim as after the colon.

    Fields that this module reads have their usual spelling, the others that of ``text``.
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
    if _END_OF_FILE in text:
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
    shown = line[:40].decode("utf-8", "replace")
    return Error(f"{where}: control data: not of the form 'Name: value': {shown!r} (Debian Policy 5.1)")


def _check_utf8(text: bytes, where: str, hint: str) -> None:
    try:
        text.decode()
    except UnicodeDecodeError:
        raise Error(f"{where}: control data: not UTF-8 (Debian Policy 5.1)", hint=hint) from None


def _read_line(fields: dict[bytes, bytes], name: bytes, where: str) -> bytes:
    """Return the value of a field that stanza_value() reads later, empty if it is missing; Error if it is folded."""
    value = fields.get(name, b"")
    if _NEWLINE in value:
        raise Error(f"{where}: control data: {name.decode()}: folded, and our limit is one line (Debian Policy 5.1)")
    return value.strip()


def _require_field(fields: dict[bytes, bytes], name: bytes, form: re.Pattern[bytes], where: str) -> bytes:
    value = _read_line(fields, name, where)
    if not form.fullmatch(value):
        raise (
            _not_valid(where, name, value, form, accept=name == b"Package")
            if value
            else Error(f"{where}: control data: {name.decode()}: missing (mandatory by Debian Policy)")
        )
    if len(value) > _LONGEST:  # comparing two versions takes quadratic time
        raise Error(f"{where}: control data: {name.decode()}: {len(value)} bytes: too many for a file name")
    return value


def _not_valid(where: str, name: bytes, value: bytes, form: re.Pattern[bytes], *, accept: bool) -> Error:
    hint = _ACCEPT if accept and form in (_NAME, _SECTION) else ""
    return Error(f"{where}: control data: {name.decode()}: '{value.decode()}' is not valid: {_FORMS[form]}", hint=hint)


def parse_deb_control(text: bytes, where: str, accepted: Collection[str] = ()) -> BinaryEntry:
    """Parse the control file of a .deb. Raises Error naming ``where`` and the defect.

    The packages ``accepted`` may break Debian Policy in their name, that of their source, their section and their encoding, which
    is then taken for Latin-1.
    """
    return parse_usual_control(text) or parse_any_control(text, where, accepted)


def parse_usual_control(text: bytes) -> BinaryEntry | None:
    """Return what parse_any_control() does, in a third of the time; None unless ``text`` is in ASCII and of the usual form."""
    plain = len(text) <= _LONGEST_WORD and text.isascii() and 0 not in text and _END_OF_FILE not in text
    usual = plain and _USUAL.fullmatch(text)
    if not usual:
        return None
    package, source, version, architecture, relations, section, value = usual.groups(b"")
    if not USUAL_RELATIONS.fullmatch(relations):
        return None
    field, translation, description = _description(package, value.rstrip())
    head = b"%s%s\n" % (text[: usual.start(7) - 1], field)
    return BinaryEntry(package, version, architecture, source or package, section, head, translation, description)


def parse_any_control(text: bytes, where: str, accepted: Collection[str] = ()) -> BinaryEntry:
    """Parse a control file field by field; see parse_deb_control()."""
    if accepted and not text.isascii():
        text = _to_utf8(text, accepted)
    fields = parse_stanza(text, where, _ACCEPT)
    form = _ACCEPTED_NAME if accepted and fields.get(b"Package", b"").strip().decode() in accepted else _NAME
    package = _require_field(fields, b"Package", form, where)
    version = _require_field(fields, b"Version", VERSION, where)
    architecture = _require_field(fields, b"Architecture", _WORD, where)
    source = _read_line(fields, b"Source", where).split(b"(", 1)[0].strip() if b"Source" in fields else package
    if not form.fullmatch(source):
        raise _not_valid(where, b"Source", source, form, accept=True)
    section = _read_line(fields, b"Section", where)
    if section and not _SECTION.fullmatch(section) and (form is _NAME or not _ACCEPTED_SECTION.fullmatch(section)):
        raise _not_valid(where, b"Section", section, _SECTION if form is _NAME else _ACCEPTED_SECTION, accept=True)
    if is_for_installer(fields):
        raise Error(f"{where}: control data: Package-Type: a package of Debian's installer, which apt does not install")
    _check_values(fields, where)
    if text[-1:] != b"\n" or (text.rstrip()[-1:] == b":" and _EMPTY_END.search(text)):
        raise Error(f"{where}: control data: the last line is cut off or has no value: dpkg refuses it")
    if len(text) > _LONGEST_WORD:
        _check_size(text, where)
        _check_words(fields, where)
    translation = description = b""
    if b"Description" in fields:
        fields[b"Description"], translation, description = _description(package, fields[b"Description"].strip())
    return BinaryEntry(package, version, architecture, source, section, _format_head(fields), translation, description)


def _to_utf8(text: bytes, accepted: Collection[str]) -> bytes:
    """Return the control file ``text`` in UTF-8 if it is in Latin-1 and of a package in ``accepted``, else as it is."""
    try:
        text.decode()
    except UnicodeDecodeError:
        package = re.search(rb"^Package[ \t]*:[ \t]*(\S+)", text, re.MULTILINE | re.IGNORECASE)
        if package and package[1].decode("latin-1") in accepted:
            return text.decode("latin-1").encode()
    return text


def _check_values(fields: dict[bytes, bytes], where: str) -> None:
    """Raise Error if dpkg refuses a value of the control file ``fields``, or some dpkg or apt cannot parse a relation."""
    if not _RARE.isdisjoint(fields):
        _check_rare_fields(fields, where)
    check_relations(fields, where)


def check_entry(fields: dict[bytes, bytes], where: str) -> None:
    """Raise Error if dpkg or apt refuses the ``fields`` of an entry of Packages or Sources, whoever has made it."""
    _require_field(fields, b"Version", VERSION, where)
    _check_words(fields, where)
    if b"Directory" in fields:
        check_relations(fields, where, OF_SOURCE)
    else:
        _check_values(fields, where)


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


def is_for_installer(fields: Mapping[bytes, bytes]) -> bool:
    """Return True if the control file ``fields`` is that of a package of Debian's installer, a udeb, whatever its file is called."""
    section = fields.get(b"Section", b"").strip().rpartition(b"/")[2]
    return fields.get(b"Package-Type", b"").strip() == b"udeb" or section == b"debian-installer"


def _check_size(text: bytes, where: str) -> None:
    if len(text) > _LARGEST:
        raise Error(f"{where}: control data: {len(text)} bytes: apt reads at most {_LARGEST}, of any repository")


def _check_words(fields: Mapping[bytes, bytes], where: str) -> None:
    for name, value in fields.items():
        if len(value) > _LONGEST_WORD:
            words = [value] if name in (b"Source", b"Section") else re.split(rb"[\s,|]", value)
            if max(map(len, words)) > _LONGEST_WORD:
                raise Error(
                    f"{where}: control data: {name.decode()}: apt reads at most {_LONGEST_WORD} bytes in a word"
                )


def _format_head(fields: dict[bytes, bytes]) -> bytes:
    """Return the fields as Packages has them, Package first: python-apt and others expect it there."""
    package = fields.pop(b"Package").strip()
    if not _OURS.isdisjoint(fields):
        fields = {name: value for name, value in fields.items() if name not in _OURS}
    return b"Package: %s\n%s\n" % (package, b"\n".join(map(b":".join, fields.items())))


def _description(package: bytes, value: bytes) -> tuple[bytes, bytes, bytes]:
    """Return the field's value in Packages, the stanza of Translation-en, and the MD5 that links them."""
    short, _, long = value.partition(b"\n")
    if not long:
        return b" " + short, b"", b""
    digest = md5(value + b"\n", usedforsecurity=False).hexdigest().encode()
    stanza = b"Package: %s\nDescription-md5: %s\nDescription-en: %s\n\n" % (package, digest, value)
    return b" %s\nDescription-md5: %s" % (short, digest), stanza, digest


def format_packages_stanza(entry: BinaryEntry, path: str, size: int, sha256: str) -> bytes:
    """Return the stanza of Packages, with its final empty line, of the .deb at ``path``."""
    return b"%sFilename: %s\nSize: %d\nSHA256: %s\n\n" % (entry.head, path.encode(), size, sha256.encode())


def _remove_signature(text: bytes, where: str) -> bytes:
    """Return ``text`` without a clear signature around it (RFC 9580, section 7)."""
    if not text.lstrip().startswith(_SIGNED):
        return text
    body = text.partition(b"\n\n")[2].partition(b"\n-----BEGIN PGP SIGNATURE-----")[0]
    if not body:
        raise Error(f"{where}: signed, but without a text")
    return re.sub(rb"^- ", b"", body, flags=re.M) + b"\n"


def parse_dsc(text: bytes, where: str) -> SourceEntry:
    """Parse a .dsc, signed or not. Raises Error naming ``where`` and the defect."""
    fields = parse_stanza(_remove_signature(text, where), where)
    package = _require_field(fields, b"Source", _NAME, where)
    version = _require_field(fields, b"Version", VERSION, where)
    if not fields.get(b"Format", b"1.0").strip():
        raise Error(f"{where}: control data: Format: empty: dpkg-source refuses it")
    check_relations(fields, where, OF_SOURCE)
    _check_size(text, where)
    _check_words(fields, where)
    files = []
    for line in fields.get(b"Checksums-Sha256", b"").splitlines():
        if not line.strip():
            continue
        match = re.fullmatch(rb"\s*([0-9a-f]{64})\s+([0-9]{1,15})\s+([A-Za-z0-9][A-Za-z0-9.+~_:-]*)", line)
        if not match:
            raise Error(f"{where}: Checksums-Sha256: not a checksum, a size and a name: {line.decode().strip()!r}")
        if match[3].endswith((b".deb", b".udeb", b".ddeb", b".dsc", b".buildinfo")):
            raise Error(f"{where}: Checksums-Sha256: {match[3].decode()}: not a file of a source package")
        files.append(SourceFile(match[3].decode(), int(match[2]), match[1].decode()))
    if not files:
        raise Error(f"{where}: control data: Checksums-Sha256: missing")
    if len({file.name for file in files}) < len(files):
        raise Error(f"{where}: Checksums-Sha256: a name is repeated: our limit is one line for each file")
    full = f"{package.decode()}_{version.decode().split(':', 1)[-1]}"
    upstream = full.rpartition("-")[0] if b"-" in version else full
    for file in files:
        if not file.name.startswith((f"{full}.", f"{upstream}.orig")):
            raise Error(
                f"{where}: Checksums-Sha256: {file.name}: is not valid: expected a name of {full}, as dpkg-source does"
            )
    return SourceEntry(package, version, fields, tuple(files))


def check_buildinfo(text: bytes, where: str, source: SourceEntry, architecture: str) -> None:
    """Raise Error unless ``text`` is the .buildinfo, signed or not, of a build of ``source`` on ``architecture``, deb-buildinfo(5)."""
    fields = parse_stanza(_remove_signature(text, where), where)
    name = fields.get(b"Source", b"").partition(b"(")[0].strip()
    built = {*fields.get(b"Architecture", b"").split()}
    fits = (name, fields.get(b"Version", b"").strip()) == (source.package, source.version)
    if not fits or not built or not built <= {architecture.encode(), b"all", b"source"}:
        build = f"{source.package.decode()} {source.version.decode()} on {architecture}"
        raise Error(f"{where}: not of a build of {build}: expected its Source, Version and Architecture")


def format_sources_stanza(entry: SourceEntry, directory: str, where: str) -> bytes:
    """Return the stanza of Sources, with its final empty line, of a source whose files, the .dsc first, lie in ``directory``.

    Raises Error, which begins with ``where``, if it is too large for apt.
    """
    lines = [b"Package: " + entry.package + b"\n"]
    lines += [name + b":" + value + b"\n" for name, value in entry.fields.items() if name not in _OURS_OF_SOURCE]
    sums = "".join(f" {file.md5} {file.size} {file.name}\n" for file in entry.files)
    hashes = "".join(f" {file.sha256} {file.size} {file.name}\n" for file in entry.files)
    lines.append(f"Files:\n{sums}Directory: {directory}\nChecksums-Sha256:\n{hashes}\n".encode())
    stanza = b"".join(lines)
    _check_size(stanza, where)
    return stanza
