"""Reading binary packages: ar, then tar, then the control file, with one read and one decompression.

Formats: deb(5), and POSIX.1-1988 ustar with GNU's long names. A package is read if dpkg unpacks it, and refused if not. Every malformed
input raises Error, and nothing else, with ``where`` in front. The readers are our own: with them `inv bench repo` indexes a pool in two thirds of the time of
apt-ftparchive, while python-debian's DebFile takes 19 times as long for a control file. The decompressors are not those
of core/compression: control.tar is decompressed only up to the control file, which is most of the time per package.
"""

from __future__ import annotations

import bz2
import lzma
import mmap
import re
import zlib
from collections.abc import Callable, Collection, Iterator
from functools import cache
from typing import TYPE_CHECKING

from openssi.core.errors import Error

if TYPE_CHECKING:
    from zstandard import ZstdDecompressor

# A header of ar(5): name, four fields we do not need, size, and the two bytes that end it.
_MEMBER = re.compile(rb"([^\n]{16})[^\n]{32}(?=([0-9]+) *`)[0-9 ]{10}`\n")
# How dpkg-deb begins a package, up to the content of control.tar, and the header of data.tar that follows: most need no more.
_USUAL = re.compile(
    rb"!<arch>\ndebian-binary   [^\n]{32}4         `\n2\.0\n"
    rb"(?=control\.tar(\.xz|\.zst|\.gz|)[ /]+[0-9])[^\n]{48}(?=([0-9]+) *`)[0-9 ]{10}`\n"
)
_DATA = re.compile(rb"(?=data\.tar(\.xz|\.zst|\.gz|)[ /]+[0-9])[^\n]{48}(?=([0-9]+) *`)[0-9 ]{10}`\n")
_DICTIONARY_LIMIT = 128 << 20  # that of dpkg for zstd; of xz it reads larger ones
_LZMA_LIMIT = _DICTIONARY_LIMIT + (1 << 20)  # memory of the decompressor
_TOO_LARGE = ("Memory usage limit exceeded", "Frame requires too much memory")  # messages of liblzma and libzstd
_DAMAGE = (lzma.LZMAError, zlib.error, OSError, ValueError, EOFError)
_PIECE = 8 << 20  # bytes decompressed at a time
_GZIP_INPUT = 1 << 16  # bytes at a time: zlib copies what is left after each member
_HEAD = 1 << 10  # of control.tar at first: the control file comes first in it, and decompressing is most of the work
_CONTENT_LIMIT = 32 << 20  # of a file that is read: the control file, the changelog

# The tar headers of the top directory, if it has one, and of a control file of less than 2 MiB, with its size.
_CONTROL_HEADER = re.compile(rb"(?s)(?:\./\0.{153}5.{355})?\./control\0.{114}0000([0-7]{7}).{21}0.{100}ustar.{250}")
_PARSED = (b"control", b"conffiles", b"triggers")
_FORMAT = re.compile(rb"2\.[0-9]+\n")
_OF_CONTROL = (b".xz", b".zst", b".gz", b"")  # dpkg reads data.tar in further forms
_NAMING = frozenset((b"L", b"K"))  # GNU's long names and link targets: these entries precede the one they describe
_WITHOUT_CONTENT = frozenset((b"1", b"2", b"3", b"4", b"5", b"6"))
_UNPACKED = _WITHOUT_CONTENT | {
    b"0",
    b"\0",
}  # the types that dpkg knows (lib/dpkg/tarfn.c): those of pax are not among them
_OCTAL = re.compile(rb" *[0-7]+[ \0]*")
_END = bytes(512)
_PATH_LIMIT = 4000  # bytes: PATH_MAX, with room for the directory into which dpkg unpacks
_NAME_LIMIT = 246  # bytes: NAME_MAX, less ".dpkg-new"
_TOP = re.compile(rb"(?:\./|/)+")  # before the names of entries

Archive = bytes | mmap.mmap
Span = tuple[bytes, int, int]  # suffix of the member's name, offset, size
_Pieces = Iterator[bytes]


