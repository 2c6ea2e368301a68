"""The early archive with the processors' microcode, from Debian's packages intel-microcode and amd64-microcode.

Intel's microcode for all processors is 22 MB, which the kernel can only read uncompressed; so the image gets that of the
processors in the cluster. Each node notes its own when it boots (initrd/parts/root.sh).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from pathlib import Path

from openssi.initrd.formats import cpio

TYPE_CHECKING = False
if TYPE_CHECKING:
    from openssi.core.platforms import Architecture

NOTED = "cluster/node*/processor"  # lines of each node's /proc/cpuinfo
_SIGNATURE = re.compile(r"^(cpu family|model|stepping)\s*:\s*(\d+)$", re.MULTILINE)
# The processor reads an update at a multiple of this (Intel's manual, volume 3, "Microcode Update Facilities").
_ALIGNMENT = 16


def list_processors(root: Path) -> list[str]:
    """Return the processors of the nodes below ``root`` as Intel's files are named, 06-8f-08; of a new cluster, this machine's."""
    texts = [path.read_text("ascii", "replace") for path in sorted(root.glob(NOTED))]
    if not texts:
        own = Path("/proc/cpuinfo")
        texts = own.read_text("ascii", "replace").split("\n\n")[:1] if own.is_file() else []
    fields = [dict(_SIGNATURE.findall(text)) for text in texts]
    signatures = {
        "-".join(f"{int(field[key]):02x}" for key in ("cpu family", "model", "stepping"))
        for field in fields
        if len(field) == 3
    }
    return sorted(signatures)


def pack_microcode(firmware: Sequence[Path], processors: Iterable[str], platform: Architecture | None = None) -> bytes:
    """Return the archives for the front of an image, empty if no package of microcode is installed or ``platform`` has none.

    ``firmware`` are the directories of firmware_directories(); ``processors`` choose among Intel's files, AMD's are small.
    """
    intel = [
        path
        for processor in processors
        for path in _first_files(firmware, f"intel-ucode/{processor}")
        + _first_files(firmware, f"intel-ucode/{processor}.initramfs")
    ]
    amd = _first_files(firmware, "amd-ucode/*.bin")
    parts = {"GenuineIntel.bin": intel, "AuthenticAMD.bin": amd}
    if not (intel or amd):
        return b""
    from openssi.core.platforms import host_architecture  # the rows take a tenth of a run to import

    directory = (platform or host_architecture()).microcode
    if not directory:
        return b""
    return b"".join(
        _aligned(f"{directory}/{name}", b"".join(path.read_bytes() for path in paths))
        for name, paths in parts.items()
        if paths
    )


def _first_files(directories: Sequence[Path], pattern: str) -> list[Path]:
    return next((paths for top in directories if (paths := sorted(top.glob(pattern)))), [])


def _aligned(name: str, content: bytes) -> bytes:
    """Return an archive with one file whose content begins at a multiple of _ALIGNMENT: NULs after the name move it."""
    for padding in range(0, _ALIGNMENT, 4):
        entries = cpio.add_directories([cpio.file_entry(name + "\0" * padding, content)])
        archive = cpio.pack_cpio(entries, date=0)
        if archive.index(content) % _ALIGNMENT == 0:
            break
    return archive
