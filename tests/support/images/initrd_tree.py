"""A machine as a directory that mkinitrd can make an image on: a kernel with made-up modules, busybox, and our own files."""

from __future__ import annotations

import shutil
from pathlib import Path

from openssi.initrd.selection import BASE
from support.images.module_files import elf
from support.tools import ROOT

VERSION = "6.12.1-amd64"
MODULES = {
    "e1000": b"alias=pci:v00008086d0000100Esv*sd*bc*sc*i*\0",
    "r8169": b"firmware=rtl_nic/rtl8168d-1.fw\0",
    "nfsv4": b"description=NFS\0",
}


def make(top: Path) -> Path:
    """Return ``top`` with the files that mkinitrd reads below a root."""
    add_kernel(top, VERSION)
    (top / "usr/bin").mkdir(parents=True)
    (top / "usr/bin/busybox").write_bytes(b"busybox")
    (top / "var/cache/openssi/initrd").mkdir(parents=True)
    (top / "etc/mkinitrd").mkdir(parents=True)
    (top / "etc/mkinitrd/modules").write_text("e1000\n")
    shutil.copytree(ROOT / "initrd", top / "usr/share/openssi/initrd")
    return top


def add_kernel(top: Path, version: str, without: str = "") -> Path:
    """Put a kernel with all MODULES but ``without`` into the tree and return the directory of its modules."""
    directory = top / "lib/modules" / version
    (directory / "kernel").mkdir(parents=True)
    names = [name for name in MODULES if name != without]
    for name in names:
        (directory / f"kernel/{name}.ko").write_bytes(elf(modinfo_text=MODULES[name]))
    (directory / "modules.dep").write_text("".join(f"kernel/{name}.ko:\n" for name in names))
    (directory / "modules.builtin").write_text("".join(f"kernel/{name}.ko\n" for name in BASE if name not in MODULES))
    (top / "boot").mkdir(exist_ok=True)
    (top / f"boot/vmlinuz-{version}").write_text("a kernel")
    return directory
