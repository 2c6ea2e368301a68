"""The control groups of programs that other nodes have placed here: openssi-guests.service/user-UID/job-PID, cgroups(7)."""

from __future__ import annotations

import contextlib
import re
from pathlib import Path

_CGROUPS = "sys/fs/cgroup"
GUESTS = f"{_CGROUPS}/openssi-guests.service"
_LIMITS = ("pids.max", "memory.max", "memory.high", "memory.swap.max", "cpu.max")


def lower_guest(root: Path, process: int, uid: int) -> None:
    """Move ``process``, and what it will start, to a group of its own, in which it yields to the programs of this node.

    Any user can ask for it: only what belongs to a login moves, and his jobs together get the limits of his logins.
    """
    guests = root / GUESTS
    user = guests / f"user-{uid}"
    # it has ended, or openssi-guests.service does not run
    with contextlib.suppress(OSError):
        groups = (root / f"proc/{process}/cgroup").read_bytes().decode(errors="replace")  # users name their own
        # of the hierarchy 0; without systemd all are in "/"
        if not re.search(rf"(?m)^0::/(user\.slice/user-{uid}\.slice/|$)", groups):
            return
        user.mkdir(exist_ok=True)
        for name in _LIMITS:
            if (limit := root / _CGROUPS / f"user.slice/user-{uid}.slice" / name).exists():
                (guests / "cgroup.subtree_control").write_text(f"+{name.partition('.')[0]}")
                (user / name).write_text(limit.read_text())
        if _is_full(user) or _is_full(guests):
            return
        (user / f"job-{process}").mkdir(exist_ok=True)
        (user / f"job-{process}/cgroup.procs").write_text(f"{process}\n")


def _is_full(group: Path) -> bool:
    """Return True if ``group`` has as many tasks as it may: the kernel refuses a fork then, but not a move."""
    try:
        return int((group / "pids.current").read_text()) >= int((group / "pids.max").read_text())
    except (FileNotFoundError, ValueError):  # "max"
        return False


def remove_empty_groups(root: Path) -> None:
    """Remove the groups of the jobs that have ended; the kernel keeps the others."""
    for group in (root / GUESTS).glob("user-*/job-*"):
        with contextlib.suppress(OSError):
            group.rmdir()
