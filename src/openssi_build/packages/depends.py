"""The Depends of our binary packages: those of debian/control, and the keyring package."""

from __future__ import annotations

import re
from collections.abc import Collection
from pathlib import Path

from debian.deb822 import Deb822

from openssi_build.sources import SOURCES


def read_depends(root: Path) -> dict[str, set[str]]:
    """Return the names in Depends by package of the tree ``root``: the first of alternatives, as apt chooses, and no ${variables}."""
    controls = (root / "debian/control", SOURCES / "packaging/keyring/control")
    stanzas = Deb822.iter_paragraphs("\n".join(path.read_text(encoding="utf-8") for path in controls))
    # PkgRelation of python-debian knows no ${variables}.
    return {
        stanza["Package"]: set(re.findall(r"(?:^|,)\s*([a-z0-9.+-]+)", stanza.get("Depends", "")))
        for stanza in stanzas
        if "Package" in stanza
    }


def list_debian_depends(root: Path, packages: Collection[str]) -> list[str]:
    """Return the packages of Debian that ``packages`` of the tree ``root`` depend on, also through others of that tree, sorted."""
    depends = read_depends(root)
    names, pending = set[str](), set(packages)
    while pending:
        names |= pending
        pending = {name for package in pending for name in depends.get(package, ())} - names
    return sorted(names - depends.keys())
