"""hatchling's hook: it puts the tree that packages and images are made from into the wheel, and into the sdist.

A wheel keeps no symbolic link and its installation has no git, so the files come with a list of their modes: see
read_packed_modes() in src/openssi_build/sources.py.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

_MODES = "modes.json"
_IN_NEITHER = (".", "tests/")
_NOT_IN_WHEEL = ("src/openssi_build/", "inv", "tasks.py")  # of its tree: the toolchain is installed beside it


class TreeHook(BuildHookInterface):  # type: ignore[type-arg]
    """Adds the files that git tracks."""

    _stage: Path | None = None

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Copy the tree to a temporary directory, and name its place in the archive."""
        if version == "editable":  # runs from the checkout
            return
        root, is_wheel = Path(self.root), self.target_name == "wheel"
        left_out = (*_IN_NEITHER, *(_NOT_IN_WHEEL if is_wheel else ()))
        modes = {name: mode for name, mode in _read_modes(root).items() if not name.startswith(left_out)}
        self._stage = stage = Path(tempfile.mkdtemp(prefix="ossi-"))
        for name, mode in modes.items():
            _copy(root / name, stage / "tree" / name, mode)
        (stage / "tree" / _MODES).write_text(json.dumps(modes, indent=0, sort_keys=True))
        if is_wheel:
            shutil.copytree(stage / "tree/node/netboot/usr/share/openssi/netboot", stage / "templates")
            places = {stage / "tree": "openssi_build/shipped", stage / "templates": "openssi/netboot/templates"}
        else:
            places = {path: path.name for path in (stage / "tree").iterdir() if path.name != "pyproject.toml"}
        build_data["force_include"].update({str(path): place for path, place in places.items()})

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        """Remove the temporary directory."""
        if self._stage:
            shutil.rmtree(self._stage)


def _read_modes(root: Path) -> dict[str, str]:
    """Return 644, 755 or l by the name of each file of a checkout or of an unpacked sdist."""
    if (root / _MODES).is_file():
        return dict(json.loads((root / _MODES).read_bytes()))
    if not shutil.which("git"):
        raise SystemExit("error: git: not found; it names the files of the wheel (apt install git)")
    listing = subprocess.run(["git", "ls-files", "-z"], cwd=root, stdout=subprocess.PIPE, check=False).stdout
    paths = {name: root / name for name in os.fsdecode(listing).split("\0") if name and os.path.lexists(root / name)}
    if not paths:
        raise SystemExit(f"error: {root}: not a git checkout (git clone makes one)")
    return {
        name: "l" if path.is_symlink() else "755" if path.stat().st_mode & 0o100 else "644"
        for name, path in paths.items()
    }


def _copy(source: Path, target: Path, mode: str) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_bytes(os.fsencode(source.readlink()) if source.is_symlink() else source.read_bytes())
    target.chmod(0o755 if mode == "755" else 0o644)
