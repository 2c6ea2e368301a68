"""The work of a user who stays logged in: user_work.py NAME [LOCK].

It appends a number to the file NAME every two seconds. It also tries five times a second to lock the file LOCK; then it keeps the
lock, and makes the file NAME.locked.
"""

from __future__ import annotations

import fcntl
import itertools
import os
import ssl
import sys
import time
from contextlib import suppress
from pathlib import Path


def main(name: str, lock_name: str = "") -> None:
    """Work until a call fails."""
    lock = os.open(lock_name, os.O_RDWR | os.O_CREAT) if lock_name else None
    numbers = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_SYNC)
    is_locked = False
    for number in itertools.count(1):
        ssl.RAND_bytes(1)  # runs code of libssl's files
        os.write(numbers, b"%d\n" % number)
        for _ in range(10):
            time.sleep(0.2)
            if lock and not is_locked:
                with suppress(BlockingIOError):
                    fcntl.lockf(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    Path(f"{name}.locked").touch()
                    is_locked = True


main(*sys.argv[1:])
