"""Etherboot media: a floppy, a USB stick and a CD for machines without a boot ROM, which load from the boot server.

Each contains Debian's iPXE with all its drivers and our script. USB stick and CD also boot under UEFI, by shim and GRUB;
with Secure Boot, GRUB loads from the server itself. Making them compiles nothing and needs no root.
"""

from __future__ import annotations

import ipaddress
import os
import shutil
import tempfile
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from openssi.core import files
from openssi.core.boot_record import FAT16_LBA, pack_boot_record
from openssi.core.errors import Error
from openssi.core.network.addresses import boot_entry_name, parse_macs
from openssi.core.platforms import Architecture, BootFile, host_architecture
from openssi.core.run import Argv, find_program, missing_program, run
from openssi.core.text.templates import open_templates
from openssi.netboot.loaders import find_boot_files
from openssi.netboot.serial_console import FIRST_PORT, SerialConsole
from openssi.netboot.tftp_tree import template_directory

FLOPPY, USB, ISO = "etherboot.dsk", "etherboot.usb", "etherboot.iso"
KINDS = (FLOPPY, USB, ISO)
_LABEL = "OPENSSI"
_SERIAL = "4f50454e"
_START = 2048  # sectors before the USB stick's partition
_HEADS, _SECTORS = 64, 32
_USB_SECTORS = 16 * 2048
_EFI_KIB = 5120
_TIMEOUT = 120

_EFI_DIRECTORY = "EFI/BOOT/"  # UEFI specification, 3.5.1.1
# The parts other than the files for UEFI; syslinux contains the loader that it installs.
_HOLDS = {
    FLOPPY: ("ipxe.lkrn", "syslinux"),
    USB: ("ipxe.lkrn", "syslinux", "mbr"),
    ISO: ("ipxe.lkrn", "isolinux.bin", "ldlinux.c32", "isohdpfx.bin"),
}


@dataclass(frozen=True)
class MediumIdentity:
    """A machine, for a medium that uses no DHCP: ``ip`` with its prefix, ``server`` the boot server's address.

    ``mac`` may name several cards, separated by commas: the medium tries one after the other.
    ``number`` is 0 for a machine that is not a node yet; ``root`` is the address of the shared root's server.
    Its loaders use the serial line ``console`` beside the screen.
    """

    mac: str
    ip: str
    server: str
    root: str = ""
    number: int = 0
    console: SerialConsole = FIRST_PORT

    def __post_init__(self) -> None:
        parse_macs(self.mac)
        try:
            card, server = ipaddress.IPv4Interface(self.ip), ipaddress.IPv4Address(self.server)
        except ValueError as problem:
            raise Error(f"boot medium: {problem}", hint="expected addresses such as 10.1.0.2/24 and 10.1.0.1") from None
        if "/" not in self.ip or card.ip in (card.network.network_address, card.network.broadcast_address):
            raise Error(f"boot medium: {self.ip}: expected a machine's address with its prefix, such as 10.1.0.2/24")
        if server not in card.network or server == card.ip:
            raise Error(f"boot medium: server {server}: expected another address in the network of {self.ip}")

    @property
    def address(self) -> str:
        """The address without its prefix."""
        return str(ipaddress.IPv4Interface(self.ip).ip)

    @property
    def netmask(self) -> str:
        """The network's mask in dots."""
        return str(ipaddress.IPv4Interface(self.ip).netmask)

    @property
    def entries(self) -> dict[str, str]:
        """The name of the machine's boot entries on the server, by the MAC of each card."""
        return {mac: boot_entry_name(mac) for mac in parse_macs(self.mac).split(",")}

    @property
    def arguments(self) -> str:
        """The kernel parameters, but for the card, for a machine whose boot entry the server does not have."""
        node = [f"ssi.node={self.number}"] if self.number else []
        return " ".join([*node, f"ssi.ip={self.ip}", f"ssi.server={self.root or self.server}"])


def find_medium_parts(root: Path, platform: Architecture | None = None) -> dict[str, Path]:
    """Return the parts of the media from the packages below ``root``, by name; raises Error if one is missing."""
    return find_boot_files(root, (platform or host_architecture()).media)


