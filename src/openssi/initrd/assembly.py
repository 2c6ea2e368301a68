"""Assembly of an initrd: first a plan of its content with the reason for each module, then the bytes.

The image is a sequence of archives: the modules as the kernel's package ships them (already compressed where it does so),
then everything else, compressed in parts that a cache keeps. Optional archives come first (microcode, which the kernel reads before
it can decompress anything) and last (overlays).
"""

import contextlib
import os
import re
import stat
import zlib
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from openssi.core import files
from openssi.core.compression import decompress_file
from openssi.core.errors import Error
from openssi.core.source_date import read_source_date
from openssi.core.text import edited_files
from openssi.initrd import module_tables
from openssi.initrd.drivers import ChosenDrivers
from openssi.initrd.formats import codecs, cpio, elf
from openssi.initrd.selection import SelectedModules, select_modules
from openssi.kernel import modinfo
from openssi.kernel.firmware import SUFFIXES, MissingFirmware, find_firmware, firmware_package
from openssi.kernel.modinfo_cache import ModinfoCache
from openssi.kernel.modules import Modules

_SHIPPED_COMPRESSED = (".xz", ".gz")
_EMPTY = ("dev", "proc", "root", "run", "sys", "tmp")
_HOOKS = "lib/openssi/hooks/"
_OFTEN_CHANGED = ("etc/modprobe.d/openssi.conf", "lib/openssi/drivers", "lib/openssi/load", _HOOKS)
# Comments are a third of the compressed scripts. Their lines stay, for the numbers in the shell's messages.
_COMMENT = re.compile(rb"(?m)^ *# .*")


class InitrdInputs(NamedTuple):
    """The sources and settings of an image; only ``cache`` is written."""

    kernel: Modules
    chosen: ChosenDrivers
    busybox: Path
    parts: Path  # the directory with init and parts/
    firmware: tuple[Path, ...] = ()
    microcode: tuple[Path, ...] = ()  # early archives, put first unchanged
    overlays: tuple[Path, ...] = ()  # archives, appended unchanged
    codec: str = "zstd"
    level: int | None = None
    date: int | None = None  # seconds since 1970; default: SOURCE_DATE_EPOCH, else the time of the newest input
    cache: Path | None = None
    hooks: Mapping[str, Path] = {}  # the administrator's, by name below lib/openssi/hooks


class InitrdContent(NamedTuple):
    """The planned content of an image."""

    modules: dict[str, Path]  # by name, in loading order
    why: dict[str, str]  # by module: the reason that it is included
    loading: dict[str, str]  # by module: how it is loaded
    firmware: dict[str, Path]  # by name below /lib/firmware
    missing: tuple[MissingFirmware, ...]
    plain: tuple[cpio.CpioEntry, ...]  # stored uncompressed
    packed: tuple[cpio.CpioEntry, ...]  # compressed
    date: int = 0
    overlays: tuple[Path, ...] = ()


def plan_initrd(inputs: InitrdInputs) -> InitrdContent:
    """Return the content of the image of ``inputs``; writes nothing but the cache of .modinfo."""
    information = ModinfoCache(inputs.kernel, inputs.cache)
    selected = select_modules(inputs.kernel, inputs.chosen, information)
    modules = {name: inputs.kernel.path(name) for name in selected.why}
    located, missing = _firmware(inputs, selected, information)
    stored = [_module_entry(inputs.kernel, name, path) for name, path in modules.items()]
    plain = [entry for entry in stored if entry.name.endswith(_SHIPPED_COMPRESSED)]
    packed = [entry for entry in stored if not entry.name.endswith(_SHIPPED_COMPRESSED)]
    packed += [_firmware_entry(name, path, located) for name, path in located.items()]
    aliases = {name: information.read_field(name, "alias") for name in modules}
    always = list(module_tables.always_loaded(inputs.kernel, inputs.chosen, aliases))
    packed += _base(inputs, aliases, always)
    information.save()
    packed += [
        cpio.file_entry(f"{_HOOKS}{name}", edited_files.read_script(path)) for name, path in inputs.hooks.items()
    ]
    sources = [inputs.busybox, *modules.values(), *located.values(), *inputs.hooks.values(), *inputs.parts.rglob("*")]
    return InitrdContent(
        modules=modules,
        why=selected.why,
        loading=module_tables.describe_loading(inputs.kernel, selected.why, always, aliases),
        firmware=located,
        missing=missing,
        plain=tuple(cpio.add_directories(plain)) if plain else (),
        packed=tuple(cpio.add_directories(packed)),
        date=_date(inputs, sources),
        overlays=inputs.overlays,
    )


def _module_entry(kernel: Modules, name: str, path: Path) -> cpio.CpioEntry:
    content = modinfo.read_module(path) if path.suffix == ".zst" else path.read_bytes()
    return cpio.file_entry(f"lib/modules/{kernel.version}/{module_tables.image_file(kernel, name)}", content)


