"""The kernel's event for a TCP socket that begins or ends to listen: two kprobes, in an instance of tracefs.

It only says that it is time to look: it comes from all network namespaces, and just before the socket can be found.
The tracepoint inet_sock_set_state would tell the same, but its filter runs five times for each connection.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

_TRACING = "sys/kernel/tracing"
_FUNCTIONS = ("inet_csk_listen_start", "inet_csk_listen_stop")  # of IPv6, too
_OPTIONS = {
    "buffer_size_kb": "4",
    "trace_options": "norecord-cmd",  # which would look at each switch of tasks
    "buffer_percent": "0",  # the first event wakes the reader
}


@contextlib.contextmanager
def watch_listens(root: Path, name: str) -> Iterator[int]:
    """Yield a descriptor that can be read after an event; the instance and the probes ``name``, a name as in C, end with the block.

    Raises OSError without tracefs or these functions, as in a kernel that is locked down for confidentiality.
    """
    instance = root / _TRACING / "instances" / name
    with contextlib.ExitStack() as stack:
        for function in _FUNCTIONS:
            with contextlib.suppress(FileExistsError):  # of a process that was killed, as the instance
                _define_probe(root, f"p:{name}/{function} {function}")
            stack.callback(_define_probe, root, f"-:{name}/{function}")
        instance.mkdir(exist_ok=True)
        stack.callback(instance.rmdir)
        for option, value in {**_OPTIONS, f"events/{name}/enable": "1"}.items():
            (instance / option).write_text(value)
        descriptor = os.open(instance / "trace_pipe", os.O_RDONLY | os.O_NONBLOCK)
        stack.callback(os.close, descriptor)
        yield descriptor


def _define_probe(root: Path, line: str) -> None:
    # open() would seek to its end, which the file refuses, or truncate it, which removes everybody's probes.
    path = root / _TRACING / "kprobe_events"
    descriptor = os.open(path, os.O_WRONLY | os.O_APPEND)
    try:
        os.write(descriptor, f"{line}\n".encode())
    except OSError as problem:
        problem.filename = path
        raise
    finally:
        os.close(descriptor)


def take_events(descriptor: int) -> bool:
    """Read the events that wait at a descriptor of watch_listens(); return True if there were any."""
    try:
        return bool(os.read(descriptor, 65536))
    except BlockingIOError:
        return False
