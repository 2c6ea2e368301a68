"""Source packages: from a .dsc, dsc(5), to its stanza of Sources."""

from __future__ import annotations

import re
from typing import NamedTuple

from openssi.core.errors import Error
from openssi_build.repository.formats.deb822 import (
    NAME,
    OF_INDEX,
    check_size,
    check_words,
    parse_stanza,
    require_field,
)
from openssi_build.repository.formats.relations import OF_SOURCE, VERSION, check_relations

_NOT_COPIED = (OF_INDEX - {b"Package-List"}) | {b"Source", b"Package"}
_SIGNED = b"-----BEGIN PGP SIGNED MESSAGE-----"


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
    package = require_field(fields, b"Source", NAME, where)
    version = require_field(fields, b"Version", VERSION, where)
    if not fields.get(b"Format", b"1.0").strip():
        raise Error(f"{where}: control data: Format: empty: dpkg-source refuses it")
    check_relations(fields, where, OF_SOURCE)
    check_size(text, where)
    check_words(fields, where)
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
    lines += [name + b":" + value + b"\n" for name, value in entry.fields.items() if name not in _NOT_COPIED]
    sums = "".join(f" {file.md5} {file.size} {file.name}\n" for file in entry.files)
    hashes = "".join(f" {file.sha256} {file.size} {file.name}\n" for file in entry.files)
    lines.append(f"Files:\n{sums}Directory: {directory}\nChecksums-Sha256:\n{hashes}\n".encode())
    stanza = b"".join(lines)
    check_size(stanza, where)
    return stanza
