"""Signals for a moved job, sent with the rights of its user: by now it may run a setuid program."""

from __future__ import annotations

import ctypes
import os
from contextlib import suppress

_SYS_SETRESUID = 117  # the C library's function would change every thread


def signal_as(uid: int, pid: int, number: int) -> None:
    """Send the signal ``number`` to ``pid``, a process group if it is negative, if the user ``uid`` may."""
    _change_user(uid)
    try:
        with suppress(OSError):
            os.kill(pid, number)
    finally:
        _change_user(0)


def _change_user(uid: int) -> None:
    if ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, (_SYS_SETRESUID, uid, uid, 0))):
        raise OSError(ctypes.get_errno(), "setresuid")
