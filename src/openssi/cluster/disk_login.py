"""The administrator's commands that connect a member of root failover to network disks, such as iSCSI's: /cluster/etc/failover-login."""

from __future__ import annotations

import re
import stat
from pathlib import Path

from openssi.core.errors import Error
from openssi.initrd.hooks import check_hook_syntax

LOGIN = Path("cluster/etc/failover-login")
IN_IMAGE = "etc/failover.login"  # the hook failover runs it before the engine
_PROGRAM = re.compile(rb"(?<![\w/])/(?:usr/(?:local/)?s?|s)bin/[\w.+-]+")
_COMMENT = re.compile(rb"^\s*#.*", re.MULTILINE)


def read_login_script(root: Path) -> bytes:
    """Return the shell script, empty if there is none; Error if other users can read it, or its syntax is wrong."""
    path = root / LOGIN
    if not path.exists():
        return b""
    if path.stat().st_mode & 0o077:
        raise Error(f"{path}: other users can read it, and it may have passwords", hint=f"chmod 600 {path}")
    check_hook_syntax(path)
    return path.read_bytes()


def list_login_programs(root: Path) -> list[str]:
    """Return the programs that the script names by their path, and iscsid with iscsistart; /bin of a boot image is busybox.

    Error if other users cannot read one of them: the boot image would show it to all.
    """
    paths = {path.decode() for path in _PROGRAM.findall(_COMMENT.sub(b"", read_login_script(root)))}
    if any(path.endswith("/iscsistart") for path in paths):
        paths.add("/usr/sbin/iscsid")
    for path in sorted(paths):
        if (program := root / path.lstrip("/")).exists() and not _is_public_file(root, program.resolve()):
            raise Error(
                f"{root / LOGIN}: {path}: expected a file that all users can read, as they can the boot image that would have it",
                hint=f"move its passwords into {LOGIN.name}, and install it with mode 755 in /usr/local/sbin",
            )
    return sorted(paths)


def _is_public_file(root: Path, path: Path) -> bool:
    above = [directory for directory in path.parents if root in directory.parents]
    return (
        path.is_file()
        and bool(path.stat().st_mode & stat.S_IROTH)
        and all(d.stat().st_mode & stat.S_IXOTH for d in above)
    )
