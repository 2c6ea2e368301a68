"""A PID namespace for a job whose numbers are taken on this node, as they are at its home."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Iterable
from pathlib import Path

_CLONE_NEWNS, _CLONE_NEWPID = 0x20000, 0x20000000
_MS_PROC, _MS_SLAVES = 0xE, 0x84000  # nosuid, nodev, noexec; MS_SLAVE with MS_REC
_FIRST_NUMBER = 1000  # for the job's children: the next keeper needs the lower ones


def is_any_taken(numbers: Iterable[int]) -> bool:
    """Return True if one of ``numbers`` is that of a process, a thread or a process group here."""
    for number in numbers:
        for target in (number, -number):
            try:
                os.kill(target, 0)
                return True
            except ProcessLookupError:
                pass
    return False


def enter_namespace() -> None:
    """Go on as a grandchild that leads a session in a new PID namespace with its own /proc; there must be no other thread."""
    libc = ctypes.CDLL(None, use_errno=True)
    _check(libc.unshare(_CLONE_NEWNS | _CLONE_NEWPID))
    _continue_in_child()
    _check(libc.mount(None, b"/", None, ctypes.c_ulong(_MS_SLAVES), None))
    _check(libc.mount(b"proc", b"/proc", b"proc", ctypes.c_ulong(_MS_PROC), None))
    _continue_in_child()
    os.setsid()


def number_children() -> None:
    """Choose the numbers of what the job starts in the namespace."""
    Path("/proc/sys/kernel/ns_last_pid").write_text(str(_FIRST_NUMBER))


def _continue_in_child() -> None:
    """Fork. The parent reaps orphans, and ends when the child does."""
    if child := os.fork():
        while os.wait()[0] != child:
            pass
        os._exit(0)


def _check(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
