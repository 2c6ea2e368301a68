"""Reports on the content of an image and on any initrd: lines of text, or dictionaries for JSON."""

from __future__ import annotations

import stat
import time
from collections.abc import Iterator
from pathlib import Path

from openssi.initrd.assembly import InitrdContent
from openssi.initrd.formats import codecs
from openssi.kernel.firmware import MissingFirmware


def summarize_initrd(content: InitrdContent, size: int) -> dict[str, object]:
    """Return the content of the image as data for JSON; sizes are bytes before the compression of the archive."""
    return {
        "size": size,
        "modules": [
            {"name": name, "size": path.stat().st_size, "why": content.why[name], "loaded": content.loading[name]}
            for name, path in content.modules.items()
        ],
        "firmware": [{"name": name, "size": path.stat().st_size} for name, path in content.firmware.items()],
        "missing-firmware": [
            {"module": file.module, "name": file.name, "package": file.package} for file in content.missing
        ],
        "base": [
            {"name": entry.name, "size": len(entry.content)}
            for entry in content.packed
            if entry.content and not entry.name.startswith("lib/firmware/")
        ],
        "overlays": [
            {
                "name": path.name,
                "size": path.stat().st_size,
                "files": [{"name": name, "size": length} for name, length in _list_overlay(path)],
            }
            for path in content.overlays
        ],
    }


def _list_overlay(path: Path) -> list[tuple[str, int]]:
    return [(name, len(content)) for name, (_, content) in _contents(path.read_bytes(), str(path)).items() if content]


def initrd_report_lines(content: InitrdContent, size: int) -> Iterator[str]:
    """Yield the report of mkinitrd --report: the size of each file, and why each module is there and how it is loaded."""
    yield f"image: {size:,} bytes, dated {time.strftime('%F %T UTC', time.gmtime(content.date))}"
    yield f"modules: {len(content.modules)}, {sum(path.stat().st_size for path in content.modules.values()):,} bytes"
    for name, path in content.modules.items():
        yield f"  {path.stat().st_size:>10,}  {name:<24} loaded {content.loading[name]:<24} {content.why[name]}"
    yield f"firmware: {len(content.firmware)}, {sum(path.stat().st_size for path in content.firmware.values()):,} bytes"
    for name, path in content.firmware.items():
        yield f"  {path.stat().st_size:>10,}  {name}"
    rest = [
        entry for entry in content.packed if entry.content and not entry.name.startswith(("lib/firmware/", "lib/mod"))
    ]
    yield f"base: {len(rest)}, {sum(len(entry.content) for entry in rest):,} bytes before compression"
    for entry in rest:
        yield f"  {len(entry.content):>10,}  {entry.name}"
    for path in content.overlays:
        yield f"overlay {path.name}: {path.stat().st_size:,} bytes in the image"
        yield from (f"  {length:>10,}  {name}" for name, length in _list_overlay(path))
    yield from missing_firmware_lines(content.missing)


def missing_firmware_lines(missing: tuple[MissingFirmware, ...]) -> Iterator[str]:
    """Yield a line for each driver whose firmware is not installed, with the Debian packages that contain it."""
    by_module: dict[str, list[MissingFirmware]] = {}
    for file in missing:
        by_module.setdefault(file.module, []).append(file)
    for module, lacking in by_module.items():
        names = [file.name for file in lacking]
        examples = ", ".join(names[:2]) + (f" and {len(names) - 2} more" if len(names) > 2 else "")
        packages = sorted({file.package for file in lacking if file.package})
        remedy = f"apt install {' '.join(packages)}" if packages else "no Debian package is known to have it"
        yield f"{module}: some devices need firmware that is not installed: {examples} ({remedy})"


def list_initrd_files(image: bytes, where: str) -> Iterator[str]:
    """Yield a line for each archive of an initrd, followed by a line for each of its files in the form of ls -l."""
    for number, segment in enumerate(codecs.read_segments(image, where), 1):
        yield f"archive {number}: {segment.codec}, {segment.size:,} bytes, {len(segment.entries)} entries"
        for entry in segment.entries:
            target = f" -> {entry.content.decode('utf-8', 'replace')}" if stat.S_ISLNK(entry.mode) else ""
            yield f"{stat.filemode(entry.mode)} {len(entry.content):>10} {entry.name}{target}"


def compare_image_files(old: bytes, new: bytes, where: str) -> list[str]:
    """Return a line for each file that the image ``new`` adds to (+), removes from (-) or changes in (~) the image ``old``.

    ``where`` is named in the Error if one is damaged.
    """
    before, after = _contents(old, where), _contents(new, where)
    return [
        f"{'+' if name not in before else '-' if name not in after else '~'} {name}"
        for name in sorted({*before, *after})
        if before.get(name) != after.get(name)
    ]


def _contents(image: bytes, where: str) -> dict[str, tuple[int, bytes]]:
    """Return mode and content of each file in ``image``; of two with one name the later counts, as for the kernel."""
    return {
        entry.name: (entry.mode, entry.content)
        for segment in codecs.read_segments(image, where)
        for entry in segment.entries
    }
