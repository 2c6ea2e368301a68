"""The administrator's commands that connect a member of root failover to network disks, such as iSCSI's: /cluster/etc/failover-login."""

from __future__ import annotations

import re
import stat
from pathlib import Path

from openssi.core.errors import Error
from openssi.core.text import edited_files
from openssi.initrd.hooks import check_hook_syntax

LOGIN = Path("cluster/etc/failover-login")
IN_IMAGE = "etc/failover.login"  # the hook failover runs it before the engine
_PROGRAM = re.compile(r"(?<![\w/])/(?:usr/(?:local/)?s?|s)bin/[\w.+-]+")
_FILE = re.compile(r"(>\s*['\"]?)?(?<![\w/])(/(?:cluster|etc|home|lib|opt|root|srv|usr|var)/[\w./+-]+)")
_QUOTED_OR_COMMENT = re.compile(r"""('[^']*'|"(?:\\[\s\S]|[^"\\])*"|\\.)|(?<!\S)#.*""")


def read_login_script(root: Path) -> bytes:
    """Return the shell script, empty if there is none; Error if other users can read it, or its syntax is wrong."""
    path = root / LOGIN
    if not path.exists():
        return b""
    if path.stat().st_mode & 0o077:
        raise Error(f"{path}: other users can read it, and it may have passwords", hint=f"chmod 600 {path}")
    check_hook_syntax(path)
    return edited_files.read_script(path)


def list_login_programs(root: Path) -> list[str]:
    """Return the programs that the script names by their path, iscsistart also without, and iscsid with that; /bin of a boot image is busybox.

    Error if other users cannot read one of them: the boot image would show it to all. Also for modprobe.
    """
    script = _read_commands(root)
    paths = set(_PROGRAM.findall(script))
    if re.search(r"(?<![\w/.-])iscsistart\b", script):
        paths.add("/usr/sbin/iscsistart")
    if any(path.endswith("/iscsistart") for path in paths):
        paths.add("/usr/sbin/iscsid")
    for path in sorted(paths):
        if (program := root / path.lstrip("/")).exists() and not _is_public_file(root, program.resolve()):
            raise Error(
                f"{root / LOGIN}: {path}: expected a file that all users can read, as they can the boot image that would have it",
                hint=f"move its passwords into {LOGIN.name}, and install it with mode 755 in /usr/local/sbin",
            )
        if path.endswith("/modprobe"):
            raise Error(
                f"{root / LOGIN}: {path}: expected modprobe without a path: only busybox's reads the tables of the boot image",
                hint="see ha-iscsi in the manual",
            )
    return sorted(paths)


def list_login_warnings(root: Path) -> list[str]:
    """Return a line for each file of the root that the script seems to read: its text cannot tell. Error as list_login_programs()."""
    files = _FILE.findall(_read_commands(root))
    present = {*list_login_programs(root), *(path for written, path in files if written)}
    return [
        f"/{LOGIN}: {path}: will not be in the boot image: if the script reads it, no HA node reaches its disk"
        for path in sorted({path for _, path in files} - present)
        if (root / path[1:]).is_file()
    ]


def _read_commands(root: Path) -> str:
    return _QUOTED_OR_COMMENT.sub(r"\1", read_login_script(root).decode(errors="replace"))


def _is_public_file(root: Path, path: Path) -> bool:
    above = [directory for directory in path.parents if root in directory.parents]
    return (
        path.is_file()
        and bool(path.stat().st_mode & stat.S_IROTH)
        and all(d.stat().st_mode & stat.S_IXOTH for d in above)
    )
