"""The cache of one repository: chunk texts and their compressed forms by content.

The cache can be deleted at any time: it is rebuilt from the published tree. A damaged entry counts as absent.
"""

from __future__ import annotations

import contextlib
import os
import zlib
from collections.abc import Callable, Iterable, Iterator
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from openssi.core.errors import Error
from openssi_build.cache import read_private_file
from openssi_build.repository.formats import xz
from openssi_build.repository.formats.release import ListedFile

if TYPE_CHECKING:
    from _hashlib import HASH

_CHECK = 4  # bytes before a compressed chunk


class StaleCache(Error):  # noqa: N818 - not an error of the user's, and never shown
    """The cache lacks an entry or is damaged: it must be rebuilt from the published tree."""


def _gzip_member(text: bytes, effort: int) -> bytes:
    packer = zlib.compressobj(effort, zlib.DEFLATED, 31)  # 31: with gzip's header, which zlib leaves undated
    return packer.compress(text) + packer.flush()


def _zstd_frame(text: bytes, effort: int) -> bytes:
    import zstandard

    return zstandard.ZstdCompressor(level=3 * effort, write_checksum=True, write_content_size=True).compress(text)


def _joiner(empty: bytes) -> Callable[[Iterable[bytes]], Iterator[bytes]]:
    def join(pieces: Iterable[bytes]) -> Iterator[bytes]:
        some = False
        for piece in pieces:
            some = True
            yield piece
        if not some:
            yield empty

    return join


class Compression(NamedTuple):
    """How to compress a chunk, and how to join compressed chunks into a file that apt reads to its end."""

    pack: Callable[[bytes, int], bytes]  # arguments: a text, and the effort from 1 to 9
    join: Callable[[Iterable[bytes]], Iterator[bytes]]


COMPRESSIONS = {
    "xz": Compression(xz.compress_block, xz.join_blocks),
    "gz": Compression(_gzip_member, _joiner(_gzip_member(b"", 9))),
    "zst": Compression(_zstd_frame, _joiner(b"\x28\xb5\x2f\xfd\x20\x00\x01\x00\x00")),  # RFC 8878: a raw block of 0
}


class _Beginning(NamedTuple):
    """The hash and the size of the first chunks of an index, and the longer beginnings by the name of their next chunk."""

    digest: HASH
    size: int
    longer: dict[str, _Beginning]


class ChunkStore:
    """Chunks by content in ``directory``: ``<name>`` is a text, ``<name>.xz`` its compressed form."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._checked: set[str] = set()  # names whose text was hashed by this process
        self.joined: set[tuple[str, ...]] = set()  # the chunks of each index that is as its Release lists it
        self._beginning = _Beginning(sha256(), 0, {})
        try:
            directory.mkdir(parents=True, exist_ok=True)
        except FileExistsError:
            raise StaleCache(f"{directory}: not a directory") from None

    def text(self, name: str) -> bytes:
        """Return the text of a chunk; StaleCache when it is missing or damaged."""
        text = self.read_unchecked(name)
        if name not in self._checked and _name(text) != name:
            raise StaleCache(f"{self.directory / name}: damaged")
        self._checked.add(name)
        return text

    def read_unchecked(self, name: str) -> bytes:
        """Return the text of a chunk without hashing it, for a caller that has another hash of it; StaleCache when it is missing."""
        text = read_private_file(f"{self.directory}/{name}")
        if text is None:
            raise StaleCache(f"{self.directory / name}: no such chunk, or that of another user")
        return text

    def hash_joined(self, names: Iterable[str], read: Callable[[str], bytes]) -> ListedFile:
        """Return size and hash of the chunks ``names`` together; a beginning that was hashed before is not ``read`` again."""
        part = self._beginning
        for name in names:
            if name not in part.longer:
                text, digest = read(name), part.digest.copy()
                digest.update(text)
                part.longer[name] = _Beginning(digest, part.size + len(text), {})
            part = part.longer[name]
        return ListedFile(part.size, part.digest.hexdigest())

    def distrust(self) -> None:
        """Forget all hashes of joined chunks: one of them was not that of its Release."""
        self.joined.clear()
        self._beginning.longer.clear()

    def trust(self, names: Iterable[str]) -> None:
        """Let text() not hash the chunks ``names`` again: the caller has compared their texts with a Release."""
        self._checked.update(names)

    def put(self, text: bytes) -> str:
        """Store ``text`` and return its name."""
        name = _name(text)
        if name not in self._checked:
            _write_entry(f"{self.directory}/{name}", text)
            self._checked.add(name)
        return name

    def compressed(self, name: str, form: str, effort: int) -> bytes:
        """Return the chunk ``name`` in the compressed form ``form``, compressing it with ``effort`` unless it is cached."""
        path = f"{self.directory}/{name}.{form}"
        content = read_private_file(path)
        if content is not None and _checksum(f"{name}.{form}", packed := content[_CHECK:]) == content[:_CHECK]:
            return packed
        packed = COMPRESSIONS[form].pack(self.text(name), effort)
        _write_entry(path, _checksum(f"{name}.{form}", packed) + packed)
        return packed

    def prune(self, used: Iterable[str]) -> None:
        """Remove every chunk whose name is not in ``used``."""
        keep = set(used)
        self._checked &= keep
        with os.scandir(self.directory) as entries:
            for entry in entries:
                if entry.name.partition(".")[0] not in keep:
                    os.unlink(entry.path)  # noqa: PTH108 - thousands of them


def _write_entry(path: str, content: bytes) -> None:
    """Write a file of the store in place, without a rename: one that is cut off counts as damaged."""
    with contextlib.suppress(FileNotFoundError):
        os.unlink(path)  # noqa: PTH108 - it may be a link, or another user's
    try:
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o644), "wb") as stream:
            stream.write(content)
    except OSError as problem:
        problem.filename = path  # a full disk is known by the descriptor alone
        raise


def _checksum(name: str, packed: bytes) -> bytes:
    """Return the check of the file ``name`` against damage, also against the content of another file; it is not against forgery."""
    return zlib.crc32(packed, zlib.crc32(name.encode())).to_bytes(_CHECK, "big")


def _name(text: bytes) -> str:
    return sha256(text).hexdigest()[:40]
