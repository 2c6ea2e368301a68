"""The kernel's event for a TCP socket that begins or ends to listen: the tracepoint inet_sock_set_state, in an instance of tracefs.

It only says that it is time to look: it comes from all network namespaces, and just before the socket can be found.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

INSTANCES = "sys/kernel/tracing/instances"
_EVENT = "events/sock/inet_sock_set_state"
_OPTIONS = {
    "buffer_size_kb": "4",
    "trace_options": "norecord-cmd",  # which would look at each switch of tasks
    "buffer_percent": "0",  # the first event wakes the reader
    # 10 is TCP_LISTEN, 7 TCP_CLOSE. Each connection that is accepted begins as a copy of the listening socket.
    f"{_EVENT}/filter": "newstate == 10 || (oldstate == 10 && newstate == 7)",
    f"{_EVENT}/enable": "1",
}


@contextlib.contextmanager
def watch_listens(root: Path, name: str) -> Iterator[int]:
    """Yield a descriptor that can be read after an event; the instance ``name`` ends with the block.

    Raises OSError without tracefs, as in a kernel that is locked down for confidentiality.
    """
    instance = root / INSTANCES / name
    instance.mkdir(exist_ok=True)  # of a process that was killed
    with contextlib.ExitStack() as stack:
        stack.callback(instance.rmdir)
        for option, value in _OPTIONS.items():
            (instance / option).write_text(value)
        descriptor = os.open(instance / "trace_pipe", os.O_RDONLY | os.O_NONBLOCK)
        stack.callback(os.close, descriptor)
        yield descriptor


def take_events(descriptor: int) -> bool:
    """Read the events that wait at a descriptor of watch_listens(); return True if there were any."""
    try:
        return bool(os.read(descriptor, 65536))
    except BlockingIOError:
        return False
