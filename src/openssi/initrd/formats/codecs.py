"""Compression of archives for the kernel, and a reader of any initrd: a sequence of archives, each with its own codec."""

import struct
import zlib
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate
from typing import NamedTuple

from openssi.core.compression import decompress_stream
from openssi.core.errors import Error
from openssi.initrd.formats import cpio

_LZ4_LEGACY = b"\x02\x21\x4c\x18"
_LZ4_BLOCK = 8 << 20

MAGICS = {
    "none": cpio.MAGIC,
    "gzip": b"\x1f\x8b",
    "xz": b"\xfd7zXZ\0",
    "zstd": b"\x28\xb5\x2f\xfd",
    "lz4": _LZ4_LEGACY,
    "lzma": b"\x5d\0\0",
    "bzip2": b"BZh",
}
# The remedy where a file is not a boot image.
BOOT_IMAGE_HINT = "specify a boot image: /boot/openssi-initrd.img-VERSION"

CODECS = ("zstd", "gzip", "xz", "lz4", "none")
LEVELS = {"zstd": 4, "gzip": 6, "xz": 6, "lz4": 9, "none": 0}


def compress_archive(archive: bytes, codec: str, level: int | None = None) -> bytes:
    """Return ``archive`` compressed for the kernel (lib/decompress*.c); equal input gives equal bytes on every machine."""
    if codec not in CODECS:
        raise Error(f"compression '{codec}': expected one of {', '.join(CODECS)}")
    return _COMPRESSORS[codec](archive, LEVELS[codec] if level is None else level)


def _zstd(archive: bytes, level: int) -> bytes:
    import zstandard

    # One thread: more produce other bytes, and are not faster at this size.
    return zstandard.ZstdCompressor(level=level, write_checksum=False, write_content_size=True).compress(archive)


def _gzip(archive: bytes, level: int) -> bytes:
    compressor = zlib.compressobj(level, wbits=31)  # no name, no date
    return compressor.compress(archive) + compressor.flush()


def _xz(archive: bytes, level: int) -> bytes:
    import lzma

    # CRC32 is the only check that the kernel's decoder knows (Documentation/staging/xz.rst).
    return lzma.compress(archive, check=lzma.CHECK_CRC32, preset=level)


def _lz4(archive: bytes, level: int) -> bytes:
    try:
        import lz4.block
    except ImportError:
        raise Error("compression 'lz4': python3-lz4 is not installed", hint="apt install python3-lz4") from None
    parts = [_LZ4_LEGACY]
    for at in range(0, len(archive), _LZ4_BLOCK):
        block = lz4.block.compress(
            archive[at : at + _LZ4_BLOCK], mode="high_compression", compression=level, store_size=False
        )
        parts += [struct.pack("<I", len(block)), block]
    return b"".join(parts)


_COMPRESSORS: dict[str, Callable[[bytes, int], bytes]] = {
    "zstd": _zstd,
    "gzip": _gzip,
    "xz": _xz,
    "lz4": _lz4,
    "none": lambda archive, _: archive,
}


def is_compressed_from(packed: bytes, codec: str, records: Sequence[bytes]) -> bool:
    """Return True if ``packed`` is the archive of ``records``, compressed with ``codec``, and nothing beside it."""
    if codec != "zstd":
        try:
            return decompress_segment(packed, 0, codec, "") == (b"".join(records), len(packed))
        except Error:
            return False
    import zstandard

    *offsets, size = accumulate(map(len, records), initial=0)
    try:  # in one piece: in a stream's many it takes twice as long
        if zstandard.frame_content_size(packed) != size:
            return False
        archive = zstandard.ZstdDecompressor().decompress(packed, allow_extra_data=False)
    except zstandard.ZstdError:
        return False
    return all(map(archive.startswith, records, offsets))


class Segment(NamedTuple):
    """One archive of an initrd: its codec, its size in the image, and its entries."""

    codec: str
    size: int
    entries: tuple[cpio.CpioEntry, ...]


def read_segments(image: bytes, where: str) -> Iterator[Segment]:
    """Yield the archives of the initrd ``image`` in order; raises Error with the byte at which one is damaged."""
    at = 0
    while at < len(image):
        if image[at] == 0:  # the kernel skips zeros between archives
            at += 1
            continue
        codec = next((name for name, magic in MAGICS.items() if image.startswith(magic, at)), None)
        if codec is None:
            hint = "the image is damaged: make it again" if at else BOOT_IMAGE_HINT
            raise Error(f"{where}: expected a cpio archive or a known compression at byte {at}", hint=hint)
        if codec == "none":
            if at % cpio.ALIGNMENT:
                raise Error(
                    f"{where}: an uncompressed archive at byte {at}: the kernel expects a multiple of {cpio.ALIGNMENT}",
                    hint="put zeros before it, or compress it",
                )
            entries, end = cpio.unpack_cpio(image, where, at)
        else:
            plain, end = decompress_segment(image, at, codec, where)
            entries = [entry for archive in _archives(plain, where) for entry in archive]
        yield Segment(codec, end - at, tuple(entries))
        at = end


def _archives(plain: bytes, where: str) -> Iterator[list[cpio.CpioEntry]]:
    at = 0
    while at < len(plain):
        if plain[at] == 0:
            at += 1
            continue
        entries, at = cpio.unpack_cpio(plain, where, at)
        yield entries


def decompress_segment(image: bytes, at: int, codec: str, where: str) -> tuple[bytes, int]:
    """Return the archives that begin compressed at byte ``at`` of ``image``, and where they end; raises Error if they are damaged."""
    try:
        if codec == "lz4":
            return _decompress_lz4(image, at)
        return decompress_stream(image, codec, where, at)
    except (EOFError, ValueError, struct.error) as problem:
        raise Error(f"{where}: broken {codec} stream at byte {at}: {problem}") from None


def _decompress_lz4(image: bytes, at: int) -> tuple[bytes, int]:
    try:
        import lz4.block
    except ImportError:
        raise Error("an lz4 archive: python3-lz4 is not installed", hint="apt install python3-lz4") from None
    at += 4
    parts = []
    # The stream has no end mark: it ends at zeros, at another archive or at the end of the image.
    while image[at : at + 4].strip(b"\0") and not image.startswith(tuple(MAGICS.values()), at):
        (size,) = struct.unpack_from("<I", image, at)
        if size > len(image) - at - 4:
            raise EOFError("it ends early")
        try:
            parts.append(lz4.block.decompress(image[at + 4 : at + 4 + size], uncompressed_size=_LZ4_BLOCK))
        except lz4.block.LZ4BlockError as problem:
            raise ValueError(str(problem)) from None
        at += 4 + size
    if not parts:
        raise EOFError("it ends early")
    return b"".join(parts), at
