"""Another architecture or Debian release is one row and data: nothing else names them."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.toolchain.sources import parse_source
from support.tools import ROOT

from openssi.cluster.boot import localboot
from openssi.core import platforms
from openssi.core.errors import Error
from openssi.core.platforms import Architecture, BootClient, BootFile, Suite
from openssi.core.qemu import qemu_command
from openssi.netboot import dhcp, loaders, media, tftp_tree
from openssi.netboot.kernel_images import KernelImage
from openssi.netboot.network import derive_network
from openssi_build.boot import initrd_images, manifest, netboot_images, qualified_kernels
from openssi_build.boot.provenance import Provenance
from openssi_build.lab import disk_image
from openssi_build.packages.source_package import SourceVersion
from openssi_build.project import Project
from openssi_build.settings import RepositorySettings, load_settings
from openssi_build.upstream.mirror import Mirror

AMD64 = platforms.ARCHITECTURES["amd64"]
M68K = Architecture(
    name="m68k",
    machine="m68k",
    triplet="m68k-linux-gnu",
    linker="ld.so.1",
    qemu="qemu-system-m68k",
    qemu_package="qemu-system-misc",
    qemu_machine="virt",
    tcg_processor="max",
    console="ttyM0",
    microcode="",
    uefi_package="qemu-uefi-m68k",
    uefi_code=Path("/usr/share/m68k/CODE.fd"),
    uefi_variables=Path("/usr/share/m68k/VARS.fd"),
    bios="",
    bios_http="",
    loaders=(BootFile("emile.efi", "usr/lib/emile/emile.efi", "emile"),),
    clients=(BootClient("toaster", 77, "emile.efi"), BootClient("oven", 78, "emile.efi", http=True)),
    media=(
        BootFile("ipxe.efi", "usr/lib/ipxe/m68k.efi", "ipxe"),
        BootFile("EFI/BOOT/BOOTM68K.EFI", "usr/lib/shim/m68k.efi", "shim-m68k"),
    ),
    disk=(),
    grub_bios="",
    disk_packages=("linux-image-atari",),
)
# A word of one architecture or release; the words of made-up pools and of peers' configurations stay in bench/.
_PLATFORM = re.compile(
    r"amd64|x86_64|x86-64|trixie|bookworm|i386-pc|OVMF_|q35|BOOTX64|grubx64|shimx64|pxelinux\.0|qemu-system-x86|ovmf|/x86/"
    r"|^console=ttyS\d"
)
_MADE_UP = ("bench/package_pool.py", "bench/peers.py", "bench/pool_writer.py")


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Project:
    """A checkout for Debian potato on m68k: two rows and two data files."""
    monkeypatch.setitem(platforms.ARCHITECTURES, "m68k", M68K)
    monkeypatch.setitem(platforms.SUITES, "potato", Suite("potato", 14, clients=("potato",)))
    (tmp_path / "openssi.toml").write_text('[repository]\nsuite = "potato"\narchitectures = ["m68k"]\n')
    (tmp_path / "kernels").mkdir()
    (tmp_path / "kernels/potato-m68k.toml").write_text(
        'package = "linux-image-atari"\nsuite = "potato"\narchitecture = "m68k"\n'
    )
    return Project(tmp_path, tmp_path / "cache", load_settings(tmp_path))


def test_a_row_and_data_files_are_all_that_is_touched(project: Project, tmp_path: Path) -> None:
    platform = project.platform
    assert platform is M68K
    assert initrd_images.list_kernel_names(project) == ["potato-m68k"]
    assert qualified_kernels.read_description(tmp_path, "potato-m68k").architecture == "m68k"
    for file in (*platform.loaders, *platform.media):
        (tmp_path / file.path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file.path).write_text(file.name)
    for name in ("kernel", "initrd"):
        (tmp_path / name).write_text(name)
    served = loaders.find_loaders(tmp_path, platform)
    assert served == {"emile.efi": tmp_path / "usr/lib/emile/emile.efi"}
    on = derive_network("eth0", "10.1.0.1/24")
    image = KernelImage("2.2.17", tmp_path / "kernel", tmp_path / "initrd")
    (tmp_path / "etherboot.usb").write_text("")
    provenance = Provenance(
        project.settings.repository, project.architecture, SourceVersion("openssi", "1", "1", 0), {}
    )
    made = [
        dhcp.dnsmasq_config(on, platform=platform),
        repr(tftp_tree.plan_tftp_tree(on, [], [image], served, platform=platform)),
        repr([part.package for kind in media.KINDS for part in media.parts_of_medium(kind, platform)]),
        repr(media.find_medium_parts(tmp_path, platform)),
        " ".join(qemu_command("toaster", accel="tcg", platform=platform)),
        " ".join(disk_image.DiskDescription("potato", platform, Mirror("http://mirror.example.org")).packages),
        manifest.render_netboot_page(tmp_path, ["etherboot.usb"], provenance),
        netboot_images.console_arguments(platform),
    ]
    lines = made[0].splitlines()
    assert "dhcp-match=set:toaster,option:client-arch,77" in lines
    assert [line for line in lines if line.startswith("dhcp-boot=")] == [
        "dhcp-boot=tag:foreign,no-loader-for-this-architecture",
        "dhcp-boot=tag:ipxe,tag:!foreign,ipxe/boot.ipxe",
        "dhcp-boot=tag:toaster,tag:!ipxe,emile.efi",
        "dhcp-boot=tag:oven,http://10.1.0.1:338/emile.efi",
    ]
    assert not any(line.startswith("dhcp-option-force=") and ",210," in line for line in lines)
    assert "tftpboot/emile.efi" in made[-2] and "etherboot.dsk" not in made[-2] and "BIOS" not in made[-2]
    assert media.media_kinds([file.name for file in platform.media]) == (media.USB, media.ISO)
    assert made[-1] == "console=ttyM0,115200 console=tty0"
    with pytest.raises(Error, match="m68k: the first machine of a trial cluster starts by BIOS"):
        disk_image.make_disk(project, log_to=tmp_path / "log")
    for text in made:
        assert not _PLATFORM.search(text.replace(str(tmp_path), "")) and "ttyS0" not in text, text


def _texts(path: Path) -> Iterator[str]:
    """Yield the texts in a module that are not docstrings."""
    tree = parse_source(path)
    docstrings = {id(node.value) for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and id(node) not in docstrings:
            yield node.value


def test_no_other_module_names_an_architecture_or_a_release() -> None:
    named = {
        f"{path.relative_to(ROOT)}: {text}"
        for path in sorted((ROOT / "src").rglob("*.py"))
        if path.name != "platforms.py" and not str(path).endswith(_MADE_UP)
        for text in _texts(path)
        if _PLATFORM.search(text)
    }
    templates = [
        path for top in ("netboot", "packaging/templates") for path in (ROOT / top).rglob("*") if path.is_file()
    ]
    named |= {str(path.relative_to(ROOT)) for path in templates if _PLATFORM.search(path.read_text())}
    repository = RepositorySettings()
    defaults = {repository.suite, *repository.architectures}
    assert named == {f"src/openssi_build/settings.py: {text}" for text in defaults}


def test_the_program_of_local_boot_devices_has_its_loaders_from_the_row() -> None:
    text = (ROOT / "node/tools/usr/lib/openssi/make-bootable").read_text()
    named = {word for file in AMD64.disk for word in (file.path, file.name, file.package)} | {AMD64.grub_bios}
    assert [word for word in named if word in text] == []
    variables = dict(line.split("=") for line in localboot.loader_variables(AMD64))
    assert set(variables.values()) == named
    assert [name for name in variables if not re.search(rf"\$\{{?{name}\b", text)] == []


def test_every_row_is_whole() -> None:
    for name, row in platforms.ARCHITECTURES.items():
        assert row.name == name
        for field, value in row._asdict().items():
            assert value or field in ("bios", "bios_http", "grub_bios", "microcode"), f"{name}: {field}"
    for suite, release in platforms.SUITES.items():
        assert release.name == suite
        assert set(release.clients) <= set(platforms.SUITES)
