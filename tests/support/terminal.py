"""A program on a terminal of its own, typed at by a test."""

from __future__ import annotations

import os
import pty
import select
import signal
import time
from collections.abc import Sequence

from support.waiting import PATIENCE_S


def on_a_terminal(
    argv: Sequence[str], answers: Sequence[tuple[bytes, bytes]], *, timeout: float = PATIENCE_S
) -> tuple[int, bytes]:
    """Run ``argv``; each time the text of a pair is printed, type the other; return the exit status and the whole output.

    It may be killed before that by what is typed; AssertionError when a text does not come in ``timeout`` seconds.
    """
    pid, terminal = pty.fork()
    if pid == 0:
        os.execvp(argv[0], list(argv))
    output = b""
    seen = 0
    end = time.monotonic() + timeout
    waiting = list(answers)
    while time.monotonic() < end:
        ready, _, _ = select.select([terminal], [], [], 0.2)
        try:
            piece = os.read(terminal, 65536) if ready else b""
        except OSError:  # the other side is closed
            break
        output += piece
        if waiting and (at := output.find(waiting[0][0], seen)) >= 0:
            seen = at + len(waiting[0][0])
            os.write(terminal, waiting.pop(0)[1])
    else:
        os.killpg(pid, signal.SIGKILL)
        waiting.append((b"the end of the program", b""))
    os.close(terminal)
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    assert not waiting, f"{waiting[0][0]!r} did not come: {output.decode(errors='replace')}"
    return code, output
