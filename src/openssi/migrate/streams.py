"""The job's input and output where it runs: pipes and a pseudo-terminal that its keeper connects with the stand-in."""

from __future__ import annotations

import fcntl
import os
import select
import signal
import termios
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from openssi.migrate import frames, holdings
from openssi.migrate.frames import COUNT, Frame
from openssi.migrate.holdings import Stream

_EXTPROC = 0o200000  # the terminal at home edits, echoes and sends signals; this one does not
_TIOCPKT_IOCTL = 64
_TIOCSIG = 0x40045436
_MODES_BYTES = 36  # the kernel's struct termios: four words of flags, the line discipline, the control characters
_OFLAG, _LFLAG, _EOF_KEY = slice(4, 8), slice(12, 16), slice(17 + termios.VEOF, 18 + termios.VEOF)
_CHUNK = 65536
_KEY_SIGNALS = (signal.SIGINT, signal.SIGQUIT, signal.SIGTSTP)

Send = Callable[[Frame], None]


class Terminal:
    """A pseudo-terminal of the user ``uid`` that becomes the controlling terminal of our session."""

    def __init__(self, uid: int, *, is_standard_input: bool) -> None:
        self.is_standard_input = is_standard_input
        self.master, self.slave = os.openpty()
        os.fchown(self.slave, uid, -1)
        fcntl.ioctl(self.slave, termios.TIOCSCTTY, 0)
        fcntl.ioctl(self.master, termios.TIOCPKT, COUNT.pack(1))  # reports each change of the modes
        os.set_blocking(self.master, False)
        self.name = os.ttyname(self.slave)
        self.modes = b""  # as the terminal at home has them

    @property
    def edits_lines(self) -> bool:
        """True in canonical mode."""
        return bool(_flags(self.modes, _LFLAG) & termios.ICANON)

    def set_modes(self, modes: bytes) -> None:
        """Take over the modes of the terminal at home."""
        own = bytearray(modes.ljust(_MODES_BYTES, b"\0")[:_MODES_BYTES])
        own[_LFLAG] = (_flags(own, _LFLAG) & ~_EXTPROC).to_bytes(4, "little")
        self.modes = bytes(own)
        own[_LFLAG] = (_flags(own, _LFLAG) | _EXTPROC).to_bytes(4, "little")
        if own != self._read_modes():
            fcntl.ioctl(self.master, termios.TCSETS, bytes(own))

    def follow_modes(self) -> bool:
        """Note the modes that the job has set; return True if they are new."""
        before = self.modes
        self.set_modes(self._read_modes())
        return self.modes != before

    def press(self, number: int) -> bool:
        """Send the signal ``number`` to the foreground as its key would; return False if it has no key."""
        if number in _KEY_SIGNALS:
            fcntl.ioctl(self.master, _TIOCSIG, number)
        return number in _KEY_SIGNALS

    def undo_processing(self, output: bytes) -> bytes:
        """Return ``output`` without the carriage returns that the terminal at home adds again."""
        both = termios.OPOST | termios.ONLCR
        return output.replace(b"\r\n", b"\n") if _flags(self.modes, _OFLAG) & both == both else output

    def _read_modes(self) -> bytes:
        return fcntl.ioctl(self.master, termios.TCGETS, bytes(_MODES_BYTES))


