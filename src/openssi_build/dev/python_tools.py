"""The linters and the tools of the tests that come from PyPI: a dependency group of pyproject.toml each, with its lock."""

from __future__ import annotations

import fcntl
import os
import re
import sys
import tomllib
from importlib import metadata
from pathlib import Path

from openssi.core import files, run
from openssi.core.errors import Error


def _lock(root: Path, group: str) -> Path:
    return root / f"packaging/requirements-{group}.lock"


def _list_tools(root: Path, group: str) -> list[str]:
    requirements = tomllib.loads((root / "pyproject.toml").read_text(encoding="utf-8"))["dependency-groups"][group]
    return [re.split(r"[^\w.-]", requirement)[0] for requirement in requirements]


def require_python_tools(root: Path, group: str, purpose: str) -> None:
    """Raise Error, with the line that installs them, if this interpreter lacks tools of ``group`` of the tree ``root``."""
    missing = [name for name in _list_tools(root, group) if not any(metadata.distributions(name=name))]
    if missing:
        line = run.format_command([sys.executable, "-m", "pip", "install", "--requirement", _lock(root, group)])
        raise Error(f"{purpose}: missing Python packages: {' '.join(missing)}", hint=line)


def install_python_tools(root: Path, group: str, purpose: str) -> None:
    """Install the lock of ``group`` into out/venv of the checkout ``root``, unless it is there or we run in another environment.

    Raises Error naming the log if pip fails.
    """
    venv, lock = root / "out/venv", _lock(root, group)
    stamp = venv / f"stamp.{group}"  # the lock as it was when all was installed

    def is_due() -> bool:
        return not stamp.exists() or stamp.read_bytes() != lock.read_bytes()

    if Path(sys.prefix).resolve() != venv.resolve() or not is_due():
        return
    with venv.with_suffix(".lock").open("a") as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)  # as ./inv does while it makes the venv
        if not is_due():
            return
        sys.stderr.write(f"Installing Python packages in {venv} for {purpose}: {' '.join(_list_tools(root, group))}\n")
        stamp.unlink(missing_ok=True)
        argv = [sys.executable, "-m", "pip", "install", "--disable-pip-version-check", "--require-hashes"]
        run.run([*argv, "--requirement", lock], env=os.environ, log_to=root / "out/log/pip.log")
        files.write_file(stamp, lock.read_bytes())
