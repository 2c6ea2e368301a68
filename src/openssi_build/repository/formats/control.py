"""Binary packages: from the control file, deb-control(5), to the stanzas of Packages and Translation-en."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from hashlib import md5
from typing import NamedTuple

from openssi.core.errors import Error
from openssi_build.repository.formats.deb822 import (
    ACCEPT_HINT,
    ACCEPTED_NAME,
    ACCEPTED_SECTION,
    ARCHITECTURE,
    END_OF_FILE,
    LONGEST_WORD,
    NAME,
    OF_INDEX,
    SECTION,
    check_size,
    check_values,
    check_words,
    invalid_value,
    parse_stanza,
    read_line,
    require_field,
)
from openssi_build.repository.formats.relations import (
    USUAL_RELATIONS,
    USUAL_VERSION,
    VERSION,
)

_EMPTY_END = re.compile(rb"(?m:^)[^\s:]+[ \t]*:\s*\Z")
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


def parse_deb_control(text: bytes, where: str, accepted: Collection[str] = ()) -> BinaryEntry:
    """Parse the control file of a .deb. Raises Error naming ``where`` and the defect.

    The packages ``accepted`` may break Debian Policy in their name, that of their source, their section and their encoding, which
    is then taken for Latin-1.
    """
    return parse_usual_control(text) or parse_any_control(text, where, accepted)


def parse_usual_control(text: bytes) -> BinaryEntry | None:
    """Return the same entry as parse_any_control(), in a third of the time; None unless ``text`` is in ASCII and of the usual form."""
    plain = len(text) <= LONGEST_WORD and text.isascii() and 0 not in text and END_OF_FILE not in text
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
    fields = parse_stanza(text, where, ACCEPT_HINT)
    form = ACCEPTED_NAME if accepted and fields.get(b"Package", b"").strip().decode() in accepted else NAME
    package = require_field(fields, b"Package", form, where)
    version = require_field(fields, b"Version", VERSION, where)
    architecture = require_field(fields, b"Architecture", ARCHITECTURE, where)
    source = read_line(fields, b"Source", where).split(b"(", 1)[0].strip() if b"Source" in fields else package
    if not form.fullmatch(source):
        raise invalid_value(where, b"Source", source, form, accept=True)
    section = read_line(fields, b"Section", where)
    if section and not SECTION.fullmatch(section) and (form is NAME or not ACCEPTED_SECTION.fullmatch(section)):
        raise invalid_value(where, b"Section", section, SECTION if form is NAME else ACCEPTED_SECTION, accept=True)
    if is_for_installer(fields):
        raise Error(f"{where}: control data: Package-Type: a package of Debian's installer, which apt does not install")
    check_values(fields, where)
    if text[-1:] != b"\n" or (text.rstrip()[-1:] == b":" and _EMPTY_END.search(text)):
        raise Error(f"{where}: control data: the last line is cut off or has no value: dpkg refuses it")
    if len(text) > LONGEST_WORD:
        check_size(text, where)
        check_words(fields, where)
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


def is_for_installer(fields: Mapping[bytes, bytes]) -> bool:
    """Return True if the control file ``fields`` is that of a package of Debian's installer, a udeb, whatever its file is called."""
    section = fields.get(b"Section", b"").strip().rpartition(b"/")[2]
    return fields.get(b"Package-Type", b"").strip() == b"udeb" or section == b"debian-installer"


def _format_head(fields: dict[bytes, bytes]) -> bytes:
    """Return the fields as Packages has them, Package first: python-apt and others expect it there."""
    package = fields.pop(b"Package").strip()
    if not OF_INDEX.isdisjoint(fields):
        fields = {name: value for name, value in fields.items() if name not in OF_INDEX}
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
