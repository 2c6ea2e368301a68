from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from openssi.core.errors import Error
from openssi.initrd.formats import codecs, cpio

ENTRIES = cpio.add_directories(
    [cpio.file_entry("b/c", b"content", 0o755), cpio.symlink_entry("b/link", "c"), cpio.file_entry("a", b"")]
)


def test_what_is_packed_is_unpacked_again() -> None:
    archive = cpio.pack_cpio(ENTRIES, 1_700_000_000)
    entries, end = cpio.unpack_cpio(archive, "x")
    assert [entry.name for entry in entries] == ["a", "b", "b/c", "b/link"]
    assert entries == ENTRIES
    assert archive[end:].strip(b"\0") == b""


def test_equal_entries_give_equal_bytes() -> None:
    assert cpio.pack_cpio(ENTRIES, 5) == cpio.pack_cpio(list(ENTRIES), 5)
    assert cpio.pack_cpio(ENTRIES, 5) != cpio.pack_cpio(ENTRIES, 6)


@pytest.mark.parametrize("name", ["/etc/passwd", "../x", "a/../../x"])
def test_a_name_that_leads_out_is_refused(name: str) -> None:
    with pytest.raises(Error, match="leads out"):
        cpio.unpack_cpio(cpio.pack_cpio([cpio.file_entry(name, b"")], 0), "x")


@pytest.mark.parametrize("codec", codecs.CODECS)
def test_every_codec_is_read_back(codec: str) -> None:
    archive = cpio.pack_cpio(ENTRIES, 7)
    (segment,) = codecs.read_segments(codecs.compress_archive(archive, codec), "x")
    assert segment.codec == codec
    assert list(segment.entries) == ENTRIES


def test_archives_one_after_the_other_are_all_read() -> None:
    one, two = cpio.pack_cpio([cpio.file_entry("one", b"1")], 0), cpio.pack_cpio([cpio.file_entry("two", b"2")], 0)
    for codec in ("gzip", "xz", "zstd", "none"):
        image = one + codecs.compress_archive(two, codec) + bytes(4) + codecs.compress_archive(one, "gzip")
        names = [entry.name for segment in codecs.read_segments(image, "x") for entry in segment.entries]
        assert names == ["one", "two", "one"]


def test_an_uncompressed_archive_is_read_only_where_the_kernel_reads_it() -> None:
    archive = cpio.pack_cpio(ENTRIES, 7)
    assert len(list(codecs.read_segments(bytes(4) + archive, "x"))) == 1
    with pytest.raises(Error, match="at byte 3: the kernel expects a multiple of 4"):
        list(codecs.read_segments(bytes(3) + archive, "x"))


def test_an_unknown_compression_is_refused() -> None:
    with pytest.raises(Error, match="expected one of zstd"):
        codecs.compress_archive(b"", "rar")
    with pytest.raises(Error, match="at byte 0"):
        list(codecs.read_segments(b"what is this?", "x"))


IMAGES = [
    cpio.pack_cpio(ENTRIES, 7) + codecs.compress_archive(cpio.pack_cpio(ENTRIES, 7), codec) for codec in codecs.CODECS
]


@given(st.sampled_from(IMAGES), st.integers(0, 1100), st.binary(max_size=16), st.booleans())
def test_a_damaged_image_is_an_error_and_nothing_else(image: bytes, at: int, noise: bytes, cut: bool) -> None:
    damaged = image[:at] if cut else image[:at] + noise + image[at + len(noise) :]
    try:
        for segment in codecs.read_segments(damaged, "x"):
            for entry in segment.entries:
                assert ".." not in entry.name.split("/")
    except Error:
        pass
