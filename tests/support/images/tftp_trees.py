"""A check of a tftp tree by the files that a booting machine asks for."""

from __future__ import annotations

import re
from pathlib import Path

from openssi.netboot import sync, tftp_tree


def assert_tree_boots(top: Path) -> None:
    """Assert what a booting machine relies on: every entry's images are there, whole, as are links and loaders."""
    entries = [path for name in tftp_tree.ENTRIES for path in (top / name).glob("[!.]*")]
    assert entries
    for path in entries:
        for name in re.findall(r"boot/[\w.+~-]+", path.read_text()):
            image = top / name
            assert image.is_file(), f"{path} names {name}, which is not there"
            assert sync._holds_its_digest(name, image), f"{name} is not whole"
    assert (top / "pxelinux.cfg/default").is_file()
    for link in ("vmlinuz", "initrd.img"):
        assert (top / link).is_file()
    for name in ("pxelinux.0", "ldlinux.c32", "grubx64.efi"):
        assert (top / name).stat().st_size > 0
