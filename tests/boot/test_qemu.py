"""The machine that all other boot tests stand on."""

import ctypes
import os
from pathlib import Path

import pytest
from support.waiting import PATIENCE_S

from openssi.core.errors import Error
from openssi.core.qemu import Machine, find_accelerator, qemu_command, run_probe

pytestmark = pytest.mark.boot


def test_the_accelerator_is_found_by_a_probe_that_ends() -> None:
    assert find_accelerator() == "tcg" or Path("/dev/kvm").exists()


def test_a_complete_processor_passes_the_probe() -> None:
    assert run_probe("tcg", PATIENCE_S) > 0


def test_seabios_is_heard_on_the_console_and_a_missing_line_is_an_error(tmp_path: Path) -> None:
    argv = [*qemu_command("bios", memory_mib=64, graphics=False), "-boot", "n"]
    with Machine("bios", argv, tmp_path) as machine:
        machine.wait("No bootable device", PATIENCE_S)
        with pytest.raises(Error, match="not seen in 1 s"):
            machine.wait("never said", 1)
    assert not machine.running


def test_a_qemu_that_refuses_its_arguments_is_an_error_with_its_words(tmp_path: Path) -> None:
    with (
        Machine("bad", [*qemu_command("bad"), "-device", "no-such-device"], tmp_path) as machine,
        pytest.raises(Error, match="no-such-device"),
    ):
        machine.wait("anything", PATIENCE_S)


def test_an_emulated_processor_lacks_the_instruction_that_makes_kernels_panic(tmp_path: Path) -> None:
    with Machine("bare", [*qemu_command("bare", memory_mib=64, accel="tcg"), "-S"], tmp_path) as machine:
        assert machine.monitor("qom-get", path="/machine/unattached/device[0]", property="cx16") is False


@pytest.mark.parametrize("lasting", [False, True])
def test_a_guest_that_does_not_wait_for_its_serial_line_loses_nothing(lasting: bool, tmp_path: Path) -> None:
    # Linux waits 10 ms at most. mov dx,0x3f8; mov al,'x'; mov cx,60000; out dx,al; loop $-1; out 0xf4,al
    sector = bytes.fromhex("baf803 b078 b960ea ee e2fd e6f4")
    disk = tmp_path / "disk.img"
    disk.write_bytes(sector.ljust(510, b"\0") + b"\x55\xaa")
    os.truncate(disk, 1 << 20)
    devices = ["-drive", f"if=virtio,format=raw,file={disk}", "-device", "isa-debug-exit,iobase=0xf4"]
    with Machine("one", [*qemu_command("one", memory_mib=64), *devices, "-S"], tmp_path, lasting=lasting) as machine:
        machine.monitor("cont")
        # until qemu has ended, no thread of this process runs: PyDLL keeps the interpreter's lock
        ended = f"until grep -q zombie /proc/{machine.pid}/status; do sleep 0.1; done"
        assert ctypes.PyDLL(None).system(f"timeout {PATIENCE_S} sh -c '{ended}'".encode()) == 0
        assert machine.text.count("x") == machine.log.read_text().count("x") == 60000
