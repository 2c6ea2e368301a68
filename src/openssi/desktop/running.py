"""The desktops that run: marked on their node, reported to all others, and known on every node in /run/ssi/desktops.json.

A mark is a file in the user's runtime directory, locked while the desktop runs. Its owner is the user, and its time that of his last input.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import pwd
import stat
import struct
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

FILE = "run/ssi/desktops.json"
_RUNTIME = "run/user"
_MARK = "openssi-desktop"
_SCREEN = b"screen"
_WHOLE_FILE = struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)  # struct flock
_DATAGRAM = b"desktops "  # no other datagram of the nodes begins so


@dataclass(frozen=True)
class Desktop:
    """A user's desktop; ``last_input`` is in seconds since 1970. One ``on_screen`` is at the node's own monitor, not xrdp's."""

    user: str
    last_input: int
    on_screen: bool = False


@dataclass(frozen=True)
class DesktopReport:
    """What a node reports: whether its xrdp ``serves``, its desktops, and whether HAProxy listens there."""

    serves: bool
    desktops: tuple[Desktop, ...] = ()
    has_proxy: bool = False


def try_lock(descriptor: int) -> bool:
    """Lock the file until ``descriptor`` is closed, also against other nodes; return False if another holds it."""
    try:
        fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, _WHOLE_FILE)
    except (BlockingIOError, PermissionError):
        return False
    return True


def mark_desktop(root: Path, *, on_screen: bool) -> int:
    """Mark this user's desktop until the returned descriptor is closed; OSError without his runtime directory."""
    path = root / _RUNTIME / str(os.getuid()) / _MARK
    path.unlink(missing_ok=True)  # a desktop that is ending may hold it
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
    os.write(descriptor, _SCREEN if on_screen else b"")
    try_lock(descriptor)
    return descriptor


def list_desktops(root: Path) -> tuple[Desktop, ...]:
    """Return the desktops that are marked on this node."""
    desktops = []
    for directory in sorted((root / _RUNTIME).glob("[0-9]*")):
        with contextlib.suppress(OSError, KeyError, ValueError):
            if desktop := _read_mark(directory / _MARK, int(directory.name)):
                desktops.append(desktop)
    return tuple(desktops)


def _read_mark(path: Path, uid: int) -> Desktop | None:
    """Return the desktop that holds ``path``. The user can put anything there."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        status = os.fstat(descriptor)
        if not stat.S_ISREG(status.st_mode) or status.st_uid != uid:
            return None
        if struct.unpack_from("h", fcntl.fcntl(descriptor, fcntl.F_OFD_GETLK, _WHOLE_FILE))[0] == fcntl.F_UNLCK:
            return None
        return Desktop(pwd.getpwuid(uid).pw_name, int(status.st_mtime), os.read(descriptor, 16) == _SCREEN)
    finally:
        os.close(descriptor)


def _make_report(fields: Any) -> DesktopReport:
    try:
        desktops = (
            Desktop(str(one["user"]), int(one["last_input"]), bool(one["on_screen"])) for one in fields["desktops"]
        )
        return DesktopReport(bool(fields["serves"]), tuple(desktops), bool(fields["has_proxy"]))
    except (KeyError, TypeError):
        raise ValueError("expected a report of desktops") from None


def encode_report(report: DesktopReport) -> bytes:
    """Return ``report`` as a datagram."""
    return _DATAGRAM + json.dumps(asdict(report), separators=(",", ":")).encode()


def decode_report(datagram: bytes) -> DesktopReport:
    """Return the report in ``datagram``; ValueError if it is something else, such as a node's load."""
    if not datagram.startswith(_DATAGRAM):
        raise ValueError("expected a report of desktops")
    return _make_report(json.loads(datagram.removeprefix(_DATAGRAM)))


def format_reports(reports: Mapping[int, DesktopReport]) -> str:
    """Return the text of /run/ssi/desktops.json."""
    return json.dumps({number: asdict(reports[number]) for number in sorted(reports)}) + "\n"


def read_reports(root: Path) -> dict[int, DesktopReport]:
    """Return the last report of each living node; none where desktops are not enabled."""
    try:
        return {int(number): _make_report(fields) for number, fields in json.loads((root / FILE).read_text()).items()}
    except (FileNotFoundError, ValueError):
        return {}
