"""A clean clone of the tree as it is, changes that are not committed included."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path

from openssi.core import run
from openssi_build.new_site import read_default_settings
from openssi_build.repository import freshness
from openssi_build.signing.signers import PUBLIC_KEYS


def read_shipped_settings(root: Path) -> str:
    """Return openssi.toml of ``root`` without the keys, the targets and the address that whoever publishes it has set."""
    return read_default_settings(root)


def copy_package_sources(root: Path, destination: Path) -> None:
    """Give ``destination`` the files of ``root`` that name its packages and kernels."""
    for name in ("debian", "kernels", "packaging/derived", "packaging/templates"):
        shutil.copytree(root / name, destination / name)


def clone(root: Path, destination: Path) -> Path:
    """Make ``destination`` a git clone with the content of ``root``, as before its first key and its first publish; return it."""
    listed = run.output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=root)
    for name in filter(None, listed.decode().split("\0")):
        source, target = root / name, destination / name
        if not os.path.lexists(source) or Path(name) == freshness.FILE or Path(name).is_relative_to(PUBLIC_KEYS):
            continue
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(source, target, follow_symlinks=False)
    (destination / "openssi.toml").write_text(read_shipped_settings(root))
    author = ["-c", "user.name=Test", "-c", "user.email=test@example.org"]
    for words in (["init", "--quiet"], ["add", "--all"], [*author, "commit", "--quiet", "--message", "all"]):
        run.run(["git", *words], cwd=destination)
    return destination


def lend_venv(tree: Path) -> None:
    """Let `./inv` in ``tree`` run in the venv of this process, which it takes for its own."""
    own, venv = Path(sys.prefix), tree / "out/venv"
    venv.mkdir(parents=True)
    for name in ("bin", "lib"):
        (venv / name).symlink_to(own / name)
    (venv / "pyvenv.cfg").write_text((own / "pyvenv.cfg").read_text().replace(str(own), str(venv)))
    shutil.copy(tree / "requirements.lock", venv / "stamp.lock")
    shutil.copy(tree / ".python-version", venv / "stamp.python")
