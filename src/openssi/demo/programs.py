"""The programs that the demo moves and kills. They run as long as ./running exists, on whichever node they are."""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path

RUNNING = Path("running")
_LONGEST_S = 1800  # for a job whose demo was killed


def count_numbers() -> None:
    """Count into the file that the first argument names, which stays open, and on the terminal."""
    host, number, has_terminal = "", 0, sys.stdout.isatty()
    with Path(sys.argv[1]).open("w", buffering=1, encoding="utf-8") as numbers:
        while RUNNING.exists():
            number += 1
            if host != (host := os.uname().nodename):
                os.write(1, f"counter: on {host} from number {number}\n".encode())
            numbers.write(f"{number} {host}\n")
            os.fsync(numbers.fileno())  # or other nodes would see it half a minute later
            if has_terminal:
                os.write(1, f"{number} on {host}\r".encode())
            time.sleep(0.5)


def keep_busy() -> None:
    """Keep a processor busy, without taking it from other programs."""
    os.nice(10)
    end = time.time() + _LONGEST_S
    while RUNNING.exists() and time.time() < end:
        sum(range(10**7))