def media_kinds(parts: Collection[str]) -> tuple[str, ...]:
    """Return the media that can be made of these parts: without iPXE for BIOS no floppy."""
    return KINDS if "ipxe.lkrn" in parts else tuple(kind for kind in KINDS if kind != FLOPPY)


def parts_of_medium(kind: str, platform: Architecture) -> list[BootFile]:
    """Return the parts of ``platform`` that the medium ``kind`` contains."""
    return [file for file in platform.media if file.name in _HOLDS[kind] or (kind != FLOPPY and _is_uefi(file.name))]


def _is_uefi(name: str) -> bool:
    """Return True for iPXE's UEFI program, and for parts whose name is their path on a medium."""
    return name == "ipxe.efi" or name.startswith(_EFI_DIRECTORY)


def medium_key(sources: Mapping[str, Path], identity: MediumIdentity | None = None) -> str:
    """Return a digest of everything that the media depend on: parts, scripts and this module."""
    digest = sha256(Path(__file__).read_bytes())
    for path in sources.values():
        digest.update(path.read_bytes())
    for text in _scripts(identity).values():
        digest.update(text.encode())
    return digest.hexdigest()


def _scripts(identity: MediumIdentity | None) -> dict[str, str]:
    templates = open_templates(template_directory())
    script = templates.get_template("etherboot.ipxe").render(identity=identity)
    console = identity.console if identity else FIRST_PORT
    return {
        "boot.ipx": script,
        "syslinux.cfg": templates.get_template("etherboot.cfg").render(console=console),
        "grub.cfg": templates.get_template("etherboot.grub").render(script=script, console=console),
    }


def make_boot_media(
    directory: Path, sources: Mapping[str, Path], identity: MediumIdentity | None = None, *, kinds: tuple[str, ...] = ()
) -> list[Path]:
    """Write the media (``kinds``, by default all three) into ``directory`` and return their paths; equal input gives equal bytes."""
    makers = {FLOPPY: _floppy, USB: _usb, ISO: _iso}
    media_paths = []
    date = max(int(path.stat().st_mtime) for path in sources.values())  # dpkg keeps the times: equal on every machine
    with tempfile.TemporaryDirectory(prefix="openssi-media-") as name:
        work = _Work(Path(name), sources, date)
        work.scripts(identity)
        for kind in kinds or media_kinds(sources):
            image = work.top / kind
            makers[kind](work, image)
            files.write_if_changed(directory / kind, image.read_bytes())
            media_paths.append(directory / kind)
    return media_paths


class _Work:
    """A directory in which the media are assembled; every file in it has the same time."""

    def __init__(self, top: Path, sources: Mapping[str, Path], date: int) -> None:
        self.top = top
        self.sources = sources
        self.bios = "ipxe.lkrn" in sources
        self.date = date

    def scripts(self, identity: MediumIdentity | None) -> None:
        """Write the scripts and parts that are copied to the media."""
        for name, text in _scripts(identity).items():
            self.put(name, text.encode())
        for name, path in self.sources.items():
            if name == "ipxe.lkrn":
                self.put("ipxe.krn", path.read_bytes())  # syslinux knows a kernel by the name
            if _is_uefi(name) or name in ("ldlinux.c32", "isolinux.bin"):
                self.put(name, path.read_bytes())

    def put(self, name: str, content: bytes) -> Path:
        """Write a file with the time of the media."""
        path = self.top / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        os.utime(path, (self.date, self.date))
        return path

    def run(self, argv: Argv) -> None:
        """Run a tool with the time of the media as SOURCE_DATE_EPOCH."""
        run(argv, cwd=self.top, env={"SOURCE_DATE_EPOCH": str(self.date), "MTOOLS_SKIP_CHECK": "1"}, timeout=_TIMEOUT)

    def format(self, image: str, *words: str, start: int = 0, drive: int = 0) -> None:
        """Make a FAT filesystem at the byte ``start`` of an image; ``drive`` is its BIOS drive number."""
        self.run(["mformat", *words, "-N", _SERIAL, "-v", _LABEL, "-i", f"{image}@@{start}", "::"])
        # mtools writes its version as the OEM name, and its versions differ in the drive number.
        with (self.top / image).open("r+b") as stream:
            for offset, content in ((0x03, _LABEL.ljust(8).encode()), (0x24, bytes([drive]))):
                stream.seek(start + offset)
                stream.write(content)

    def copy(self, image: str, *names: str, to: str = "") -> None:
        """Copy files to a directory of the FAT image ``image`` (a path, with @@offset) and keep their times."""
        self.run(["mcopy", "-m", "-i", image, *names, f"::{to}"])

    def efi(self, image: str) -> None:
        """Copy the programs that UEFI starts, and GRUB's script: shim expects GRUB in its own directory."""
        self.run(["mmd", "-i", image, "::EFI", "::EFI/BOOT"])
        for name in self.sources:
            if name.startswith(_EFI_DIRECTORY):
                self.copy(image, name, to=name)
        self.run(["mmd", "-i", image, "::grub"])
        self.copy(image, "grub.cfg", to="grub/grub.cfg")
        self.copy(image, "ipxe.efi")

    def syslinux(self) -> Path:
        """Return the installer of the boot sector; raises Error if mtools, which it runs, is missing."""
        for tool in ("mformat", "mcopy"):
            if find_program(tool) is None:
                raise missing_program(tool)
        return self.sources["syslinux"]


