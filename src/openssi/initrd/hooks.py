"""The administrator's hooks, /etc/mkinitrd/hooks/POINT/NAME: shell scripts that init sources at a point of the boot."""

from __future__ import annotations

from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error
from openssi.core.text import edited_files

POINTS = ("before-network", "before-root")  # initrd/init runs them there


def find_hooks(directory: Path) -> dict[str, Path]:
    """Return the hooks below ``directory`` by POINT/NAME; raises Error for a file that would never run, or is not a script."""
    hooks = {}
    for path in sorted([*directory.glob("*"), *directory.glob("*/*")]):
        if files.is_left_over(path):
            continue
        if path.parent == directory and (path.name == "README" or path.is_dir()):
            continue
        if path.parent.name not in POINTS or not path.is_file():
            raise Error(f"{path}: expected a file in {' or '.join(POINTS)}")
        check_hook_syntax(path)
        hooks[f"{path.parent.name}/{path.name}"] = path
    return hooks


def check_hook_syntax(hook: Path) -> None:
    """Raise Error with the file and line if ``hook`` is no shell script."""
    from openssi.core import run  # few images have hooks

    code, _, err = run.run_status(["sh", "-n"], input=edited_files.read_script(hook), timeout=run.PATIENCE_S)
    if code != 0:
        lines = err.decode("utf-8", "replace").splitlines() or ["syntax error"]
        raise Error(f"not a shell script: {hook}: {lines[0].removeprefix('sh: ')}")
