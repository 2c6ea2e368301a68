"""The programs that an administrator's script for the HA runtime names by their path: they go into the boot image with it."""

from __future__ import annotations

import re
import stat
from pathlib import Path

from openssi.core.errors import Error

_PROGRAM = re.compile(r"(?<![\w/])/(?:usr/(?:local/)?s?|s)bin/[\w.+-]+")  # beside-busybox has it, too
_QUOTED_OR_COMMENT = re.compile(r"""('[^']*'|"(?:\\[\s\S]|[^"\\])*"|\\.)|(?<!\S)#.*""")


def strip_comments(script: bytes) -> str:
    """Return the text of a shell ``script`` without its comments."""
    return _QUOTED_OR_COMMENT.sub(r"\1", script.decode(errors="replace"))


def find_named_programs(commands: str) -> set[str]:
    """Return the paths of programs in ``commands``, but for those in /bin: that of a boot image is busybox."""
    return set(_PROGRAM.findall(commands))


def require_public_program(root: Path, script: Path, path: str) -> None:
    """Raise Error if the program ``path``, which ``script`` names, is one that other users cannot read."""
    if (program := root / path.lstrip("/")).exists() and not _is_public_file(root, program.resolve()):
        raise Error(
            f"{script}: {path}: expected a file that all users can read, as they can the boot image that would have it",
            hint=f"move its passwords into {script.name}, and install it with mode 755 in /usr/local/sbin",
        )


def _is_public_file(root: Path, path: Path) -> bool:
    above = [directory for directory in path.parents if root in directory.parents]
    return (
        path.is_file()
        and bool(path.stat().st_mode & stat.S_IROTH)
        and all(d.stat().st_mode & stat.S_IXOTH for d in above)
    )
