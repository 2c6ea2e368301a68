"""Kernels and initrds in /boot, and their content-derived names in the tftp tree."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from openssi.core.digests import hash_file
from openssi.core.errors import Error

INITRD = "openssi-initrd.img-"  # mkinitrd's output
_DIGITS = re.compile(r"(\d+)")
_VERSION = re.compile(r"[0-9][A-Za-z0-9.+~_-]*")
_VARIANT = re.compile(r"[A-Za-z0-9][A-Za-z0-9.+_-]*")


@dataclass(frozen=True)
class KernelImage:
    """A kernel version with the files of kernel and initrd; ``variant`` distinguishes it from other images of the same kernel."""

    version: str
    kernel: Path
    initrd: Path
    variant: str = ""

    def __post_init__(self) -> None:
        if not _VERSION.fullmatch(self.version):
            raise Error(f"{self.kernel}: kernel version {self.version!r}: expected one like 6.12.48+deb13")
        if self.variant and not _VARIANT.fullmatch(self.variant):
            raise Error(f"{self.initrd}: {self.variant!r}: expected letters, digits and .+_-")

    @property
    def name(self) -> str:
        """The name by which it is chosen: VERSION, or VERSION@VARIANT."""
        return f"{self.version}@{self.variant}" if self.variant else self.version


@dataclass(frozen=True)
class ServedImage:
    """A KernelImage in the tree: paths are relative to its top."""

    name: str
    kernel: str
    initrd: str

    @property
    def label(self) -> str:
        """The label of its menu entry, to type at pxelinux's prompt."""
        return f"linux-{self.name}"

    @property
    def initrd_name(self) -> str:
        """The initrd's name without its directory."""
        return self.initrd.rsplit("/", 1)[-1]


@dataclass(frozen=True)
class BootChoice:
    """The kernel that a machine boots, by the name of its image, and kernel arguments after those of all machines.

    ``package`` is the Debian package whose updates move ``kernel``.
    """

    kernel: str = ""
    package: str = ""
    arguments: str = ""

    @property
    def version(self) -> str:
        """The kernel's version, as uname prints it."""
        return self.kernel.partition("@")[0]


Image = TypeVar("Image", bound=KernelImage | ServedImage)


def name_served_image(image: KernelImage) -> ServedImage:
    """Return the names of ``image`` in the tree; they contain digests, so that they change with the content."""
    kernel, initrd = (hash_file(path)[:16] for path in (image.kernel, image.initrd))
    return ServedImage(image.name, f"boot/vmlinuz-{image.version}-{kernel}", f"boot/initrd-{image.version}-{initrd}")


def kernel_version_key(version: str) -> list[tuple[int, str]]:
    """Return a sort key for kernel versions that compares numbers: 6.9 before 6.12."""
    return [(int(part), "") if part.isdigit() else (-1, part) for part in _DIGITS.split(version) if part]


def find_kernel_images(root: Path) -> list[KernelImage]:
    """Return the kernels in ``root``/boot that have an initrd of mkinitrd, newest version first; raises Error if there is none.

    Another initrd of the same kernel, to be tried on some nodes, has the name of the first with ``@VARIANT``.
    """
    boot = root / "boot"
    images = []
    for initrd in boot.glob(f"{INITRD}*"):
        version, at, variant = initrd.name.removeprefix(INITRD).partition("@")
        kernel = boot / f"vmlinuz-{version}"
        if _VERSION.fullmatch(version) and kernel.is_file() and bool(at) == bool(_VARIANT.fullmatch(variant)):
            images.append(KernelImage(version, kernel, initrd, variant))
    if not images:
        raise Error(f"{boot}: no kernel with a network boot image", hint="mkinitrd --all")
    images.sort(key=lambda image: image.variant)
    return sorted(images, key=lambda image: kernel_version_key(image.version), reverse=True)


def put_image_first(images: Sequence[Image], name: str) -> list[Image]:
    """Return ``images`` with the one called ``name`` first, as the menus have them; raises Error if there is none."""
    first = [image for image in images if image.name == name]
    if not first:
        version, _, variant = name.partition("@")
        options = f"-d /etc/mkinitrd/{variant} -o /boot/{INITRD}{name} " if variant else ""
        choices = ", ".join(image.name for image in images)
        raise Error(
            f"kernel {name}: not in /boot with an initrd for nodes (there are: {choices})",
            hint=f"mkinitrd {options}{version} makes it; ssi-kernel set chooses another",
        )
    return [*first, *(image for image in images if image.name != name)]
