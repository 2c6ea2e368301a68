"""The place of the control file in a package, and how far the package is read for it."""

from __future__ import annotations

import lzma
import tarfile
import zlib

import pytest
import zstandard

from openssi.core.errors import Error
from openssi_build.bench import package_pool
from openssi_build.repository.formats import deb

CONTROL = b"Package: a\n"
LONG = b"".join(b"Field-%d: %d\n" % (number, number * 7919) for number in range(20_000))
suffixes = pytest.mark.parametrize("suffix", [".xz", ".zst", ".gz", ""])


def package(suffix: str, **inside: bytes) -> bytes:
    data = package_pool.compress_member(package_pool.make_tar({"usr/bin/a": b"a"}), suffix)
    members = {
        f"control.tar{suffix}": package_pool.compress_member(package_pool.make_tar(inside), suffix),
        f"data.tar{suffix}": data,
    }
    return package_pool.make_ar({"debian-binary": b"2.0\n"} | members)


def control(archive: bytes, *, whole: bool = True) -> bytes:
    span = deb.find_members(archive, "t")[0]
    return deb.read_control_files(archive, span, "t")[b"control"] if whole else deb.read_control(archive, span, "t")


@suffixes
@pytest.mark.parametrize("whole", [True, False])
def test_the_control_file_is_found_at_any_place_and_of_any_length(suffix: str, whole: bool) -> None:
    assert control(package(suffix, control=CONTROL, md5sums=LONG), whole=whole) == CONTROL
    assert control(package(suffix, conffiles=LONG, control=CONTROL), whole=whole) == CONTROL
    assert control(package(suffix, control=LONG), whole=whole) == LONG


@suffixes
def test_without_a_control_file_it_is_no_package(suffix: str) -> None:
    with pytest.raises(Error, match=r"^t: not a Debian package: no control file in control\.tar$"):
        control(package(suffix, conffiles=LONG))


def entry(name: str, content: bytes = b"", kind: bytes = tarfile.REGTYPE) -> bytes:
    header = tarfile.TarInfo(name)
    header.size, header.type = len(content), kind
    return header.tobuf(tarfile.GNU_FORMAT) + content + bytes(-len(content) % 512)


OTHER = b"Package: bash\n"
SECOND_CONTROL_FILES = {
    "the same name": entry("./control", OTHER),
    "behind a link": entry("top", kind=tarfile.SYMTYPE) + entry("top/control", OTHER),
    "a link": entry("other", OTHER) + entry("control", kind=tarfile.LNKTYPE),
    "named by pax": entry("pax", b"16 path=control\n", tarfile.XHDTYPE) + entry("other", OTHER),
    "a long name": entry("long", b"control\0x", tarfile.GNUTYPE_LONGNAME) + entry("other", OTHER),
    "after no name": entry("", kind=tarfile.DIRTYPE) + entry("control", OTHER),
    "in a file that tar takes for a directory": entry("other/", entry("control", OTHER)),
}


@pytest.mark.parametrize("second", SECOND_CONTROL_FILES.values(), ids=SECOND_CONTROL_FILES.keys())
def test_a_package_cannot_have_one_name_for_us_and_another_for_dpkg(second: bytes) -> None:
    def pack(more: bytes) -> bytes:
        tar = entry("./control", CONTROL) + more + bytes(1024)
        return package_pool.make_ar({"debian-binary": b"2.0\n", "control.tar": tar, "data.tar": bytes(1024)})

    assert control(pack(entry("postrm", kind=tarfile.SYMTYPE))) == CONTROL
    with pytest.raises(Error, match=r"^t: control\.tar: .*our limit"):
        control(pack(second))


@pytest.mark.parametrize("suffix", [".xz", ".gz"])
def test_damage_after_the_control_file_is_noticed_when_the_whole_is_read(suffix: str) -> None:
    archive = bytearray(package(suffix, control=CONTROL, md5sums=LONG))
    _, at, size = deb.find_members(bytes(archive), "t")[0]
    archive[at + size - 60] ^= 1
    with pytest.raises(Error, match=r"^t: damaged: "):
        control(bytes(archive))
    assert control(bytes(archive), whole=False) == CONTROL


@suffixes
def test_the_paths_are_those_of_data_tar(suffix: str) -> None:
    archive = package(suffix, control=CONTROL)
    span = deb.find_members(archive, "t")[1]
    assert deb.read_installed_files(archive, span, "t") == ([b"usr/bin/a"], {})
    assert deb.read_installed_files(archive, span, "t", (b"usr/bin/a", b"b")) == ([b"usr/bin/a"], {b"usr/bin/a": b"a"})


def large_xz(content: bytes, code: int) -> bytes:
    """Return ``content`` as .xz whose header asks for the dictionary ``code`` (The .xz File Format, 5.3.1): 30 is 128 MiB."""
    packed = bytearray(lzma.compress(content))
    end = 12 + packed[12] * 4  # of the block's header, where its CRC32 begins
    assert packed[14:16] == b"\x21\x01", "LZMA2, with one byte of properties"
    packed[16] = code
    packed[end : end + 4] = zlib.crc32(packed[12:end]).to_bytes(4, "little")
    return bytes(packed)


def large_zstd(content: bytes, log: int) -> bytes:
    """Return ``content`` as .zst with a window of 2 ** ``log`` bytes."""
    parameters = zstandard.ZstdCompressionParameters(window_log=log, strategy=zstandard.STRATEGY_FAST, hash_log=10)
    writer = zstandard.ZstdCompressor(compression_params=parameters).compressobj()
    return writer.compress(content) + writer.flush()


def test_a_dictionary_of_128_mib_is_read_and_a_larger_one_is_over_our_limit() -> None:
    content = b"x" * 100
    for suffix, packed, larger in (
        (b".xz", large_xz(content, 30), large_xz(content, 31)),
        (b".zst", large_zstd(content, 27), large_zstd(content, 28)),
    ):
        assert b"".join(deb.decompress_pieces(packed, suffix, "x.deb")) == content
        with pytest.raises(
            Error, match=r"^x\.deb: compressed with a dictionary of more than 128 MiB, which is our limit"
        ):
            list(deb.decompress_pieces(larger, suffix, "x.deb"))