class Input:
    """What the job has yet to read. It is written to ``sink``, a pipe or the master of ``terminal``; an empty piece is an end of file."""

    def __init__(self, sink: int, terminal: Terminal | None, send: Send, state: Mapping[str, Any]) -> None:
        self.sink: int | None = sink
        self.terminal, self._send = terminal, send
        self._pieces = deque(bytes.fromhex(piece) for piece in state.get("pieces", ()))
        self._owed: int = state.get("owed", 0)  # bytes that were not acknowledged
        self._written = b""  # of which the job may not have read the end
        self.is_wanted: bool = state.get("is_wanted", False)
        if state.get("has_ended"):
            self._pieces.append(b"")
        os.set_blocking(sink, False)

    @property
    def is_waiting(self) -> bool:
        """True if the next piece cannot be written before the job has read the last, which no event reports."""
        if not self._pieces or self.sink is None:
            return False
        if self.terminal:  # a read returns one line, and an end of file only if that is all there is
            return self.terminal.edits_lines and self._count_unread() > 0
        return not self._pieces[0] and self._count_unread() > 0  # without the pipe we could not tell what is left

    @property
    def can_write(self) -> bool:
        """True if there is something to write as soon as there is room."""
        return bool(self._pieces) and self.sink is not None and not self.is_waiting

    def want(self) -> None:
        """Let the stand-in read."""
        if not self.is_wanted:
            self.is_wanted = True
            self._send(Frame(frames.READ))

    def add(self, piece: bytes) -> None:
        """Queue what the stand-in has read."""
        self._pieces.append(piece)
        self._owed += len(piece)

    def write(self) -> None:
        """Write the next piece, as far as there is room."""
        assert self.sink is not None
        piece = self._pieces.popleft()
        if not piece and not self.terminal:
            return self._close()
        data = piece or (self.terminal.modes[_EOF_KEY] if self.terminal else b"")
        try:
            size = os.write(self.sink, data)
        except BlockingIOError:
            size = 0
        except BrokenPipeError:
            self._send(Frame(frames.CLOSED))
            return self._close()
        if size < len(data):
            self._pieces.appendleft(piece[size:])
        self._written += data[:size]
        self._written = self._written[max(0, len(self._written) - self._count_unread() - _CHUNK) :]
        if paid := min(size, self._owed):
            self._owed -= paid
            self._send(Frame(frames.ACKNOWLEDGED, 0, COUNT.pack(paid)))
        return None

    def export(self) -> dict[str, Any]:
        """Return the state for the next keeper, with what the frozen job has not read."""
        unread = self._written[max(0, len(self._written) - self._count_unread()) :]
        pieces = [piece.hex() for piece in ([unread] if unread else []) + list(self._pieces)]
        return {"pieces": pieces, "owed": self._owed, "is_wanted": self.is_wanted, "has_ended": self.sink is None}

    def _close(self) -> None:
        assert self.sink is not None
        os.close(self.sink)
        self.sink = None
        self._pieces.clear()

    def _count_unread(self) -> int:
        if self.sink is None:
            return 0
        fd = self.terminal.slave if self.terminal else self.sink
        select.select([fd], [], [], 0)  # a terminal counts only what it has taken in
        return int(COUNT.unpack(fcntl.ioctl(fd, termios.FIONREAD, bytes(COUNT.size)))[0])