def _floppy(work: _Work, image: Path) -> None:
    work.format(image.name, "-C", "-f", "1440")
    work.run([work.syslinux(), "--install", image.name])
    work.copy(image.name, "ipxe.krn", "boot.ipx", "syslinux.cfg")


def _usb(work: _Work, image: Path) -> None:
    sectors = _USB_SECTORS - _START
    with image.open("wb") as stream:
        stream.truncate(_USB_SECTORS * 512)
        code = work.sources["mbr"].read_bytes() if work.bios else b""
        stream.write(pack_boot_record(code, FAT16_LBA, [(_START, sectors)]))
    inside = f"{image.name}@@{_START * 512}"
    geometry = ["-h", str(_HEADS), "-s", str(_SECTORS), "-H", str(_START), "-T", str(sectors)]
    work.format(image.name, *geometry, start=_START * 512, drive=0x80)
    if work.bios:
        work.run([work.syslinux(), "--offset", str(_START * 512), "--install", image.name])
        work.copy(inside, "ipxe.krn", "boot.ipx", "syslinux.cfg")
    work.efi(inside)


def _iso(work: _Work, image: Path) -> None:
    work.format("efi.img", "-C", "-T", str(_EFI_KIB * 2), "-h", str(_HEADS), "-s", str(_SECTORS))
    work.efi("efi.img")
    tree = work.top / "iso"
    shutil.rmtree(tree, ignore_errors=True)
    # GRUB, started from efi.img, sees the CD and not the content of that image; on a stick the image is a partition.
    files_by_source = {"efi.img": "efi.img", "grub.cfg": "grub/grub.cfg", "ipxe.efi": "ipxe.efi"}
    if work.bios:
        names = ("isolinux.bin", "ldlinux.c32", "syslinux.cfg", "ipxe.krn", "boot.ipx")
        files_by_source |= {name: f"isolinux/{name}" for name in names} | {"syslinux.cfg": "isolinux/isolinux.cfg"}
    for source, name in files_by_source.items():
        work.put(f"iso/{name}", (work.top / source).read_bytes())
    for directory in (*(path for path in tree.iterdir() if path.is_dir()), tree):
        os.utime(directory, (work.date, work.date))
    bios_words = [
        "-eltorito-boot", "isolinux/isolinux.bin",
        "-eltorito-catalog", "isolinux/boot.cat",
        "-no-emul-boot", "-boot-load-size", "4", "-boot-info-table",
        "-isohybrid-mbr", work.sources.get("isohdpfx.bin", ""),
        "-eltorito-alt-boot",
    ]  # fmt: skip
    work.run([
        "xorriso", "-as", "mkisofs",
        "-quiet",
        "-volid", _LABEL,
        "-preparer", _LABEL,  # default: xorriso's version
        "-rational-rock",
        "-output", image.name,
        *(bios_words if work.bios else []),
        "-e", "efi.img",
        "-no-emul-boot",
        # Written to a stick, it has a partition with efi.img.
        *(["-isohybrid-gpt-basdat"] if work.bios else ["-efi-boot-part", "--efi-boot-image"]),
        "iso",
    ])  # fmt: skip