def find_members(archive: Archive, where: str) -> tuple[Span, Span]:
    """Return the spans of control.tar and data.tar in ``archive``; Error unless it is a Debian package of format 2."""
    if usual := _USUAL.match(archive):
        size = int(usual[2])
        if data := _DATA.match(archive, usual.end() + size + (size & 1)):
            control, rest = (usual[1], usual.end(), size), (data[1], data.end(), int(data[2]))
            if data.end() + rest[2] <= len(archive):
                return control, rest
    if archive[:8] != b"!<arch>\n":
        raise Error(f"{where}: not a Debian package: no ar archive")
    spans: list[tuple[bytes, int, int]] = []
    at = 8
    while len(spans) < 3 and at < len(archive):  # like dpkg, ignore what follows data.tar
        header = _MEMBER.match(archive, at)
        if not header:
            raise Error(f"{where}: not a Debian package: bad ar header at byte {at}")
        size = int(header[2])
        at += 60
        if at + size > len(archive):
            raise Error(f"{where}: truncated: a member of {size} bytes ends after the file's {len(archive)}")
        name = header[1].rstrip(b" /")
        if not (spans and name.startswith(b"_")):  # deb(5): such members are for others
            spans.append((name, at, size))
        at += size + (size & 1)
    return _check_members(archive, spans, where)


def _check_members(archive: Archive, spans: list[Span], where: str) -> tuple[Span, Span]:
    names = [name for name, _, _ in spans]
    if len(spans) < 3 or names[0] != b"debian-binary" or names[1][:11] != b"control.tar" or names[2][:8] != b"data.tar":
        member_names = b", ".join(names[:4]).decode("ascii", "replace") or "nothing"
        raise Error(
            f"{where}: not a Debian package: expected debian-binary, control.tar, data.tar; found {member_names}"
        )
    _, at, size = spans[0]
    if not _FORMAT.match(archive, at, at + size):
        raise Error(f"{where}: not a Debian package of format 2")
    if names[1][11:] not in _OF_CONTROL:
        raise Error(
            f"{where}: {names[1].decode('ascii', 'replace')}: expected .xz, .zst, .gz or none: dpkg reads no other"
        )
    (_, control_at, control_size), (_, data_at, data_size) = spans[1:3]
    return (names[1][11:], control_at, control_size), (names[2][8:], data_at, data_size)


@cache
def _zstd_decompressor() -> ZstdDecompressor:
    import zstandard

    return zstandard.ZstdDecompressor(max_window_size=_DICTIONARY_LIMIT)


def _zstd(packed: bytes, _size: int) -> _Pieces:
    """Decompress the first frame alone, as dpkg does; of xz it reads the first stream, of gzip all members."""
    import zstandard

    try:
        if 0 <= zstandard.frame_content_size(packed) <= _PIECE:
            yield _zstd_decompressor().decompress(packed, max_output_size=_PIECE)
            return
        with _zstd_decompressor().stream_reader(packed, read_across_frames=False) as stream:
            while piece := stream.read(_PIECE):
                yield piece
    except zstandard.ZstdError as problem:
        raise ValueError(str(problem)) from None


def _gzip(packed: bytes, size: int) -> _Pieces:
    at = total = 0
    while True:
        stream = zlib.decompressobj(31)
        while not stream.eof:
            input_block = packed[at : at + _GZIP_INPUT]
            piece = stream.decompress(input_block, _next_size(size, total))
            total += len(piece)
            at += len(input_block) - len(stream.unconsumed_tail) - len(stream.unused_data)
            if not piece and not input_block and not stream.eof:
                raise ValueError("truncated")
            yield piece
        if packed[at : at + 2] != b"\x1f\x8b":  # of another member; like gzip, ignore other bytes
            return


def _stream(packed: bytes, size: int, stream: lzma.LZMADecompressor | bz2.BZ2Decompressor) -> _Pieces:
    yield (piece := stream.decompress(packed, size))
    total = len(piece)
    while not stream.eof:
        if stream.needs_input:
            raise ValueError("truncated")
        yield (piece := stream.decompress(b"", _next_size(size, total)))
        total += len(piece)


def _plain(packed: bytes, _size: int) -> _Pieces:
    yield packed


