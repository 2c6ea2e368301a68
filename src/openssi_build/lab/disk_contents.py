"""The files of a first machine's disk, read without a mount, and the differences between two such disks."""

from __future__ import annotations

import re
import tempfile
from pathlib import Path

from openssi.core import run
from openssi_build.lab.disk_image import OFFSET

_COPIED = ("etc/systemd", "usr/lib/systemd", "usr/lib/tmpfiles.d", "usr/share/dbus-1", "var/lib/dpkg/status")
# Files by which something starts without a person.
_STARTERS = (
    "etc/systemd/system/*.wants/*",
    "usr/lib/systemd/system/*.wants/*",
    "usr/lib/systemd/system-generators/*",
    "usr/lib/tmpfiles.d/*",
    "usr/share/dbus-1/system-services/*",
)


def copy_units(disk: Path, tree: Path) -> Path:
    """Copy the files of systemd and D-Bus, and dpkg's status, from the raw ``disk`` to ``tree``, and return that."""
    for path in _COPIED:
        (tree / path).parent.mkdir(parents=True, exist_ok=True)
        run.run(["debugfs", "-R", f'rdump /{path} "{(tree / path).parent}"', f"{disk}?offset={OFFSET}"])
    return tree


def compare_disks(installed: Path, usual: Path) -> list[str]:
    """Return report lines: the packages, and the files that start something, that the disk ``usual`` lacks of ``installed``."""
    ours = _list_contents(usual)
    return [
        f"the usual disk has {len(names & ours[kind])} of the installer's {len(names)} {kind}; "
        f"missing: {' '.join(sorted(names - ours[kind])) or 'none'}"
        for kind, names in _list_contents(installed).items()
    ]


def _list_contents(disk: Path) -> dict[str, set[str]]:
    with tempfile.TemporaryDirectory(prefix="ossi-") as name:
        tree = copy_units(disk, Path(name))
        status = (tree / "var/lib/dpkg/status").read_text()
        return {
            "packages": set(re.findall(r"(?m)^Package: (\S+)\n(?:.+\n)*?Status: .* installed$", status)),
            "wanted units, generators, tmpfiles and D-Bus services": {
                path.name for pattern in _STARTERS for path in tree.glob(pattern)
            },
        }
