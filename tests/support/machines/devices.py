"""Words for qemu that give a machine drives."""

from __future__ import annotations

from pathlib import Path


def disk_words(*disks: Path) -> list[str]:
    """Return the words that give a machine SATA disks (raw images), the first one bootable after the network."""
    words = ["-device", "ich9-ahci,id=sata"]
    for place, disk in enumerate(disks):
        words += ["-drive", f"if=none,id=disk{place},format=raw,file={disk},cache=unsafe"]
        words += ["-device", f"ide-hd,drive=disk{place},bus=sata.{place},bootindex={place + 2}"]
    return words


def floppy_words(floppy: Path) -> list[str]:
    """Return the words that give a machine a floppy drive with ``floppy`` in it."""
    drive = f"if=none,id=floppy,format=raw,file={floppy}"
    return ["-device", "isa-fdc,id=drives", "-drive", drive, "-device", "floppy,bus=drives.0,drive=floppy"]


def stick_words(stick: Path) -> list[str]:
    """Return the words that give a machine a USB stick."""
    drive = f"if=none,id=stick,format=raw,file={stick}"
    return ["-device", "qemu-xhci", "-drive", drive, "-device", "usb-storage,drive=stick"]