def _next_size(size: int, total: int) -> int:
    """Return the size of the next piece: proportional to the total, since joining many small pieces takes quadratic time."""
    return min(max(size, total // 2), _PIECE)


_DECODERS: dict[bytes, Callable[[bytes, int], _Pieces]] = {
    b".xz": lambda packed, size: _stream(packed, size, lzma.LZMADecompressor(lzma.FORMAT_XZ, memlimit=_LZMA_LIMIT)),
    b".zst": _zstd,
    b".gz": _gzip,
    b"": _plain,
    b".bz2": lambda packed, size: _stream(packed, size, bz2.BZ2Decompressor()),
    b".lzma": lambda packed, size: _stream(
        packed, size, lzma.LZMADecompressor(lzma.FORMAT_ALONE, memlimit=_LZMA_LIMIT)
    ),
}


def decompress_pieces(packed: bytes, suffix: bytes, where: str, size: int = _PIECE) -> _Pieces:
    """Decompress ``packed`` and yield it in pieces, about ``size`` bytes at first and larger ones later.

    Raises Error when it is damaged or ``suffix`` is unknown.
    """
    if suffix not in _DECODERS:
        raise Error(f"{where}: compression {suffix.decode('ascii', 'replace')}: expected .xz, .zst, .gz or none")
    try:
        yield from _DECODERS[suffix](packed, size)
    except _DAMAGE as problem:
        if any(text in str(problem) for text in _TOO_LARGE):
            raise Error(
                f"{where}: compressed with a dictionary of more than {_DICTIONARY_LIMIT >> 20} MiB, which is our limit",
                hint="build it with a lower level of compression: dpkg-deb -z",
            ) from None
        raise Error(f"{where}: damaged: {problem}") from None


def _parse_octal(field: bytes, where: str) -> int:
    try:
        if field[:1] == b"\x80":  # GNU's binary form for sizes over 8 GiB
            return int.from_bytes(field[1:], "big")
        digits = field.strip(b" \0")
        if digits and not digits.isdigit():
            raise ValueError
        return int(digits, 8) if digits else 0
    except ValueError:
        raise Error(f"{where}: damaged: bad number in a tar header") from None


def _check_header(header: bytes, where: str) -> None:
    """Raise Error unless ``header`` has a tar header's sum."""
    # The lower half of Adler-32 is the sum plus 1, modulo 65521, which 512 bytes of ASCII do not reach; sum() takes ten times as long.
    total = (zlib.adler32(header) & 0xFFFF) - 1 if header.isascii() else sum(header)
    if _parse_octal(header[148:156], where) != total - sum(header[148:156]) + 8 * 0x20:
        raise Error(f"{where}: damaged: not a tar header")


def _require_plain(header: bytes, where: str) -> None:
    """Raise Error unless ``header`` is that of a file, or of a link or directory without content, and has its name and size itself."""
    name, size, kind = header[:100].partition(b"\0")[0], header[124:136], header[156:157]
    is_file = kind in b"0\0" and name[-1:] != b"/" and _OCTAL.fullmatch(size)
    if not name or not (is_file or (kind in b"0\x00125" and not size.strip(b"0 \0"))):
        raise Error(
            f"{where}: control.tar: {name.decode('ascii', 'replace')!r}: not a plain file, link or directory, which is our limit",
            hint="pack it again: dpkg-deb --raw-extract, then --build",
        )


def _refill(
    source: Iterator[bytes], buffer: bytes, at: int, size: int, where: str, *, may_end: bool = False
) -> tuple[bytes, int]:
    """Return a buffer and an offset in it that has ``size`` bytes after it; ``at`` may be past the end of ``buffer``.

    With ``may_end`` it has none where the archive ends at ``at``.
    """
    while len(buffer) - at < size:
        more = next(source, None)
        if more is None:
            if may_end and len(buffer) == at:
                return b"", 0
            raise Error(f"{where}: damaged: tar archive ends early")
        beyond = at - len(buffer)
        buffer = more if beyond >= 0 else buffer[at:] + more
        at = max(beyond, 0)
    return buffer, at


def read_tar_entries(
    source: Iterator[bytes], where: str, content_of: Collection[bytes] = (), *, plain: bool = False
) -> Iterator[tuple[bytes, bytes, bytes]]:
    """Yield ``(name, type, content)`` of each entry of a tar archive; only the entries ``content_of`` have their content.

    Names lose their leading ``./`` and ``/``. Types are those of ustar's typeflag, ``b"0"`` for a plain file. With ``plain``, a
    header that tar(1) may read in another way is an Error.
    """
    buffer, at, long = b"", 0, b""
    while True:
        if len(buffer) - at < 512:
            buffer, at = _refill(source, buffer, at, 512, where, may_end=True)
        header = buffer[at : at + 512]
        at += 512
        if plain and header not in (_END, b""):
            _require_plain(header, where)
        if not header or not header[0]:  # some archives lack the empty blocks at the end
            return
        _check_header(header, where)
        size = _parse_octal(header[124:136], where)
        kind = header[156:157]
        content = b""
        if kind in _NAMING:
            if size > _PATH_LIMIT:
                raise Error(f"{where}: a path of {size} bytes in a tar header, and our limit is {_PATH_LIMIT}")
            buffer, at = _refill(source, buffer, at, size, where)
            long = buffer[at : at + size].rstrip(b"\0") if kind == b"L" else long
            if max(map(len, long.split(b"/"))) > _NAME_LIMIT:
                raise Error(f"{where}: a file name of more than {_NAME_LIMIT} bytes: dpkg does not unpack it")
            at += size + -size % 512
            continue
        if kind in _WITHOUT_CONTENT:
            size = 0
        name, long = long or _short_name(header), b""
        if name[:2] == b"./":
            name = name[2:]
        if name.startswith((b"/", b"./")):
            name = _TOP.sub(b"", name, count=1)
        if name in content_of:
            if size > _CONTENT_LIMIT:
                raise Error(f"{where}: {name.decode()}: {size} bytes, and our limit is {_CONTENT_LIMIT >> 20} MiB")
            buffer, at = _refill(source, buffer, at, size, where)
            content = buffer[at : at + size]
        yield name, kind, content
        at += size + -size % 512


def _short_name(header: bytes) -> bytes:
    name = header[:100].partition(b"\0")[0]
    if header[345] and header[257:263] == b"ustar\0":
        return header[345:500].split(b"\0", 1)[0] + b"/" + name
    return name


def read_control(archive: Archive, span: Span, where: str) -> bytes:
    """Return the control file of a package, and read no further; ``span`` comes from find_members()."""
    suffix, at, size = span
    packed = archive[at : at + size]
    if text := _usual_control(packed, suffix):
        return text
    entries = read_tar_entries(decompress_pieces(packed, suffix, where, _HEAD), where, (b"control",))
    return _require_control(next((content for name, _, content in entries if name == b"control"), b""), where)


def read_control_files(archive: Archive, span: Span, where: str) -> dict[bytes, bytes]:
    """Return those files of control.tar that dpkg parses, by name: control, and conffiles and triggers if it has them.

    The member is read to its end, which holds the checksum. A file that is there twice is an Error: dpkg would read the second.
    """
    suffix, at, size = span
    source = decompress_pieces(archive[at : at + size], suffix, where)
    parsed: dict[bytes, bytes] = {}
    for name, kind, content in read_tar_entries(source, where, _PARSED, plain=True):
        if kind == b"5" and name in (b"", b"."):
            continue
        # A directory may be a link to the top.
        if kind == b"5" or b"/" in name or name in parsed or (name in _PARSED and kind not in b"0\0"):
            printable_name = name.decode("ascii", "replace")
            raise Error(
                f"{where}: control.tar: {printable_name!r}: our limit is one plain file of each name, in no directory"
            )
        if name in _PARSED:
            parsed[name] = content
    _require_control(parsed.get(b"control", b""), where)
    _read_out(source)
    return parsed


def _require_control(text: bytes, where: str) -> bytes:
    if not text:
        raise Error(f"{where}: not a Debian package: no control file in control.tar")
    return text


def _usual_control(packed: bytes, suffix: bytes) -> bytes:
    """Return the control file where dpkg-deb puts it, right after the top directory; empty where it is not there, or at any fault."""
    stream = lzma.LZMADecompressor(lzma.FORMAT_XZ, _LZMA_LIMIT) if suffix == b".xz" else None
    try:
        tar = stream.decompress(packed, _HEAD) if stream else next(_DECODERS[suffix](packed, _HEAD))
        header = _CONTROL_HEADER.match(tar)
        if not header:
            return b""
        end = header.end() + int(header[1], 8)
        if stream and len(tar) < end:
            tar += stream.decompress(b"", end - len(tar))  # decompressing more takes half of the time per package
    except _DAMAGE:
        return b""
    return tar[header.end() : end] if len(tar) >= end else b""


def _read_out(source: Iterator[bytes]) -> None:
    for _ in source:  # damage after the control file is an error too
        pass


def read_installed_files(
    archive: Archive, span: Span, where: str, content_of: Collection[bytes] = ()
) -> tuple[list[bytes], dict[bytes, bytes]]:
    """Return the paths of all entries of data.tar but directories, in its order, and the content of those in ``content_of``.

    The archive is read to its end. Raises Error also for entries that dpkg does not unpack.
    """
    suffix, at, size = span
    source = decompress_pieces(archive[at : at + size], suffix, where)
    paths = []
    contents = {}
    for name, kind, content in read_tar_entries(source, where, content_of):
        if kind != b"5":
            if kind not in _UNPACKED:
                raise Error(
                    f"{where}: data.tar: an entry of type {kind.decode('ascii', 'replace')!r}: dpkg does not unpack it"
                )
            paths.append(name)
            if content:
                contents[name] = content
    _read_out(source)
    if b"\n" in b"".join(paths):
        raise Error(f"{where}: data.tar: a name with a line break: dpkg does not unpack it")
    return paths, contents
