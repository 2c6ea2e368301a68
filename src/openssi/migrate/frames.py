"""The frames between stand-in, home and keeper: a kind, a channel, a length and the data. stand-in.c has the same."""

from __future__ import annotations

import json
import os
import struct
import threading
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

VERSION = 1  # of frames and requests: a home outlives an upgrade, and then meets newer keepers
WINDOW = 262144  # bytes of a channel that may be unacknowledged
NO_CHANNEL = 255

# Between stand-in and keeper; home passes them on.
INPUT = b"I"  # empty at its end
OUTPUT = b"O"  # likewise
ACKNOWLEDGED = b"A"  # COUNT bytes of the channel were written
CLOSED = b"C"  # the channel has no reader any more, or the terminal has hung up
SIGNAL = b"K"  # the channel is the signal, the data a TARGET
MODES = b"T"  # the kernel's struct termios
SIZE = b"W"  # struct winsize
READ = b"R"  # the job wants its input
STOPPED = b"Z"  # the channel is the signal
EXITED = b"X"  # COUNT is the wait status; the channel is 1 if no other process of the job is left
# From home to the stand-in.
SETUP = b"S"  # the channel of the terminal, and those of the descriptors 0 to 2
LOST = b"L"  # the reason
# Between home and a keeper or a client, with JSON.
REQUEST = b"Q"
ANSWER = b"Y"
REFUSAL = b"N"  # message and hint
ENDED = b"G"  # numbers of processes and threads
CONTINUED = b"V"  # the job's first process
PING = b"P"  # home repeats it

COUNT = struct.Struct("<i")
TARGET = struct.Struct("<ii")  # a process, 0 for the job's first; and one of:
PROCESS, GROUP, TERMINAL = range(3)

_HEAD = struct.Struct("<cBI")
_LARGEST = 2**24


class Frame(NamedTuple):
    """One message."""

    kind: bytes
    channel: int = 0
    data: bytes = b""

    @property
    def value(self) -> Any:
        """The data, if it is JSON."""
        return json.loads(self.data)


def pack_json(kind: bytes, value: Any) -> Frame:
    """Return a frame with ``value`` as JSON."""
    return Frame(kind, 0, json.dumps(value).encode())


class Connection:
    """Frames from the descriptor ``source``, none above ``largest`` bytes, and to ``sink``; any thread may send."""

    def __init__(self, source: int, sink: int, largest: int = _LARGEST) -> None:
        self.source = source
        self._sink = sink
        self._largest = largest
        self._lock = threading.Lock()

    def send(self, frame: Frame) -> None:
        """Send ``frame``; a peer that has gone is noticed by the reader."""
        rest = memoryview(_HEAD.pack(frame.kind, frame.channel, len(frame.data)) + frame.data)
        with self._lock, suppress(OSError):
            while rest:
                rest = rest[os.write(self._sink, rest) :]

    def close_sink(self) -> None:
        """Send no more; the peer reads the end."""
        with self._lock:
            if self._sink >= 0:
                os.close(self._sink)
            self._sink = -1

    def receive(self) -> Frame | None:
        """Wait for the next frame; return None when the peer has gone, or sends what is no frame."""
        try:
            kind, channel, size = _HEAD.unpack(self._read(_HEAD.size))
            return Frame(kind, channel, self._read(size)) if size <= self._largest else None
        except (EOFError, OSError):
            return None

    def __iter__(self) -> Iterator[Frame]:
        return iter(self.receive, None)

    def _read(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            if not (part := os.read(self.source, size - len(data))):
                raise EOFError
            data += part
        return data
