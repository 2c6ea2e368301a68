"""Servers on loopback that take their port as an argument."""

from __future__ import annotations

import contextlib
import re
import socket
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from openssi.core import run
from openssi.core.run import Argv, Process
from support.waiting import eventually

_TRIES = 5


@contextlib.contextmanager
def listening(command: Callable[[int], Argv], ready: str, log: Path) -> Iterator[int]:
    """Run the server ``command(port)`` until the block ends; yield its port once a line of ``log`` matches ``ready``.

    A port that was free may be taken before the server has it: then the server ends, and another port is tried.
    """
    for _ in range(_TRIES):
        port = free_port()
        process = run.start_program(command(port), log_to=log)
        try:
            if eventually(partial(_state, process, ready, log), f"a server on port {port}", log=log) == "listens":
                yield port
                return
        finally:
            run.stop_program(process)
    raise AssertionError(f"no port can be listened on: {log.read_text(errors='replace')}")


def _state(process: Process, ready: str, log: Path) -> str:
    ended = process.poll() is not None
    if re.search(ready, log.read_text(errors="replace"), re.MULTILINE):
        return "listens"
    return "ended" if ended else ""


def free_port() -> int:
    """Return a TCP port of the loopback interface that is free just now."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])
