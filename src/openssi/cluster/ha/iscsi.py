"""The administrator's commands that connect a member of root failover to network disks, such as iSCSI's: /cluster/etc/failover-login."""

from __future__ import annotations

import re
from pathlib import Path

from openssi.cluster.ha import named_programs
from openssi.core.errors import Error
from openssi.core.text import edited_files
from openssi.initrd.hooks import check_hook_syntax

LOGIN = Path("cluster/etc/failover-login")
IN_IMAGE = "etc/failover.login"  # the hook failover runs it before the engine
_FILE = re.compile(r"(>\s*['\"]?)?(?<![\w/])(/(?:cluster|etc|home|lib|opt|root|srv|usr|var)/[\w./+-]+)")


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
    paths = named_programs.find_named_programs(script)
    if re.search(r"(?<![\w/.-])iscsistart\b", script):
        paths.add("/usr/sbin/iscsistart")
    if any(path.endswith("/iscsistart") for path in paths):
        paths.add("/usr/sbin/iscsid")
    for path in sorted(paths):
        named_programs.require_public_program(root, root / LOGIN, path)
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
    return named_programs.strip_comments(read_login_script(root))
