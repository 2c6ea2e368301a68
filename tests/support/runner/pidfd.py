"""os.pidfd_open() for a Python that was built for old kernels, such as conda-forge's. Debian's, which nodes run, has it."""

from __future__ import annotations

import ctypes
import os

_PIDFD_OPEN = 434  # the number of the system call on amd64 and arm64


def provide_pidfd_open() -> None:
    """Give the module os the system call, if it lacks it."""
    if not hasattr(os, "pidfd_open"):
        os.pidfd_open = _open_pidfd


def _open_pidfd(pid: int, flags: int = 0) -> int:
    descriptor = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, (_PIDFD_OPEN, pid, flags)))
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
