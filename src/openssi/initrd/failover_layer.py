"""The HA layer of root failover: an archive that a boot image of mkinitrd appends (``overlays``), with Debian's engine.

The engine runs in the initramfs, below the root that it serves, and finds everything that it needs there.
"""

from __future__ import annotations

import re
import stat
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error
from openssi.initrd import codecs, cpio

DATA = Path("usr/share/openssi/failover")
_LIBRARY = re.compile(r"^\s*(?:\S+ => )?(/\S+) \(0x", re.MULTILINE)  # a line of ldd(1)
_MISSING = re.compile(r"^\s*(\S+) => not found", re.MULTILINE)
_ELF = b"\x7fELF"
_LEVEL = 7  # of zstd: the layer is made seldom, and is most of the image; level 4 makes it 5 % larger


def pack_layer(root: Path, texts: Mapping[str, str], data: Path | None = None, programs: Iterable[str] = ()) -> bytes:
    """Return the archive: ``programs`` and those that ``data``/programs lists, with their libraries, ``data``/layer, ``texts`` by path.

    Equal files give equal bytes. Error names a program that is not installed.
    """
    data = data or root / DATA
    program_list = list(_list_programs(root, data / "programs"))
    for name in programs:
        matches = sorted(root.glob(name.strip("/")))
        if not matches:
            raise Error(f"{name}: not installed", hint=run.missing_program(Path(name).name).hint)
        program_list += matches
    linked = [path for path in program_list if path.is_file() and _is_elf(path)]
    entries = {_name(root, path): _entry(root, path) for path in (*program_list, *_libraries(root, linked))}
    for path in sorted((data / "layer").rglob("*")):
        if path.is_file():
            text = path.read_bytes()
            name = str(path.relative_to(data / "layer"))
            entries[name] = cpio.file_entry(name, text, 0o755 if text.startswith(b"#!") else 0o644)
    entries |= {name: cpio.file_entry(name, text.encode()) for name, text in texts.items()}
    archive = cpio.pack_cpio(cpio.add_directories(entries.values()), date=0)
    return codecs.compress_archive(archive, "zstd", _LEVEL)


def _list_programs(root: Path, path: Path) -> Iterator[Path]:
    for number, line in enumerate(path.read_text().splitlines(), 1):
        name = line.partition("#")[0].strip()
        if not name:
            continue
        matches = sorted(root.glob(name.strip("/")))
        if not matches:
            raise Error(f"{path}:{number}: {name}: not installed", hint="apt install openssi-failover")
        for match in matches:
            yield from sorted(file for file in match.rglob("*") if file.is_file()) if match.is_dir() else [match]


def _is_elf(path: Path) -> bool:
    with path.open("rb") as stream:
        return stream.read(4) == _ELF


def _libraries(root: Path, programs: list[Path]) -> list[Path]:
    """Return the libraries of ``programs`` as the dynamic linker finds them, with the linker itself."""
    enter = [] if root == Path("/") else ["chroot", str(root)]
    listing = run.output([*enter, "ldd", *(f"/{_name(root, path)}" for path in programs)]).decode()
    if lacking := _MISSING.search(listing):
        raise Error(f"{lacking[1]}: a library of the HA layer is not installed", hint="apt --fix-broken install")
    return [root / name.lstrip("/") for name in sorted(set(_LIBRARY.findall(listing)))]


def _name(root: Path, path: Path) -> str:
    return str(path.relative_to(root))


def _entry(root: Path, path: Path) -> cpio.CpioEntry:
    content = path.read_bytes()
    return cpio.file_entry(_name(root, path), content, stat.S_IMODE(path.stat().st_mode) | 0o444)
