"""Decompression limited in size: a stream that unpacks to more than its limit is broken or hostile."""

from __future__ import annotations

import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from openssi.core.errors import Error

LIMIT = 1 << 30  # bytes of decompressed content
CODECS = {".bz2": "bzip2", ".gz": "gzip", ".lzma": "lzma", ".xz": "xz", ".zst": "zstd"}
_PIECE = 1 << 16  # input bytes at a time, so that the rest after a stream is not copied whole for each stream
# zstandard's decompressor takes no limit, and three bytes of a frame without a size can grow to 128 KiB.
_UNSIZED_PIECE = 4096


class _Decompressor(Protocol):
    """The interface that zlib, lzma and bz2 share."""

    @property
    def eof(self) -> bool: ...
    @property
    def unused_data(self) -> bytes: ...
    def decompress(self, data: memoryview, max_length: int, /) -> bytes: ...


def decompress_file(path: Path, *, limit: int = LIMIT) -> bytes:
    """Return the content of ``path`` without the compression that its suffix names; raises Error as decompress()."""
    return decompress_bytes(path.read_bytes(), CODECS.get(path.suffix, ""), str(path), limit=limit)


def decompress_bytes(content: bytes, codec: str, where: str, *, limit: int = LIMIT) -> bytes:
    """Return the joined streams of ``content``, compressed with ``codec``: a value of CODECS, or "" for none.

    Raises Error, which begins with ``where``, if a stream is damaged or the result is larger than ``limit`` bytes.
    """
    if not codec:
        return content
    parts: list[bytes] = []
    size = at = 0
    while at < len(content) or not parts:
        plain, at = decompress_stream(content, codec, where, at, limit=limit - size)
        parts.append(plain)
        size += len(plain)
    return b"".join(parts)


def decompress_stream(content: bytes, codec: str, where: str, at: int = 0, *, limit: int = LIMIT) -> tuple[bytes, int]:
    """Decompress the one stream that begins at byte ``at``; return its content and the position of its end.

    Raises Error as decompress().
    """
    view = memoryview(content)[at:]
    try:
        decompressor, piece = _DECOMPRESSORS[codec](view, limit)
        parts, size, input_offset = [], 0, 0
        while not decompressor.eof:
            if input_offset >= len(view):
                raise EOFError("it ends early")
            part = decompressor.decompress(view[input_offset : input_offset + piece], limit - size + 1)
            input_offset += piece
            size += len(part)
            if size > limit:
                raise _too_large(limit)
            parts.append(part)
    except _stream_errors() as problem:
        place = f" at byte {at}" if at else ""
        raise Error(f"{where}: broken {codec} stream{place}: {problem}") from None
    return b"".join(parts), at + min(input_offset, len(view)) - len(decompressor.unused_data)


def _stream_errors() -> tuple[type[Exception], ...]:
    import lzma  # few commands need it

    return lzma.LZMAError, zlib.error, EOFError, OSError, ValueError


def _too_large(limit: int) -> ValueError:
    return ValueError(f"it unpacks to more than {limit:,} bytes")


class _Zstd:
    """zstandard's decompressor of one frame with the interface of the standard library's."""

    def __init__(self) -> None:
        import zstandard  # most commands never need it

        self._error = zstandard.ZstdError
        self._inner = zstandard.ZstdDecompressor().decompressobj()

    @property
    def eof(self) -> bool:
        return self._inner.eof

    @property
    def unused_data(self) -> bytes:
        return self._inner.unused_data

    def decompress(self, data: memoryview, _max_length: int, /) -> bytes:
        try:
            return self._inner.decompress(data)
        except self._error as problem:
            raise ValueError(str(problem)) from None


def _start_zstd(view: memoryview, limit: int) -> tuple[_Decompressor, int]:
    import zstandard

    try:
        size = zstandard.frame_content_size(view)
    except zstandard.ZstdError as problem:
        raise ValueError(str(problem)) from None
    if size > limit:
        raise _too_large(limit)
    return _Zstd(), _PIECE if size >= 0 else _UNSIZED_PIECE


def _start_xz(_view: memoryview, _limit: int) -> tuple[_Decompressor, int]:
    import lzma

    return lzma.LZMADecompressor(lzma.FORMAT_XZ), _PIECE


def _start_lzma(_view: memoryview, _limit: int) -> tuple[_Decompressor, int]:
    import lzma

    return lzma.LZMADecompressor(lzma.FORMAT_ALONE), _PIECE


def _start_bzip2(_view: memoryview, _limit: int) -> tuple[_Decompressor, int]:
    import bz2

    return bz2.BZ2Decompressor(), _PIECE


_DECOMPRESSORS: dict[str, Callable[[memoryview, int], tuple[_Decompressor, int]]] = {
    "bzip2": _start_bzip2,
    "gzip": lambda _view, _limit: (zlib.decompressobj(wbits=31), _PIECE),
    "lzma": _start_lzma,
    "xz": _start_xz,
    "zstd": _start_zstd,
}
