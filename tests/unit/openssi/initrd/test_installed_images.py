"""The images in /boot: whatever they are made from is followed, and what is wrong leaves the old one."""

from __future__ import annotations

import os
import re
import shutil
import sys
import tracemalloc
from collections.abc import Callable
from pathlib import Path

import pytest
import zstandard
from support.cluster.commands import run_command
from support.images import initrd_tree
from support.images.initrd_tree import VERSION
from support.images.module_files import elf
from support.tools import ROOT

from openssi.core import run
from openssi.initrd.formats import codecs, cpio
from openssi.initrd.hooks import find_hooks
from openssi.initrd.installed_images import has_current_microcode, image_path, list_image_problems


@pytest.fixture(scope="module")
def made_tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return initrd_tree.make(tmp_path_factory.mktemp("initrd") / "root")


@pytest.fixture
def top(made_tree: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A machine whose image is up to date."""
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path / "root"))
    shutil.copytree(made_tree, tmp_path / "root")
    assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 0
    assert list(list_image_problems(tmp_path / "root")) == []
    return tmp_path / "root"


def files_of(image: bytes) -> dict[str, bytes]:
    return {entry.name: entry.content for segment in codecs.read_segments(image, "image") for entry in segment.entries}


def write(path: Path, content: str | bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content.encode() if isinstance(content, str) else content)


def rebuild_driver(top: Path) -> None:
    """As DKMS does it: a module below updates/ takes the place of the kernel's."""
    modules = top / "lib/modules" / VERSION
    write(modules / "updates/dkms/e1000.ko", elf(modinfo_text=b"description=newer\0"))
    table = (modules / "modules.dep").read_text()
    write(modules / "modules.dep", table.replace("kernel/e1000", "updates/dkms/e1000"))


def install_firmware(top: Path) -> None:
    write(top / "etc/mkinitrd/modules", "r8169\n")
    write(top / "usr/lib/firmware/rtl_nic/rtl8168d-1.fw", "firmware")


def install_microcode(top: Path) -> None:
    write(top / "cluster/node2/processor", "cpu family\t: 6\nmodel\t\t: 143\nstepping\t: 8\n")
    write(top / "usr/lib/firmware/intel-ucode/06-8f-08", bytes(48))
    write(top / "usr/lib/firmware/intel-ucode/06-8f-07", b"of no node")


def configure_overlay(top: Path, more: str = "") -> None:
    write(top / "etc/mkinitrd/more.cpio", cpio.pack_cpio([cpio.file_entry("etc/motd", b"hello")], date=0))
    write(top / "etc/mkinitrd/mkinitrd.conf", 'overlays = ["more.cpio"]\n' + more)


@pytest.mark.parametrize(
    ("change", "name"),
    [
        (lambda top: write(top / "etc/mkinitrd/modules.d/local", "r8169\n"), f"lib/modules/{VERSION}/kernel/r8169.ko"),
        (lambda top: write(top / "usr/bin/busybox", "newer"), "bin/busybox"),
        (lambda top: write(top / "etc/mkinitrd/hooks/before-root/10-x", "echo x\n"), "lib/openssi/hooks/before-root/10-x"),
        (lambda top: write(top / "etc/modprobe.d/local.conf", "options e1000 debug=1\n"), "etc/modprobe.d/openssi.conf"),
        (rebuild_driver, f"lib/modules/{VERSION}/updates/dkms/e1000.ko"),
        (install_firmware, "lib/firmware/rtl_nic/rtl8168d-1.fw"),
        (install_microcode, "kernel/x86/microcode/GenuineIntel.bin"),
        (configure_overlay, "etc/motd"),
        (lambda top: write(top / "etc/mkinitrd/mkinitrd.conf", 'compress = "gzip"\n'), "init"),
    ],
    ids=["list", "busybox", "hook", "modprobe.d", "dkms", "firmware", "microcode", "overlay", "codec"],
)  # fmt: skip
def test_a_changed_input_makes_the_image_out_of_date_until_it_is_made_again(
    change: Callable[[Path], None], name: str, top: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    change(top)
    (problem,) = list_image_problems(top)
    assert problem.startswith(f"/boot/openssi-initrd.img-{VERSION}: out of date (")
    assert problem.endswith("; run mkinitrd --all, then ssi-ksync")
    assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 0
    assert list(list_image_problems(top)) == []
    assert name in files_of(image_path(top, VERSION).read_bytes())


def test_an_overlay_is_unpacked_once(top: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    configure_overlay(top)
    assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 0
    monkeypatch.delattr(codecs, "read_segments")
    assert list(list_image_problems(top)) == []


def test_a_full_boot_is_named_as_the_reason(top: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    configure_overlay(top)
    monkeypatch.setattr("os.statvfs", lambda _: os.statvfs_result((1024, 1024, 9, 1, 1, 0, 0, 0, 0, 255)))
    (problem,) = list_image_problems(top)
    assert re.search(r"out of date \(etc/motd\), and /boot is full: [\d,]+ bytes needed, 1,024 free", problem)


def test_compressed_firmware_is_unpacked_for_kernels_that_cannot(top: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write(top / "etc/mkinitrd/modules", "r8169\n")
    write(top / "usr/lib/firmware/rtl_nic/real.fw.zst", zstandard.compress(b"firmware"))
    (top / "usr/lib/firmware/rtl_nic/rtl8168d-1.fw.zst").symlink_to("real.fw.zst")
    assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 0
    files = files_of(image_path(top, VERSION).read_bytes())
    firmware = {name: content for name, content in files.items() if "/rtl_nic/" in name}
    assert firmware == {"lib/firmware/rtl_nic/real.fw": b"firmware", "lib/firmware/rtl_nic/rtl8168d-1.fw": b"real.fw"}


def test_an_image_lacks_the_microcode_of_a_new_kind_of_processor_until_it_is_made_again(
    top: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert has_current_microcode(top)
    install_microcode(top)
    assert not has_current_microcode(top)
    assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 0
    assert has_current_microcode(top)


def test_the_readme_beside_the_hooks_is_none() -> None:
    assert find_hooks(ROOT / "node/mkinitrd/etc/mkinitrd/hooks") == {}


BROKEN: dict[str, tuple[Callable[[Path], object], str]] = {
    "driver": (lambda top: write(top / "etc/mkinitrd/modules", "e1001\n"), "modules:1: kernel 6.12.1-amd64 has no module 'e1001' (did you mean e1000"),
    "directory": (lambda top: (top / "etc/mkinitrd/modules.d/old").mkdir(parents=True), "modules.d/old: Is a directory"),
    "file": (lambda top: write(top / "etc/mkinitrd/modules.d", "e1000\n"), "modules.d: Not a directory"),
    "module": (lambda top: (top / f"lib/modules/{VERSION}/kernel/e1000.ko").unlink(), "e1000.ko: no such file"),
    "busybox": (lambda top: (top / "usr/bin/busybox").unlink(), "apt install busybox-static"),
    "hook": (lambda top: write(top / "etc/mkinitrd/hooks/before-root/x", "if\n"), "before-root/x"),
    "point": (lambda top: write(top / "etc/mkinitrd/hooks/after/x", "id\n"), "expected a file in before-network or before-root"),
    "no point": (lambda top: write(top / "etc/mkinitrd/hooks/x", "id\n"), "hooks/x: expected a file in before-network or before-root"),
    "key": (lambda top: write(top / "etc/mkinitrd/mkinitrd.conf", "codec = 1\n"), "mkinitrd.conf: unknown key 'codec'"),
    "codec": (lambda top: write(top / "etc/mkinitrd/mkinitrd.conf", "compress = 'zip'\n"), "'zip': expected one of zstd"),
    "kernel": (lambda top: write(top / f"boot/config-{VERSION}", "\nCONFIG_RD_XZ=y\n# CONFIG_RD_ZSTD is not set\n"), "the kernel reads no image in zstd"),
    "machine": (lambda top: write(top / f"boot/config-{VERSION}", '#\nCONFIG_CC_VERSION_TEXT="vax-linux-gnu-gcc-14"\nCONFIG_RD_ZSTD=y\n'), "a kernel for vax, and this machine is"),
    "lz4": (lambda top: configure_overlay(top, "compress = 'lz4'\n"), "the kernel reads an lz4 stream to the end of the image"),
    "no archive": (lambda top: write(top / "etc/mkinitrd/overlays.d/README", "Put archives here.\n"), "overlays.d/README: expected a cpio archive or a known compression at byte 0 (an overlay is"),
    "cut off": (lambda top: write(top / "etc/mkinitrd/overlays.d/x", cpio.pack_cpio([cpio.file_entry("x", b"x" * 99)], 0)[:150]), "overlays.d/x: the cpio archive ends early"),
    "empty": (lambda top: write(top / "etc/mkinitrd/overlays.d/x", ""), "overlays.d/x: empty"),
    "overlay": (lambda top: write(top / "etc/mkinitrd/mkinitrd.conf", "overlays = ['x']\n"), "etc/mkinitrd/x: no such file"),
}  # fmt: skip


@pytest.mark.parametrize("name", BROKEN)
def test_what_is_wrong_is_one_line_in_every_report_and_the_old_image_stays(
    name: str, top: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    damage, reason = BROKEN[name]
    before = image_path(top, VERSION).read_bytes()
    damage(top)
    capsys.readouterr()
    assert run_command("mkinitrd", ["--all"], monkeypatch) == 1
    output, errors = capsys.readouterr()
    assert (output, errors.count("\n")) == ("", 1)
    assert f"openssi-initrd.img-{VERSION}: not changed: " in errors
    assert reason in errors
    (problem,) = list_image_problems(top)
    assert reason in problem
    assert image_path(top, VERSION).read_bytes() == before


def test_a_kernel_that_lacks_a_driver_is_reported_and_stops_no_other(
    top: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cloud = "6.12.0-cloud-amd64"
    initrd_tree.add_kernel(top, cloud, without="e1000")
    write(top / "etc/mkinitrd/modules.d/local", "#\nnfsv4 x=1\n")
    assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 1
    assert "not made: " in capsys.readouterr().err
    assert b"nfsv4" in b"".join(files_of(image_path(top, VERSION).read_bytes()).values())
    # every later call about another kernel says it again
    assert run_command("mkinitrd", [VERSION], monkeypatch) == 0
    assert f"warning: /boot/openssi-initrd.img-{cloud}: not made: " in capsys.readouterr().err


def test_options_count_for_one_call_and_the_configuration_for_all(top: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write(top / "etc/mkinitrd/mkinitrd.conf", 'compress = "xz"\nmicrocode = []\n')

    def codec_of_image(*words: str) -> str:
        assert run_command("mkinitrd", ["--quiet", *words], monkeypatch) == 0
        return next(codecs.read_segments(image_path(top, VERSION).read_bytes(), "image")).codec

    assert codec_of_image("--compress", "gzip", VERSION) == "gzip"
    assert codec_of_image("--all") == "xz"


def test_a_second_image_with_a_configuration_of_its_own_is_followed_too(
    top: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    own = top / "etc/mkinitrd/test"
    second = image_path(top, f"{VERSION}@test")
    write(own / "modules", "e1000\n")
    assert list(list_image_problems(top)) == []
    assert run_command("mkinitrd", ["-q", "-d", str(own), "-o", str(second), VERSION], monkeypatch) == 0
    write(own / "modules", "r8169\n")
    (problem,) = list_image_problems(top)
    assert problem.startswith(f"/boot/{second.name}: out of date (")
    assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 0
    assert f"lib/modules/{VERSION}/kernel/r8169.ko" in files_of(second.read_bytes())
    assert f"lib/modules/{VERSION}/kernel/e1000.ko" in files_of(image_path(top, VERSION).read_bytes())


@pytest.mark.parametrize(
    "spoil",
    [
        lambda _: b"",  # as a power cut leaves new files
        lambda content: codecs.compress_archive(b"of an attacker", "zstd"),
        lambda content: content + codecs.compress_archive(b"of an attacker", "zstd"),
        lambda content: content.replace(b"busybox", b"evilbox"),  # of the same size
    ],
)
def test_a_cache_that_was_changed_is_no_matter(
    top: Path, monkeypatch: pytest.MonkeyPatch, spoil: Callable[[bytes], bytes]
) -> None:
    before = image_path(top, VERSION).read_bytes()
    for path in (top / "var/cache/openssi/initrd").iterdir():
        path.write_bytes(spoil(path.read_bytes()))
    assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 0
    assert image_path(top, VERSION).read_bytes() == before


@pytest.mark.parametrize("own", ["", "echo done"])
def test_dkms_makes_images_again_after_the_command_that_an_administrator_gave_it(own: str) -> None:
    configuration = ROOT / "node/mkinitrd/etc/dkms/framework.conf.d/openssi.conf"
    script = 'post_transaction=$2; . "$1"; . "$1"; echo "$post_transaction"'  # dkms reads it twice
    command = run.output(["sh", "-euc", script, "sh", configuration, own], timeout=60).decode()
    assert command.startswith(f"{own or ':'}; ")
    assert command.count("|| /usr/lib/openssi/renew-initrds") == 1


def configure_failover(top: Path) -> Path:
    """Write the members' configuration as ssi-failover does, and return the path of their image."""
    own = top / "etc/mkinitrd/failover"
    write(own / "overlays.d/layer", cpio.pack_cpio([cpio.file_entry("layer", b"HA")], date=0))
    write(own / "modules.d/failover", "r8169\n")
    for name in ("modules", "mkinitrd.conf"):
        (own / name).symlink_to(f"../{name}")
    return image_path(top, f"{VERSION}@failover")


@pytest.mark.parametrize(("option", "path"), [("--overlay", "more.cpio"), ("--config", "etc/mkinitrd")])
def test_no_option_removes_the_ha_layer(option: str, path: str, top: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    image = configure_failover(top)
    image.touch()
    write(top / "more.cpio", cpio.pack_cpio([cpio.file_entry("more", b"")], date=0))
    assert run_command("mkinitrd", ["--all", option, str(top / path)], monkeypatch) == 0
    files = files_of(image.read_bytes())
    assert "layer" in files
    assert ("more" in files) == (option == "--overlay")


def test_each_kernel_with_the_members_drivers_gets_their_image(top: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    image = configure_failover(top)
    initrd_tree.add_kernel(top, "6.12.0-cloud-amd64", without="r8169")
    assert any(line.startswith(f"/boot/{image.name}: missing") for line in list_image_problems(top))
    assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 0
    assert list((top / "boot").glob("*@failover")) == [image]
    assert list(list_image_problems(top)) == []


def test_members_get_the_common_overlays_before_the_ha_layer(top: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    image = configure_failover(top)
    entries = [cpio.file_entry(name, b"common") for name in ("layer", "more")]
    write(top / "etc/mkinitrd/overlays.d/site", cpio.pack_cpio(entries, date=0))
    assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 0
    files = files_of(image.read_bytes())
    assert (files["more"], files["layer"]) == (b"common", b"HA")


@pytest.mark.parametrize("line", ["!nfsv4", "!nfs*"])
def test_the_filesystem_of_the_root_cannot_be_kept_out(line: str, top: Path) -> None:
    write(top / "etc/mkinitrd/modules", f"e1000\n{line}\n")
    (problem,) = list_image_problems(top)
    assert "modules:2: 'nfsv4' is kept out, but every image needs it" in problem


def test_a_changed_list_copies_no_cached_archive(top: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    size = 2 << 20
    write(top / "usr/bin/busybox", os.urandom(size))
    assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 0
    write(top / "etc/mkinitrd/modules", "r8169\n")
    tracemalloc.start()
    try:
        assert run_command("mkinitrd", ["--all", "--quiet"], monkeypatch) == 0
        assert tracemalloc.get_traced_memory()[1] < 3.5 * size  # the file, its cached archive, and that unpacked
    finally:
        tracemalloc.stop()


def test_the_command_spends_no_time_on_collecting_its_imports() -> None:
    script = (
        "import atexit, gc, sys; sys.path.insert(0, sys.argv.pop()); "
        "atexit.register(lambda: print(gc.get_freeze_count() > 5000)); exec(open(sys.argv.pop()).read())"
    )
    output = run.output(
        [sys.executable, "-B", "-c", script, "--version", ROOT / "node/mkinitrd/usr/sbin/mkinitrd", ROOT / "src"],
        timeout=60,
    )
    assert output.endswith(b"True\n")
