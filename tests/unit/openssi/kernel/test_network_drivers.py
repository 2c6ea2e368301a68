"""The report on a kernel's network drivers, as `mkinitrd --list-drivers` and `inv nic-drivers` print it."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from support.images.module_files import elf

from openssi.core.errors import Error
from openssi.kernel.modules import Modules
from openssi.kernel.network_drivers import format_network_drivers

_ALIAS = "pci:v0000{}d0000{}sv*sd*bc*sc*i*"


@pytest.fixture
def kernel(tmp_path: Path) -> Modules:
    """A kernel with one Ethernet driver, which needs firmware."""
    directory = tmp_path / "6.1-test"
    module = directory / "kernel/drivers/net/ethernet/intel/e100.ko"
    module.parent.mkdir(parents=True)
    alias = _ALIAS.format("8086", "1229")
    fields = ("description=Intel PRO/100", f"alias={alias}", "firmware=e100/d101m_ucode.bin")
    module.write_bytes(elf(modinfo_text="".join(f"{field}\0" for field in fields).encode()))
    (directory / "modules.dep").write_text("kernel/drivers/net/ethernet/intel/e100.ko:\n")
    (directory / "modules.alias").write_text(f"alias {alias} e100\n")
    for table in ("softdep", "symbols", "builtin"):
        (directory / f"modules.{table}").write_text("")
    return Modules(directory)


def test_a_driver_has_its_ids_and_firmware_once_it_is_asked_for(kernel: Modules) -> None:
    short, package = format_network_drivers(kernel, "", as_json=False).splitlines()
    assert short.split() == ["e100", "Intel", "PRO/100"]
    assert package.startswith("  firmware package: firmware-")
    lines = format_network_drivers(kernel, "8086:1229", as_json=False).splitlines()
    assert lines == [short, "  ids: pci:8086:1229", "  firmware: e100/d101m_ucode.bin", package]
    (record,) = json.loads(format_network_drivers(kernel, "e100", as_json=True))
    assert record["ids"] == ["pci:8086:1229"]


def test_a_card_without_driver_is_an_error(kernel: Modules) -> None:
    with pytest.raises(Error, match=r"kernel 6\.1-test: no driver for 8086:ffff"):
        format_network_drivers(kernel, "8086:ffff", as_json=False)
