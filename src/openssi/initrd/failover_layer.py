"""The HA layer of root failover: two archives that a boot image of mkinitrd appends (``overlays``), with Debian's engine.

The engine runs in the initramfs, below the root that it serves, and finds everything that it needs there. The first archive is
common to all clusters with the same packages; the second has what one cluster adds.
"""

from __future__ import annotations

import re
import stat
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error
from openssi.core.platforms import Architecture, host_architecture
from openssi.initrd.formats import codecs, cpio, elf
from openssi.initrd.libraries import read_with_libraries

DATA = Path("usr/share/openssi/failover")
_MAGICS = (b"#!", elf.MAGIC)
_LEVEL = 7  # of zstd: the layer is made seldom, and is most of the image; level 4 makes it 5 % larger


def pack_layer(root: Path, texts: Mapping[str, str], data: Path | None = None, programs: Iterable[str] = ()) -> bytes:
    """Return the archive of read_common_files(), followed by one with further ``programs``, their libraries, and ``texts`` by path.

    Equal files give equal bytes. Error names a program or library that is not installed.
    """
    platform = host_architecture()
    common = read_common_files(root, data or root / DATA, platform)
    names = [
        name
        for program in programs
        for name in _find_files(root, program, program, run.missing_program(Path(program).name).hint)
    ]
    further = read_with_libraries(root, names, platform)
    own = {path_in_image(name): content for name, content in further.items() if name not in common}
    return pack_archives([common, own | {f"/{name}": text.encode() for name, text in texts.items()}])


def path_in_image(path: str) -> str:
    """Return where a boot image has the file with the absolute ``path``.

    Its /sbin is a link to /bin. A directory would replace that, and the kernel would find no modprobe.
    """
    return re.sub("^/sbin/", "/bin/", path)


def renew_programs(root: Path, layer: Path, data: Path | None = None) -> tuple[list[str], list[dict[str, bytes]]]:
    """Return the paths of the programs and libraries that ``root`` has in another version than the file ``layer``, and its archives with those.

    They are for pack_archives(). The texts stay, and so do further programs that are gone. Nothing is renewed in the layer of
    another version of ``data``: our scripts would not fit its texts.
    """
    platform, data = host_architecture(), data or root / DATA
    archives = [
        {f"/{entry.name}": entry.content for entry in segment.entries if stat.S_ISREG(entry.mode)}
        for segment in codecs.read_segments(layer.read_bytes(), str(layer))
    ]
    if len(archives) != 2:
        raise Error(f"{layer}: expected two archives", hint="ssi-failover update")
    old_common, old_own = archives
    if not _read_scripts(data).items() <= old_common.items():
        return [], archives
    common = read_common_files(root, data, platform)
    further = [name for name, content in old_own.items() if content.startswith(elf.MAGIC)]
    own = old_own | read_with_libraries(root, [name for name in further if (root / name[1:]).is_file()], platform)
    own = {name: content for name, content in own.items() if name not in common}
    names = sorted(name for name, _ in (common | own).items() - (old_common | old_own).items())
    return names, [common, own]


def read_common_files(root: Path, data: Path, platform: Architecture) -> dict[str, bytes]:
    """Return by absolute path what every layer has: the files of ``root`` in ``data``/programs, their libraries, and ``data``/layer."""
    return read_with_libraries(root, _list_programs(root, data / "programs"), platform) | _read_scripts(data)


def _read_scripts(data: Path) -> dict[str, bytes]:
    top = data / "layer"
    return {f"/{path.relative_to(top)}": path.read_bytes() for path in top.rglob("*") if path.is_file()}


def pack_archives(archives: Iterable[Mapping[str, bytes]]) -> bytes:
    """Return the layer of these ``archives``, each by pack_files()."""
    return b"".join(map(pack_files, archives))


def pack_files(contents: Mapping[str, bytes]) -> bytes:
    """Return one compressed archive of ``contents`` by absolute path; programs and libraries are executable."""
    entries = [
        cpio.file_entry(name.lstrip("/"), content, 0o755 if "bin/" in name or content.startswith(_MAGICS) else 0o644)
        for name, content in sorted(contents.items())
    ]
    return codecs.compress_archive(cpio.pack_cpio(cpio.add_directories(entries), date=0), "zstd", _LEVEL)


def _list_programs(root: Path, path: Path) -> Iterator[str]:
    for number, line in enumerate(path.read_text().splitlines(), 1):
        if pattern := line.partition("#")[0].strip():
            yield from _find_files(root, pattern, f"{path}:{number}: {pattern}", "apt install openssi-failover")


def _find_files(root: Path, pattern: str, where: str, hint: str) -> list[str]:
    paths = [path for match in root.glob(pattern.strip("/")) for path in (match, *match.rglob("*")) if path.is_file()]
    if not paths:
        raise Error(f"{where}: not installed", hint=hint)
    return sorted(f"/{path.relative_to(root)}" for path in paths)