def _date(inputs: InitrdInputs, sources: Iterable[Path]) -> int:
    if inputs.date is not None:
        return inputs.date
    epoch = read_source_date()
    return max(int(path.stat().st_mtime) for path in sources) if epoch is None else epoch


def _firmware(
    inputs: InitrdInputs, selected: SelectedModules, information: ModinfoCache
) -> tuple[dict[str, Path], tuple[MissingFirmware, ...]]:
    located: dict[str, Path] = {}
    missing = []
    for module in selected.why:
        for name in information.read_field(module, "firmware"):
            paths = find_firmware(name, inputs.firmware)
            if not paths and module not in selected.partners:  # most of them drive nothing here
                missing.append(MissingFirmware(module, name, firmware_package(name)))
            for path in paths:
                top = next(top for top in inputs.firmware if str(path).startswith(f"{top}/"))
                for file in (path, _target(path, top)):
                    if file is not None:
                        located[str(file).removeprefix(f"{top}/")] = file
    return dict(sorted(located.items())), tuple(missing)


def _target(path: Path, top: Path) -> Path | None:
    """Return the target of ``path`` if it is a symbolic link to a file below ``top``: the image gets link and target."""
    if not path.is_symlink():
        return None
    target = Path(os.path.normpath(path.parent / path.readlink()))
    return target if target.is_relative_to(top) and target.is_file() and not target.is_symlink() else None


def _firmware_entry(name: str, path: Path, located: Mapping[str, Path]) -> cpio.CpioEntry:
    """Return the entry of a firmware file, unpacked: not every kernel reads compressed ones."""
    packed = path.suffix if path.suffix in SUFFIXES else ""
    place = f"lib/firmware/{name.removesuffix(packed)}"
    if path.is_symlink():
        target = os.path.normpath(os.path.join(os.path.dirname(name), path.readlink()))  # noqa: PTH118, PTH120
        if target in located:
            return cpio.symlink_entry(place, str(path.readlink()).removesuffix(packed))
    return cpio.file_entry(place, decompress_file(path) if packed else path.read_bytes())


def _base(inputs: InitrdInputs, aliases: Mapping[str, Sequence[str]], always: Sequence[str]) -> list[cpio.CpioEntry]:
    kernel, drivers, modules = inputs.kernel, inputs.chosen, aliases.keys()
    texts = {
        f"lib/modules/{kernel.version}/modules.dep": module_tables.format_dependencies(kernel, modules),
        f"lib/modules/{kernel.version}/modules.alias": module_tables.format_aliases(kernel, aliases),
        "etc/modprobe.d/openssi.conf": module_tables.format_settings(kernel, modules, drivers.options),
        "lib/openssi/drivers": (" ".join(drivers.modules) or "none") + "\n",
        "lib/openssi/load": " ".join(always) + "\n",
    }
    entries = [
        cpio.file_entry("init", (inputs.parts / "init").read_bytes(), 0o755),
        cpio.file_entry("bin/busybox", inputs.busybox.read_bytes(), 0o755),
        cpio.symlink_entry("bin/sh", "busybox"),
        cpio.symlink_entry("sbin", "bin"),
        *(cpio.file_entry(name, text.encode()) for name, text in texts.items()),
    ]
    for part in sorted((inputs.parts / "parts").iterdir()):
        script = _COMMENT.sub(b"", part.read_bytes())
        entries.append(cpio.file_entry(f"lib/openssi/{part.name}", script, 0o644 if part.suffix else 0o755))
    entries += [cpio.directory_entry(name) for name in _EMPTY]
    return entries


def pack_initrd(inputs: InitrdInputs, content: InitrdContent) -> bytes:
    """Return the bytes of the image."""
    return b"".join(list_initrd_pieces(inputs, content))


def list_initrd_pieces(inputs: InitrdInputs, content: InitrdContent) -> list[bytes]:
    """Return the bytes of the image in pieces; unchanged parts are taken compressed from the cache."""
    overlays = [_read_overlay(path, inputs.cache) for path in inputs.overlays]
    if inputs.codec == "lz4" and any(not overlay.startswith(codecs.MAGICS["lz4"]) for overlay in overlays):
        raise Error(
            "compression 'lz4' with an overlay after it: the kernel reads an lz4 stream to the end of the image",
            hint="compress with zstd, gzip or xz, or make the overlay lz4 too",
        )
    early = [path.read_bytes() for path in inputs.microcode]
    for path, archive in zip(inputs.microcode, early, strict=True):
        if not archive.startswith(cpio.MAGIC):
            raise Error(f"{path}: microcode: expected an uncompressed cpio archive")
    plain = cpio.list_records(content.plain, content.date) if content.plain else []
    parts = _parts(inputs.codec, content.packed)
    packed = [_compressed(inputs, cpio.list_records(part, content.date)) for part in parts]
    pieces = [*(archive + bytes(-len(archive) % cpio.ALIGNMENT) for archive in early), *plain, *packed]
    for overlay in overlays:
        if not overlay.startswith(codecs.MAGICS["lz4"]):  # zeros would end the lz4 stream before it
            pieces.append(bytes(-sum(map(len, pieces)) % cpio.ALIGNMENT))
        pieces.append(overlay)
    return pieces


