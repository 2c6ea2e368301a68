"""The answer "here" of load levelling, given in advance: a queue with a token for each program that may start without asking.

As with make's jobserver, the library takes a token. But it puts it back at once, with the number of its process, and the token is free
again when that process has ended. So short programs follow each other while the daemon sleeps, and it finds the long ones later.
Every user can take and forge tokens. It is a message queue of System V and no pipe, which any of them could lock by splice(2).
"""

from __future__ import annotations

import ctypes
import os
import time
from pathlib import Path

KEY = 0x5353494C  # "SSIL"; loadlevel.c and loadlevel.service have it, too
MOST_TOKENS = 64
_IPC_RMID, _IPC_CREAT, _IPC_NOWAIT, _MSG_NOERROR = 0, 0o1000, 0o4000, 0o10000  # linux/ipc.h, linux/msg.h
_ZERO = ctypes.c_long(0)
_LIBC = ctypes.CDLL(None)
_YOUNG_S = 60  # an older process has hardly just begun its program: its number is forged, or of another namespace


def put_token(user: int = 0) -> bool:
    """Add a token that the process ``user`` has used last: a message without text, of that type plus one. False if that fails."""
    return bool(_LIBC.msgsnd(_open_queue(), ctypes.byref(ctypes.c_long(user + 1)), _ZERO, _IPC_NOWAIT) == 0)


def take_tokens() -> list[int]:
    """Empty the queue; return the last user of each token, 0 for none. A queue that somebody has filled is removed instead."""
    queue, kind = _open_queue(), ctypes.c_long()
    users: list[int] = []
    for _ in range(2 * MOST_TOKENS):
        if _LIBC.msgrcv(queue, ctypes.byref(kind), _ZERO, _ZERO, _IPC_NOWAIT | _MSG_NOERROR) < 0:
            return users
        users.append(kind.value - 1)
    remove_queue()
    return []


def remove_queue() -> None:
    """Remove the queue with its tokens; its next use here makes a new one."""
    _LIBC.msgctl(_open_queue(), _IPC_RMID, None)


def _open_queue() -> int:
    return int(_LIBC.msgget(KEY, _IPC_CREAT | 0o666))


def is_job(process: int) -> bool:
    """True if ``process``, which a token names, runs and has begun a short time ago."""
    try:
        fields = Path(f"/proc/{process}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return False
    age = time.clock_gettime(time.CLOCK_BOOTTIME) - int(fields[19]) / os.sysconf("SC_CLK_TCK")
    return fields[0] != b"Z" and age < _YOUNG_S
