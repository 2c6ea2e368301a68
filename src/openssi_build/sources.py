"""Where our sources and their data lie: in a checkout, or inside the installed toolchain."""

from __future__ import annotations

import json
from pathlib import Path

_PACKAGE = Path(__file__).resolve().parent
# Those that belong to the running code. The wheel has them beside this file: see packaging/wheel_hook.py.
SOURCES = _PACKAGE / "shipped" if (_PACKAGE / "shipped").is_dir() else _PACKAGE.parents[1]
HA_DATA = "node/failover/usr/share/openssi/failover"  # in the sources: the HA runtime's own files, lists and templates


def has_sources(root: Path) -> bool:
    """Return True if the site ``root`` is a tree of our sources; it may have a debian/ of another package."""
    changelog = root / "debian/changelog"
    if not changelog.is_file():
        return False
    with changelog.open("rb") as stream:
        return stream.readline().startswith(b"openssi ")


def find_sources(root: Path) -> Path:
    """Return the tree with debian/, docs/, node/ and the like for the site ``root``: itself, or that of the toolchain."""
    return root if has_sources(root) else SOURCES


def read_packed_modes(sources: Path) -> dict[str, str]:
    """Return 644, 755 or l by the name of each file of the ``sources`` of a wheel or an sdist; nothing for a checkout.

    There, a link is a file that holds its target.
    """
    modes = sources / "modes.json"
    return dict(json.loads(modes.read_bytes())) if modes.is_file() else {}


def list_layers(root: Path, directory: str) -> list[Path]:
    """Return ``directory`` of the sources, then that of the site ``root``, whose files replace those of the same name."""
    return [tree / directory for tree in dict.fromkeys((find_sources(root), root))]


def list_kernel_files(root: Path) -> dict[str, Path]:
    """Return kernels/NAME.toml of our sources and of the site ``root`` by NAME, sorted."""
    paths = {path.stem: path for layer in list_layers(root, "kernels") for path in layer.glob("*.toml")}
    return dict(sorted(paths.items()))