def _read_overlay(path: Path, cache: Path | None) -> bytes:
    """Return the bytes of an overlay; raises Error unless the kernel can unpack all of it."""
    overlay = path.read_bytes()
    # Each ssi-status comes here, and the HA layer takes half a second to unpack.
    checked = cache / f"{zlib.adler32(overlay):08x}{len(overlay):08x}-overlay" if cache else None
    if checked and checked.exists():
        return overlay
    hint = "an overlay is an archive of cpio --format=newc, compressed or not: make it again, or remove it"
    try:
        segments = list(codecs.read_segments(overlay, str(path)))
    except Error as problem:
        raise Error(problem.message, hint=hint) from None
    if not segments:
        raise Error(f"{path}: empty", hint=hint)
    if checked:
        files.write_cache_file(checked, b"")
    return overlay


def _parts(codec: str, entries: Sequence[cpio.CpioEntry]) -> list[list[cpio.CpioEntry]]:
    """Return ``entries`` in groups, each an archive, so that a change of the driver list leaves most of them cached.

    A group is the firmware of one directory, one module, the files that depend on lists and hooks, or the rest (mostly busybox).
    """
    if codec in ("lz4", "none"):  # saves nothing; and the kernel reads lz4 to the end of the image
        return [list(entries)]
    parts: dict[str, list[cpio.CpioEntry]] = {}
    for entry in entries:
        if stat.S_ISDIR(entry.mode):
            if entry.name in _EMPTY:
                parts.setdefault("", []).append(entry)
            continue
        names = entry.name.split("/")
        if entry.name.startswith("lib/firmware/"):
            key = "/".join(names[:3])
        elif entry.name.startswith("lib/modules/") and ".ko" in names[-1]:
            key = entry.name
        else:
            key = "list" if entry.name.startswith(("lib/modules/", *_OFTEN_CHANGED)) else ""
        parts.setdefault(key, []).append(entry)
    return [cpio.add_directories(parts[key]) for key in sorted(parts)]


def _compressed(inputs: InitrdInputs, records: Sequence[bytes]) -> bytes:
    level = codecs.LEVELS[inputs.codec] if inputs.codec in codecs.LEVELS and inputs.level is None else inputs.level
    if inputs.cache is None or inputs.codec == "none":
        return codecs.compress_archive(b"".join(records), inputs.codec, level)
    # A short name will do: the cached file must unpack to this archive. hashlib takes a tenth of a run to import.
    checksum = zlib.adler32(b"")
    for record in records:
        checksum = zlib.adler32(record, checksum)
    path = inputs.cache / f"{checksum:08x}{sum(map(len, records)):08x}-{inputs.codec}-{level}"
    # After a power cut a new file may be empty, and what is in it ends up in a boot image that is signed.
    with contextlib.suppress(OSError):
        cache_entry = path.read_bytes()
        if codecs.is_compressed_from(cache_entry, inputs.codec, records):
            return cache_entry
    compressed = codecs.compress_archive(b"".join(records), inputs.codec, level)
    files.write_cache_file(path, compressed)
    _prune(inputs.cache, keep=256)
    return compressed


def _prune(cache: Path, keep: int) -> None:
    """Remove the oldest compressed archives except the newest ``keep``."""
    with contextlib.suppress(OSError):
        archives = sorted((path for path in cache.iterdir() if "-" in path.name and path.suffix != ".json"), key=_age)
        for path in archives[:-keep]:
            path.unlink(missing_ok=True)


def _age(path: Path) -> float:
    try:
        return path.stat().st_mtime
    except FileNotFoundError:
        return 0.0


def find_busybox(root: Path) -> Path:
    """Return the static busybox below ``root``; raises Error with its package if it is missing or not static."""
    for name in ("usr/bin/busybox", "bin/busybox"):
        if (path := root / name).is_file():
            program = path.read_bytes()
            if program.startswith(elf.MAGIC) and elf.parse_linkage(program, str(path)).linker:
                raise Error(f"{path}: not static: the image has no libraries for it", hint="apt install busybox-static")
            return path
    raise Error(f"{root / 'usr/bin/busybox'}: no such file", hint="apt install busybox-static")
