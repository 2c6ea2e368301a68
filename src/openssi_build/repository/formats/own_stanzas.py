"""Reading the stanzas of Packages and Sources that `control` and `dsc` have made: they need no parser."""

from __future__ import annotations

import re

from openssi.core.errors import Error

# A path below the repository that is a file of its pool: printable ASCII without spaces, no part empty, "." or "..".
_POOL_PATH = re.compile(rb"pool(?:/(?!\.{1,2}(?:/|\Z))[!-.0-~]++)+")
# The lines that format_packages_stanza() and format_sources_stanza() put last: no field before them can imitate them.
_BINARY_END = re.compile(rb"\nFilename: (\S+)\nSize: ([0-9]{1,15})\nSHA256: ([0-9a-f]{64})\n*\Z")
_SOURCE_END = re.compile(rb"\nDirectory: (\S+)\nChecksums-Sha256:((?:\n [0-9a-f]{64} [0-9]{1,15} [^/\s]+)+)\n*\Z")
# The same for all stanzas of a text, with _POOL_PATH in it; each match ends where a stanza does.
_BINARY_ENDS = re.compile(
    r"\nFilename: (pool(?:/(?!\.{1,2}[/\n])[!-.0-~]++)+)\nSize: [0-9]{1,15}\nSHA256: ([0-9a-f]{64})\n\n"
)


def stanza_value(stanza: bytes, name: bytes) -> bytes:
    """Return the first line of field ``name`` in a stanza of our own making, empty if it has none."""
    head = name + b":"
    if stanza.startswith(head):
        start = 0
    else:
        start = stanza.find(b"\n" + head) + 1
        if not start:
            return b""
    start += len(head)
    end = stanza.find(b"\n", start)
    return stanza[start : end if end >= 0 else None].strip()


def _is_source(stanza: bytes) -> bool:
    return stanza.rfind(b"\nDirectory: ") > stanza.rfind(b"\nFilename: ")


def stanza_identity(stanza: bytes) -> tuple[bytes, bytes, bytes]:
    """Return package, version and architecture (``source`` for a source package) of a stanza of our own making."""
    architecture = b"source" if _is_source(stanza) else stanza_value(stanza, b"Architecture")
    return stanza_value(stanza, b"Package"), stanza_value(stanza, b"Version"), architecture


def stanza_source(stanza: bytes) -> tuple[bytes, bytes]:
    """Return name and version of the source package that a stanza of our own making is from, or is."""
    name, _, version = stanza_value(stanza, b"Source").partition(b"(")
    return (
        name.strip() or stanza_value(stanza, b"Package"),
        version.rstrip(b") ") or stanza_value(stanza, b"Version"),
    )


def stanza_files(stanza: bytes) -> list[tuple[str, int, str]]:
    """Return ``(path, size, sha256)`` of every file of a stanza of our own making, the .dsc first.

    Only the last lines are read, which we have written; the fields of the package itself come before them. Raises Error
    when the stanza does not end with such lines, or a path is not one of the pool.
    """
    pool_files = []
    if end := _BINARY_END.search(stanza, stanza.rfind(b"\nFilename: ")):
        pool_files = [(end[1], end[2], end[3])]
    elif end := _SOURCE_END.search(stanza, stanza.rfind(b"\nDirectory: ")):
        lines = (line.split(b" ") for line in end[2].split(b"\n ")[1:])
        pool_files = [(end[1] + b"/" + name, size, digest) for digest, size, name in lines]
    if not pool_files or not all(_POOL_PATH.fullmatch(path) for path, _, _ in pool_files):
        name = stanza[:80].partition(b"\n")[0].decode("utf-8", "replace")
        raise Error(f"index of the repository: {name}: expected its files in the pool in the last lines of the stanza")
    return [(path.decode(), int(size), digest.decode()) for path, size, digest in pool_files]


def list_indexed_files(text: bytes) -> dict[str, str]:
    """Return the SHA256 by path that stanza_files() has for every stanza of ``text``, an index of our own making, by one search."""
    matches = _BINARY_ENDS.findall(text.decode("latin-1"))
    if len(matches) == text.count(b"\n\n"):
        return dict(matches)
    return {path: digest for stanza in text.split(b"\n\n") if stanza for path, _, digest in stanza_files(stanza)}


def is_pool_path(path: str) -> bool:
    """Return True if ``path`` is that of a file below ``pool/``."""
    return _POOL_PATH.fullmatch(path.encode("utf-8", "surrogateescape")) is not None