class Streams:
    """This node's ends of the ``streams`` of a job of the user ``uid``; ``state`` is what export() returned on the last node."""

    def __init__(self, streams: Sequence[Stream], uid: int, send: Send, state: Mapping[str, Any]) -> None:
        self._send = send
        self.terminal: Terminal | None = None
        self.input: Input | None = None
        self.ends: dict[str, int] = {}  # for the job, by the names that its checkpoint has
        self.outputs: dict[int, int] = {}  # ours, by channel
        self._unanswered = {int(channel): size for channel, size in state.get("unanswered", {}).items()}
        self._screen = frames.NO_CHANNEL  # the channel of the terminal
        self._has_piped_input = any(stream.kind == holdings.INPUT for stream in streams)
        self.streams = [self._open(stream, uid, state) for stream in streams]
        self._state = state

    def _open(self, stream: Stream, uid: int, state: Mapping[str, Any]) -> Stream:
        if stream.kind == holdings.TERMINAL:
            self.terminal, self._screen = Terminal(uid, is_standard_input=0 in stream.numbers), stream.channel
            self.outputs[stream.channel] = self.terminal.master
            if not self._has_piped_input:  # a script may have put it aside for a while
                self.input = Input(self.terminal.master, self.terminal, self._send, state.get("input", {}))
            return replace(stream, name=self.terminal.name)
        source, sink = os.pipe()
        os.fchown(source, uid, -1)  # for /dev/stdout
        self.ends[stream.name] = source if stream.kind == holdings.INPUT else sink
        named = replace(stream, name=f"pipe:[{os.fstat(source).st_ino}]")
        if stream.kind == holdings.INPUT:
            self.input = Input(sink, None, self._send, state.get("input", {}))
        elif stream.channel in state.get("closed", ()):
            os.close(source)
        else:
            os.set_blocking(source, False)
            self.outputs[stream.channel] = source
        return named

    def hand_over(self, foreground: int) -> None:
        """Let go of the ends that the restored job has now, and give the terminal to its process group ``foreground``."""
        for fd in self.ends.values():
            os.close(fd)
        if self.terminal:
            self.terminal.follow_modes()
            if "modes" in self._state:
                self.terminal.set_modes(bytes.fromhex(self._state["modes"]))
                fcntl.ioctl(self.terminal.master, termios.TIOCSWINSZ, bytes.fromhex(self._state["size"]))
            os.tcsetpgrp(self.terminal.slave, foreground)

    def list_readable(self) -> list[int]:
        """Return the channels of output for which the stand-in has room."""
        return [channel for channel in self.outputs if self._unanswered.get(channel, 0) < frames.WINDOW]

    def pass_output(self, channel: int) -> bool:
        """Send what can be read at once of ``channel``; return False if there was nothing."""
        try:
            data = os.read(self.outputs[channel], _CHUNK)
        except BlockingIOError:
            return False
        if self.terminal and channel == self._screen:
            if data[0] & _TIOCPKT_IOCTL and self.terminal.follow_modes():
                self._send(Frame(frames.MODES, 0, self.terminal.modes))
                self._want_keys()
            if not (data := self.terminal.undo_processing(data[1:])):
                return True
        self._unanswered[channel] = self._unanswered.get(channel, 0) + len(data)
        self._send(Frame(frames.OUTPUT, channel, data))
        if not data:
            os.close(self.outputs.pop(channel))
        return bool(data)

    def drain(self) -> None:
        """Send all that a job has written which has stopped; other processes may write on, so no more than pipes can hold."""
        for channel in list(self.outputs):
            for _ in range(256):
                if not self.pass_output(channel):
                    break

    def obey(self, frame: Frame) -> None:
        """Act on a frame of the stand-in, which its user can forge."""
        if frame.kind == frames.INPUT and self.input:
            self.input.add(frame.data)
        elif frame.kind == frames.ACKNOWLEDGED and len(frame.data) == COUNT.size:
            self._unanswered[frame.channel] = self._unanswered.get(frame.channel, 0) - COUNT.unpack(frame.data)[0]
        elif frame.kind == frames.CLOSED and frame.channel in self.outputs:
            os.close(self.outputs.pop(frame.channel))
            if frame.channel == self._screen:
                self._hang_up()
        elif frame.kind == frames.MODES and self.terminal:
            with suppress(OSError):
                self.terminal.set_modes(frame.data)
            if not self.terminal.edits_lines and self._screen == 1:  # in a pipeline they may be a pager's
                self._want_keys()
        elif frame.kind == frames.SIZE and self.terminal and len(frame.data) == 8:
            fcntl.ioctl(self.terminal.master, termios.TIOCSWINSZ, frame.data)

    def export(self) -> dict[str, Any]:
        """Send the frozen job's last output, and return the state for the next keeper."""
        self.drain()
        closed = [
            one.channel for one in self.streams if one.kind == holdings.OUTPUT and one.channel not in self.outputs
        ]
        state = {"unanswered": self._unanswered, "closed": closed, "input": self.input.export() if self.input else {}}
        if self.terminal:
            size = fcntl.ioctl(self.terminal.master, termios.TIOCGWINSZ, bytes(8))
            return {**state, "modes": self.terminal.modes.hex(), "size": size.hex()}
        return state

    def _hang_up(self) -> None:
        """Forget the terminal, whose master is closed: the job reads the end and writes in vain, as it would at home."""
        assert self.terminal
        os.close(self.terminal.slave)
        self.input = self.input if self._has_piped_input else None
        self.terminal, self.streams = None, [stream for stream in self.streams if stream.kind != holdings.TERMINAL]

    def _want_keys(self) -> None:
        if self.input and self.input.terminal:
            self.input.want()


def _flags(modes: bytes | bytearray, place: slice) -> int:
    return int.from_bytes(modes[place], "little")
