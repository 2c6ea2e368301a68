"""The content of an image made from a few made-up modules."""

from __future__ import annotations

from pathlib import Path

import pytest
import zstandard
from support.images.module_files import elf

from openssi.core.errors import Error
from openssi.initrd import assembly, drivers, report
from openssi.initrd.formats import codecs, cpio
from openssi.kernel.modules import Modules

MODULES = {
    "fs/nfsv4.ko": ("", b""),
    "net/af_packet.ko": ("", b""),
    "net/8021q.ko": ("", b""),
    "drivers/net/phy/libphy.ko": ("", b""),
    "drivers/net/phy/mscc.ko": ("drivers/net/phy/libphy.ko", b"alias=mdio:0*\0firmware=mscc.bin\0"),
    "drivers/net/tg3.ko.zst": ("drivers/net/phy/libphy.ko", b"alias=pci:v1d2*\0firmware=tg3.bin\0"),
}


@pytest.fixture
def kernel(tmp_path: Path) -> Modules:
    directory = tmp_path / "6.1-test"
    lines = []
    for name, (needed, modinfo) in MODULES.items():
        path = directory / "kernel" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        image = elf(modinfo_text=modinfo + b"license=GPL\0")
        path.write_bytes(zstandard.compress(image) if name.endswith(".zst") else image)
        lines.append(f"kernel/{name}:" + (f" kernel/{needed}" if needed else ""))
    (directory / "modules.dep").write_text("\n".join(lines) + "\n")
    return Modules(directory)


def _inputs(text: str, kernel: Modules, root: Path) -> assembly.InitrdInputs:
    chosen = drivers.choose_drivers(drivers.parse_driver_list(text, "modules"), kernel)
    return assembly.InitrdInputs(kernel, chosen, busybox=root / "initrd/init", parts=root / "initrd")


def _plan(text: str, kernel: Modules, root: Path) -> assembly.InitrdContent:
    return assembly.plan_initrd(_inputs(text, kernel, root))


@pytest.mark.parametrize("zeros", range(4))
def test_an_uncompressed_overlay_begins_where_the_kernel_reads_it(
    zeros: int, kernel: Modules, root: Path, tmp_path: Path
) -> None:
    archive = cpio.pack_cpio([cpio.file_entry("motd", b"hello")], 0)
    (tmp_path / "first").write_bytes(codecs.compress_archive(archive, "gzip") + bytes(zeros))
    (tmp_path / "second").write_bytes(archive)
    inputs = _inputs("tg3", kernel, root)._replace(overlays=(tmp_path / "first", tmp_path / "second"))
    image = assembly.pack_initrd(inputs, assembly.plan_initrd(inputs))
    assert image.endswith(archive)
    assert (len(image) - len(archive)) % 4 == 0


def test_the_report_lists_the_files_of_an_overlay(kernel: Modules, root: Path, tmp_path: Path) -> None:
    archive = cpio.pack_cpio(cpio.add_directories([cpio.file_entry("etc/motd", b"hello")]), 0)
    (tmp_path / "more.img").write_bytes(archive)
    content = assembly.plan_initrd(_inputs("af_packet", kernel, root)._replace(overlays=(tmp_path / "more.img",)))
    heading, line = list(report.initrd_report_lines(content, 0))[-2:]
    assert (heading, line.split()) == (f"overlay more.img: {len(archive):,} bytes in the image", ["5", "etc/motd"])
    assert report.summarize_initrd(content, 0)["overlays"] == [
        {"name": "more.img", "size": len(archive), "files": [{"name": "etc/motd", "size": 5}]}
    ]


def test_a_module_in_zstd_is_unpacked(kernel: Modules, root: Path) -> None:
    entries = {entry.name: entry.content for entry in _plan("tg3", kernel, root).packed}
    assert entries["lib/modules/6.1-test/kernel/drivers/net/tg3.ko"].startswith(b"\x7fELF")


def test_phy_drivers_come_with_a_card_that_needs_their_library_and_nobody_misses_their_firmware(
    kernel: Modules, root: Path
) -> None:
    content = _plan("tg3", kernel, root)
    assert content.why["mscc"] == "PHY driver: all are included, as by MODULES=netboot"
    assert [file.name for file in content.missing] == ["tg3.bin"]


def test_a_module_that_is_kept_out_must_not_be_needed(kernel: Modules, root: Path) -> None:
    assert "mscc" not in _plan("tg3\n!mscc", kernel, root).modules
    with pytest.raises(Error, match=r"modules:2: 'libphy' is kept out, but tg3 needs it \(keep out tg3 too\)"):
        _plan("tg3\n!libphy", kernel, root)


def test_a_kernel_without_vlans_gets_its_image(kernel: Modules, root: Path) -> None:
    table = kernel.directory / "modules.dep"
    table.write_text(table.read_text().replace("kernel/net/8021q.ko:\n", ""))
    assert "nfsv4" in _plan("tg3", Modules(kernel.directory), root).modules


def test_the_report_says_how_each_module_is_loaded(kernel: Modules, root: Path) -> None:
    content = _plan("tg3\naf_packet", Modules(kernel.directory, [["blacklist", "mscc"]]), root)
    assert content.loading == {
        "tg3": "when its device appears",
        "libphy": "with tg3",
        "af_packet": "always",
        "nfsv4": "always",
        "8021q": "when the kernel asks",
        "mscc": "not by itself: blacklist",
    }
    lines = [line.split()[1:] for line in report.initrd_report_lines(content, 0)]
    assert ["libphy", "loaded", "with", "tg3", "needed", "by", "tg3"] in lines


@pytest.mark.parametrize(("when", "loaded"), [("pre:", b"libphy nfsv4\n"), ("post:", b"nfsv4 libphy\n")])
def test_a_softdep_of_the_roots_filesystem_is_loaded(when: str, loaded: bytes, kernel: Modules, root: Path) -> None:
    content = _plan("", Modules(kernel.directory, [["softdep", "nfsv4", when, "libphy"]]), root)
    assert {entry.name: entry.content for entry in content.packed}["lib/openssi/load"] == loaded
