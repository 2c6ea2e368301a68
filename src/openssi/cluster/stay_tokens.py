"""The answer "here" of load levelling, given in advance: a pipe with a token for each program that may start without asking.

As with make's jobserver, the library takes a token. But it puts it back at once, with the number of its process, and the token is free
again when that process has ended. So short programs follow each other while the daemon sleeps, and it finds the long ones later.
Every user can write to the pipe: a token proves nothing, and at worst keeps a program where it is started.
"""

from __future__ import annotations

import contextlib
import os
import struct
import time
from pathlib import Path

MOST_TOKENS = 64
_TOKEN = struct.Struct("i")  # the process that has used it last, or 0
_LARGEST_PIPE = 1 << 20  # pipe(7)
_YOUNG_S = 60  # an older process has hardly just begun its program: its number is forged, or of another namespace


class StayTokens:
    """A new named pipe at ``path``, without tokens; ``lent`` is how many were given out and have not come back."""

    def __init__(self, path: Path) -> None:
        path.unlink(missing_ok=True)
        os.mkfifo(path)
        path.chmod(0o666)
        self._pipe = os.open(path, os.O_RDWR | os.O_NONBLOCK)
        self.lent = 0

    def lend(self, count: int) -> None:
        """Put ``count`` free tokens into the pipe, unless somebody has filled it."""
        with contextlib.suppress(BlockingIOError):
            self.lent += os.write(self._pipe, _TOKEN.pack(0) * count) // _TOKEN.size

    def collect(self) -> set[int]:
        """Empty the pipe; return the processes that have used its tokens and still run."""
        try:
            data = os.read(self._pipe, _LARGEST_PIPE)
        except BlockingIOError:
            return set()
        count = min(len(data) // _TOKEN.size, MOST_TOKENS)
        self.lent = max(0, self.lent - count)
        return {user for (user,) in _TOKEN.iter_unpack(data[: count * _TOKEN.size]) if user > 0 and _is_young(user)}


def _is_young(process: int) -> bool:
    try:
        fields = Path(f"/proc/{process}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return False
    age = time.clock_gettime(time.CLOCK_BOOTTIME) - int(fields[19]) / os.sysconf("SC_CLK_TCK")
    return fields[0] != b"Z" and age < _YOUNG_S
