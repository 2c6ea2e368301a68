"""The images of this machine's kernels, /boot/openssi-initrd.img-VERSION: made from what is installed, and compared with it.

An image is its own record: it is up to date if it would be made again with the same files and codec, whatever they come from.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from openssi.core.errors import Error, file_error
from openssi.initrd import assembly, drivers
from openssi.initrd.formats import codecs
from openssi.initrd.hooks import find_hooks
from openssi.initrd.image_settings import AUTO, ImageSettings, read_image_settings
from openssi.kernel.firmware import firmware_directories
from openssi.kernel.modules import Modules, find_kernel_modules

CONFIGURATION = Path("etc/mkinitrd")
MEMBERS_CONFIGURATION = CONFIGURATION / "failover"  # written by ssi-failover
_PARTS = Path("usr/share/openssi/initrd")
_CACHE = Path("var/cache/openssi/initrd")
_SHOWN = 3  # names of changed files in a line


class PackedImage(NamedTuple):
    """An image in memory; ``notes`` and ``lacking`` (firmware) are lines for the user."""

    content: assembly.InitrdContent
    notes: tuple[str, ...]
    lacking: tuple[str, ...]
    pieces: list[bytes]
    warnings: tuple[str, ...] = ()  # about the driver list

    @property
    def image(self) -> bytes:
        """The pieces, joined."""
        return b"".join(self.pieces)


def image_path(root: Path, version: str) -> Path:
    """Return the place of the image of kernel ``version``."""
    return root / f"boot/openssi-initrd.img-{version}"


def list_images(root: Path) -> Iterator[tuple[str, Path, Path]]:
    """Yield kernel version, image and configuration directory of each image that this machine should have.

    These are the images of the kernels in /boot whose modules are there, and second ones that were made from
    /etc/mkinitrd/NAME, VERSION@NAME. With root failover, each kernel that has the members' drivers has their image too.
    """
    for kernel in sorted((root / "boot").glob("vmlinuz-*")):
        version = kernel.name.removeprefix("vmlinuz-")
        if (root / "lib/modules" / version / "modules.dep").exists():
            path = image_path(root, version)
            yield version, path, root / CONFIGURATION
            for second in sorted(path.parent.glob(f"{path.name}@*")):
                configuration = root / CONFIGURATION / second.name.partition("@")[2]
                if (configuration / "modules").exists():
                    yield version, second, configuration
            members_image = image_path(root, f"{version}@{MEMBERS_CONFIGURATION.name}")
            if not members_image.exists() and _suits_members(root, version):
                yield version, members_image, root / MEMBERS_CONFIGURATION


def _suits_members(root: Path, version: str) -> bool:
    """Return True if root failover is configured, unless kernel ``version`` lacks a driver of its members."""
    path = root / MEMBERS_CONFIGURATION / "modules"
    if not path.exists():
        return False
    try:
        drivers.choose_drivers(drivers.read_driver_list(path), find_kernel_modules(root, version))
    except (Error, OSError) as problem:
        return not isinstance(problem, drivers.UnknownDriverError)  # others are reported when the image is made
    return True


def pack_image(root: Path, kernel: Modules, configuration: Path, settings: ImageSettings) -> PackedImage:
    """Return the image for ``kernel`` from the lists and hooks in ``configuration``, and what is installed below ``root``.

    Raises Error if a part is missing or wrong; with ``strict`` settings also if firmware is missing.
    """
    from openssi.initrd import report

    _require_usable(root, kernel.version, settings.compress)
    firmware = tuple(firmware_directories(root, kernel.version))
    cache = root / _CACHE
    listing = configuration / "modules"
    chosen = drivers.choose_drivers(drivers.read_driver_list(listing), kernel)
    inputs = assembly.InitrdInputs(
        kernel=kernel,
        chosen=chosen,
        busybox=assembly.find_busybox(root),
        parts=root / _PARTS,
        hooks=find_hooks(configuration / "hooks"),
        firmware=firmware,
        microcode=tuple(Path(name) for name in settings.microcode if name != AUTO),
        overlays=tuple(Path(name) for name in settings.overlays),
        codec=settings.compress,
        cache=cache if cache.is_dir() else None,
    )
    try:
        content = assembly.plan_initrd(inputs)
    except FileNotFoundError as problem:  # such as a module that modules.dep lists
        hint = f"install its package again; a module that was removed: depmod {kernel.version}"
        raise Error(f"{problem.filename}: no such file", hint=hint) from None
    lacking = tuple(report.missing_firmware_lines(content.missing))
    if lacking and settings.strict:
        raise Error("strict: " + "; ".join(lacking))
    early = _microcode(root, firmware) if AUTO in settings.microcode else b""
    pieces = [early, *assembly.list_initrd_pieces(inputs, content)]
    warnings = drivers.list_network_warnings(chosen, kernel, str(listing))
    return PackedImage(content, chosen.notes, lacking, pieces, tuple(warnings))


def _require_usable(root: Path, version: str, codec: str) -> None:
    """Raise Error if the configuration of kernel ``version`` says that it is for another machine, or reads no image in ``codec``."""
    path = root / f"boot/config-{version}"
    if not path.exists():
        return
    text = path.read_bytes().decode("utf-8", "replace")
    # Debian's compiler has the name of the machine that it compiles for.
    compiler, cross, _ = text.partition('\nCONFIG_CC_VERSION_TEXT="')[2].partition("-linux-gnu-")
    if cross and "\n" not in compiler and compiler != (machine := os.uname().machine):
        raise Error(f"{path}: a kernel for {compiler}, and this machine is {machine}", hint="remove its package")
    option = f"CONFIG_RD_{codec.upper()}"
    if codec != "none" and f"\n{option}=y\n" not in text:
        raise Error(
            f"{path}: no {option}=y: the kernel reads no image in {codec}", hint="mkinitrd.conf: compress = another"
        )


def _microcode(root: Path, firmware: tuple[Path, ...]) -> bytes:
    from openssi.initrd import microcode

    return microcode.pack_microcode(firmware, microcode.list_processors(root))


def has_current_microcode(root: Path) -> bool:
    """Return True if each image begins with the microcode that the processors of the nodes need now."""
    for version, path, configuration in list_images(root):
        if path.exists() and AUTO in read_image_settings(configuration).microcode:
            early = _microcode(root, tuple(firmware_directories(root, version)))
            with path.open("rb") as image:
                if image.read(len(early)) != early:
                    return False
    return True


def list_image_problems(root: Path, *, without: Path | None = None) -> Iterator[str]:
    """Yield a line for each image that is missing or out of date, with the reason and what to do.

    The image ``without`` is left out. Nothing is written but the cache.
    """
    for version, path, configuration in list_images(root):
        if path != without and (problem := _find_problem(root, version, path, configuration)):
            yield f"/boot/{path.name}: {problem}; run mkinitrd --all, then ssi-ksync"


def _find_problem(root: Path, version: str, path: Path, configuration: Path) -> str:
    try:
        old = path.read_bytes() if path.exists() else b""
        kernel = find_kernel_modules(root, version)
        new = pack_image(root, kernel, configuration, read_image_settings(configuration)).image
    except (Error, OSError) as problem:
        reason = file_error(problem) if isinstance(problem, OSError) else problem
        return f"{'not renewed' if path.exists() else 'not made'}: {reason}"
    changes = _summarize_changes(old, new, str(path)) if old not in (b"", new) else ""
    if old and not changes:
        return ""
    state = f"out of date ({changes})" if old else "missing"
    space = os.statvfs(path.parent)
    free = space.f_bavail * space.f_frsize
    return state if free >= len(new) else f"{state}, and /boot is full: {len(new):,} bytes needed, {free:,} free"


def _summarize_changes(old: bytes, new: bytes, where: str) -> str:
    from openssi.initrd import report

    try:
        names = [line[2:] for line in report.compare_image_files(old, new, where)]
    except Error:
        return "damaged"
    if not names and _list_codecs(old, where) != _list_codecs(new, where):
        return "compression"
    names = [name for name in names if not any(other.startswith(f"{name}/") for other in names)]  # no directories
    more = f" and {len(names) - _SHOWN} more" if len(names) > _SHOWN else ""
    return ", ".join(names[:_SHOWN]) + more


def _list_codecs(image: bytes, where: str) -> set[str]:
    return {segment.codec for segment in codecs.read_segments(image, where)}
