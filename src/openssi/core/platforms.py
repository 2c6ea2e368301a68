"""Every fact that belongs to one architecture or one Debian release: a row each.

Another architecture or release is another row here, and data files: see docs/dev. Packages and images are built for the suite of
[repository] in openssi.toml and its first architecture: these must have a row. Further ones only hold packages, and need none.
"""

import os
from pathlib import Path
from typing import NamedTuple, TypeVar

from openssi.core.errors import Error


class BootFile(NamedTuple):
    """One file of a Debian package: the name by which we serve or use it, its path below ``/``, the package."""

    name: str
    path: str
    package: str


class BootClient(NamedTuple):
    """A kind of machine by DHCP option 93, and the loader it gets; ``etherboot`` where the node asks for iPXE."""

    tag: str
    number: int
    loader: str
    etherboot: str = ""
    http: bool = False


class Architecture(NamedTuple):
    """One architecture of Debian."""

    name: str  # Debian's
    machine: str  # the kernel's, as uname -m prints it
    triplet: str  # directory of its libraries below /usr/lib
    linker: str  # the dynamic linker's file there
    qemu: str  # the program that emulates it
    qemu_package: str
    qemu_machine: str
    tcg_processor: str  # what tcg emulates: the newest processor, without what makes it slow
    console: str  # its serial console
    microcode: str  # directory of the processors' microcode in an early archive, "" where the kernel reads none
    uefi_package: str  # has the firmware for qemu
    uefi_code: Path  # firmware for qemu, read-only
    uefi_variables: Path  # and the template of its variables
    bios: str  # loader of machines without UEFI, "" where there are none
    bios_http: str  # the same, all by HTTP
    loaders: tuple[BootFile, ...]  # files of the tftp tree
    clients: tuple[BootClient, ...]
    media: tuple[BootFile, ...]  # files for boot media; a path is the place on the medium
    disk: tuple[BootFile, ...]  # shim and GRUB of a local boot device that UEFI starts, by their place on it
    grub_bios: str  # GRUB's target on a disk without UEFI, and its directory below /usr/lib/grub
    disk_packages: tuple[str, ...]  # kernel and loaders of an installed machine's disk


_SHIM = "usr/lib/shim/shimx64.efi.signed"
_GRUB = "usr/lib/grub/x86_64-efi-signed/grubnetx64.efi.signed"

ARCHITECTURES = {
    "amd64": Architecture(
        name="amd64",
        machine="x86_64",
        triplet="x86_64-linux-gnu",
        linker="ld-linux-x86-64.so.2",
        qemu="qemu-system-x86_64",
        qemu_package="qemu-system-x86",
        # Devices that nothing here uses, and whose drivers udev would load.
        qemu_machine="q35,sata=off,smbus=off,i8042=off",
        # erms: programs copy byte by byte; la57: a fifth level of page tables; smap: each system call ends many blocks; svm: loads kvm.
        # cx16: after cmpxchg16b qemu 7.2 may have parts of a register in EFLAGS, and the next interrupt is a double fault.
        tcg_processor="max,-erms,-la57,-smap,-svm,-cx16",
        console="ttyS0",
        microcode="kernel/x86/microcode",
        uefi_package="ovmf",
        uefi_code=Path("/usr/share/OVMF/OVMF_CODE_4M.fd"),
        uefi_variables=Path("/usr/share/OVMF/OVMF_VARS_4M.fd"),
        bios="pxelinux.0",
        bios_http="lpxelinux.0",
        loaders=(
            BootFile("pxelinux.0", "usr/lib/PXELINUX/pxelinux.0", "pxelinux"),
            BootFile("lpxelinux.0", "usr/lib/PXELINUX/lpxelinux.0", "pxelinux"),
            BootFile("ldlinux.c32", "usr/lib/syslinux/modules/bios/ldlinux.c32", "syslinux-common"),
            # shim looks for GRUB in the root of the server, wherever shim was loaded from.
            BootFile("shimx64.efi", _SHIM, "shim-signed"),
            BootFile("grubx64.efi", _GRUB, "grub-efi-amd64-signed"),
            BootFile("snponly.efi", "usr/lib/ipxe/snponly.efi", "ipxe"),
            BootFile("ipxe.lkrn", "usr/lib/ipxe/ipxe.lkrn", "ipxe"),
        ),
        # Numbers: IANA, "Processor Architecture Types" of DHCPv6/DHCP option 93. 7 is what many firmwares send for 9.
        clients=(
            BootClient("bios", 0, "pxelinux.0"),
            BootClient("efi64", 7, "shimx64.efi", "snponly.efi"),
            BootClient("efi64", 9, "shimx64.efi", "snponly.efi"),
            BootClient("http64", 16, "shimx64.efi", http=True),
        ),
        media=(
            BootFile("ipxe.lkrn", "usr/lib/ipxe/ipxe.lkrn", "ipxe"),
            BootFile("ipxe.efi", "usr/lib/ipxe/ipxe-amd64.efi", "ipxe"),
            BootFile("EFI/BOOT/BOOTX64.EFI", _SHIM, "shim-signed"),
            # shim looks for GRUB by this name in its own directory
            BootFile("EFI/BOOT/grubx64.efi", _GRUB, "grub-efi-amd64-signed"),
            BootFile("mbr", "usr/lib/SYSLINUX/mbr.bin", "syslinux-common"),
            BootFile("ldlinux.c32", "usr/lib/syslinux/modules/bios/ldlinux.c32", "syslinux-common"),
            BootFile("isolinux.bin", "usr/lib/ISOLINUX/isolinux.bin", "isolinux"),
            BootFile("isohdpfx.bin", "usr/lib/ISOLINUX/isohdpfx.bin", "isolinux"),  # boot record of an ISO on a stick
            BootFile("syslinux", "usr/bin/syslinux", "syslinux"),
        ),
        disk=(
            BootFile("EFI/BOOT/BOOTX64.EFI", _SHIM, "shim-signed"),
            BootFile(
                "EFI/BOOT/grubx64.efi", "usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed", "grub-efi-amd64-signed"
            ),
        ),
        grub_bios="i386-pc",
        disk_packages=("linux-image-amd64", "grub-efi-amd64-signed", "grub-pc-bin", "shim-signed"),
    ),
}


class Suite(NamedTuple):
    """One release of Debian; ``clients`` are the releases whose apt must accept its repository."""

    name: str
    number: int
    clients: tuple[str, ...] = ()


# In the order of their releases: the newest has the strictest policy for signatures.
SUITES = {
    "bookworm": Suite("bookworm", 12, clients=("bookworm", "trixie")),
    "trixie": Suite("trixie", 13, clients=("bookworm", "trixie")),
}

T = TypeVar("T")


def architecture_named(name: str) -> Architecture:
    """Return the row of a Debian architecture; Error where there is none."""
    return _row(ARCHITECTURES, "architecture", name)


def suite_named(name: str) -> Suite:
    """Return the row of a Debian release; Error where there is none."""
    return _row(SUITES, "Debian release", name)


def host_architecture() -> Architecture:
    """Return the row of the machine that we run on; Error where there is none."""
    machine = os.uname().machine
    by_machine = {row.machine: row for row in ARCHITECTURES.values()}
    return _row(by_machine, "machine", machine)


def _row(rows: dict[str, T], kind: str, name: str) -> T:
    if name not in rows:
        raise Error(f"{kind} '{name}': not supported", hint=f"supported: {', '.join(rows)}")
    return rows[name]
