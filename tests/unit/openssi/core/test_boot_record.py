import struct

import pytest

from openssi.core.boot_record import FAT16_LBA, LINUX, pack_boot_record


@pytest.mark.parametrize("kind", [FAT16_LBA, LINUX])
def test_a_boot_record_has_code_and_one_active_partition(kind: int) -> None:
    record = pack_boot_record(b"\xfa" * 512, kind, [(2048, 30720)])
    assert record[:440] == b"\xfa" * 440
    assert (record[446], record[450]) == (0x80, kind)
    assert struct.unpack_from("<II", record, 454) == (2048, 30720)
    assert record[462:] == bytes(48) + b"\x55\xaa"


def test_short_code_is_padded() -> None:
    assert pack_boot_record(b"\xfa", LINUX, [(1, 1)])[1:440] == bytes(439)
    assert len(pack_boot_record(b"", LINUX, [(1, 1)])) == 512
