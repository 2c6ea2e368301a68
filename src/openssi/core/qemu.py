"""One qemu machine with its serial console: start it, wait for its output, type, end it.

Not with the library qemu.qmp: mkinitrd --verify runs this on nodes, and Debian 13 has no package of it.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import signal
import socket
import tempfile
import threading
import time
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from types import TracebackType
from typing import Self

from openssi.core import run
from openssi.core.errors import Error
from openssi.core.platforms import Architecture, host_architecture

# For the kernel of every machine. It panics unless its timer ticks within 50 ms ("IO-APIC + timer doesn't work"), and
# on a busy host qemu's thread for timers waits longer. Under KVM the kernel skips that check by itself.
GUEST_ARGUMENTS = "no_timer_check"
_PROBE_S = 10.0
_PROBE_CPU_S = 2.0  # ten times what the firmware takes, on a busy machine too: it is processor time
_START_S = 120.0  # for qemu to open its sockets, on a loaded machine too
_SOCKET_PATH = 107  # unix(7)
_COLOUR = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")  # ECMA-48 control sequences
_KERNEL = r"\[ *\d+\.\d{6}\] [^\n]*\n"  # a message of the kernel: it comes whole, but within any line of a program


@cache
def find_accelerator() -> str:
    """Return ``kvm`` if a guest runs under it, else ``tcg``.

    /dev/kvm may exist and hang, or emulate the firmware so slowly that no kernel ever starts: the firmware must come to its
    end within 10 seconds and in little processor time.
    """
    if not os.access("/dev/kvm", os.R_OK | os.W_OK):
        return "tcg"
    argv = [*qemu_command("probe", memory_mib=64, graphics=False, accel="kvm"), "-boot", "n"]
    try:
        with tempfile.TemporaryDirectory() as directory, Machine("probe", argv, Path(directory)) as machine:
            machine.wait("No bootable device", _PROBE_S)
            return "kvm" if machine.cpu_seconds() < _PROBE_CPU_S else "tcg"
    except Error:
        return "tcg"


def qemu_command(
    name: str,
    *,
    memory_mib: int = 512,
    machine: str = "",
    graphics: bool = True,
    accel: str | None = None,
    platform: Architecture | None = None,
) -> list[str]:
    """Return the start of the argv of every machine: no devices, no display, one processor."""
    platform = platform or host_architecture()
    accel = accel or find_accelerator()
    return [
        platform.qemu,
        "-name", name,
        "-accel", accel,
        "-machine", (machine or platform.qemu_machine) + ("" if graphics else ",graphics=off"),
        "-cpu", "max" if accel == "kvm" else platform.tcg_processor,
        "-smp", "1",           # under tcg a second processor costs more than it gives
        "-m", str(memory_mib),
        "-nodefaults",
        "-no-user-config",
        "-display", "none",
        "-device", "virtio-rng-pci",
    ]  # fmt: skip


def _console(console: str, monitor: str) -> list[str]:
    """Return the qemu options for a serial console and a monitor on these character devices."""
    return [
        "-chardev",
        console,
        "-serial",
        "chardev:console",
        "-chardev",
        monitor,
        "-mon",
        "chardev=monitor,mode=control",
    ]


def _connect(path: Path) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    connection.connect(str(path))
    return connection


def _is_listening(path: Path) -> bool:
    """Return True if a connection to the socket ``path`` is taken: it exists a moment before that."""
    sockets = (line.split() for line in Path("/proc/net/unix").read_text().splitlines())
    return any(words[-1] == str(path) and words[3] == "00010000" for words in sockets)


class Machine:
    """A qemu process and its serial console.

    ``argv`` is the qemu command without the console. ``directory``, which is created, gets ``<name>.log`` with the output
    of the console and ``<name>.err`` with that of qemu. A ``lasting`` machine survives this process: its console and
    monitor are sockets in ``directory``; attach() connects to them, detach() disconnects.
    """

    def __init__(
        self, name: str, argv: Sequence[str | os.PathLike[str]], directory: Path, *, lasting: bool = False
    ) -> None:
        self.name = name
        self.directory = directory
        self.log = directory / f"{name}.log"
        self._errors = directory / f"{name}.err"
        self._argv = list(argv)
        self._process: run.Process | None = None
        self._console: socket.socket | None = None
        self._monitor: socket.socket | None = None
        self._lasting = lasting
        self._started = False
        self._heard = bytearray()
        self._known = 0  # how much of it _listen() has reported
        self._seen = 0  # where the next wait() starts
        self._news = threading.Condition()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.kill()

    @property
    def pid(self) -> int:
        """The process ID of the running qemu."""
        if self._process is None:
            raise Error(f"{self.name}: not started")
        return self._process.pid

    @property
    def text(self) -> str:
        """The whole output of the console so far."""
        self._listen(0)
        return self._heard.decode("utf-8", "replace")

    def start(self) -> None:
        """Start qemu; raises Error with its output if it does not start."""
        self.directory.mkdir(parents=True, exist_ok=True)
        if not self._started:
            self.log.write_bytes(b"")
        self._started = True
        with self._news:
            self._heard.clear()
            self._known = self._seen = 0
        if self._lasting:
            self._start_lasting()
            return
        # A socket's path is limited to 107 bytes; descriptors are not.
        pairs = [socket.socketpair() for _ in range(2)]
        fds = [theirs.fileno() for _, theirs in pairs]
        words = [f"socket,id=console,fd={fds[0]}", f"socket,id=monitor,fd={fds[1]}"]
        try:
            argv = [*run.ENDING, *self._argv, *_console(*words)]
            self._process = run.start_program(argv, log_to=self._errors, pass_fds=fds)
        finally:
            for _, theirs in pairs:
                theirs.close()
        (console, _), (self._monitor, _) = pairs
        self._read_console(console)

    def _read_console(self, console: socket.socket) -> None:
        self._console = console
        threading.Thread(target=self._read, args=(console,), name=f"console of {self.name}", daemon=True).start()

    @property
    def console_socket(self) -> Path:
        """The socket of a lasting machine's console."""
        return self.directory / f"{self.name}.console"

    @property
    def monitor_socket(self) -> Path:
        """The socket of a lasting machine's monitor (QMP)."""
        return self.directory / f"{self.name}.monitor"

    def _start_lasting(self) -> None:
        for path in (self.console_socket, self.monitor_socket):
            if len(os.fsencode(path)) > _SOCKET_PATH:
                raise Error(f"{path}: over {_SOCKET_PATH} bytes, too long for a socket", hint="use a shorter directory")
            path.unlink(missing_ok=True)
        words = [
            f"socket,id=console,path={self.console_socket},server=on,wait=off,logfile={self.log},logappend=on",
            f"socket,id=monitor,path={self.monitor_socket},server=on,wait=off",
        ]
        self._process = run.start_program([*self._argv, *_console(*words)], log_to=self._errors)
        end = time.monotonic() + _START_S
        while not (_is_listening(self.console_socket) and _is_listening(self.monitor_socket)):
            if self._process.poll() is not None or time.monotonic() > end:
                raise Error(f"{self.name}: qemu did not start{self._tail()}")
            time.sleep(0.02)
        self.attach()

    def attach(self) -> None:
        """Connect to the console and monitor of a running lasting machine; raises Error if it does not run."""
        try:
            console, self._monitor = _connect(self.console_socket), _connect(self.monitor_socket)
        except OSError as problem:
            raise Error(f"{self.name}: no running machine ({problem.strerror})", hint="inv lab starts it") from None
        self._read_console(console)

    def detach(self) -> None:
        """Disconnect from the console and the monitor; a lasting machine keeps running."""
        console, monitor = self._console, self._monitor
        self._console = self._monitor = None
        if console is not None:
            with contextlib.suppress(OSError):
                console.shutdown(socket.SHUT_RDWR)  # its reader closes it
        if monitor is not None:
            monitor.close()

    def monitor(self, command: str, **arguments: object) -> object:
        """Execute a QMP ``command`` and return its result (QEMU QMP Reference Manual); raises Error if it fails."""
        if self._monitor is None:
            raise Error(f"{self.name}: not started")
        self._monitor.settimeout(30)
        stream = self._monitor.makefile("rw", encoding="utf-8")
        for request in ({"execute": "qmp_capabilities"}, {"execute": command, "arguments": arguments}):
            stream.write(json.dumps(request) + "\n")
            stream.flush()
            answer: dict[str, object] = {}
            while "return" not in answer and "error" not in answer:
                line = stream.readline()
                if not line:
                    raise Error(f"{self.name}: the monitor closed the connection{self._tail()}")
                answer = json.loads(line)  # beside answers: the greeting and events
        if "error" in answer:
            raise Error(f"{self.name}: {command}: {answer['error']}")
        return answer["return"]

    def wait(self, pattern: str, timeout: float, *, fail: str | None = None) -> re.Match[str]:
        """Wait for ``pattern`` in the console's output after the previous match, and return the match.

        Raises Error with the last lines of output if qemu ends, ``timeout`` seconds pass, or ``fail`` matches first.
        """
        expected = re.compile(pattern.encode(), re.MULTILINE)
        bad = re.compile(fail.encode(), re.MULTILINE) if fail else None
        end = time.monotonic() + timeout
        while True:
            if match := expected.search(self._heard, self._seen):
                self._seen = match.end()
                text = match[0].decode("utf-8", "replace")
                again = re.search(pattern, text, re.MULTILINE)
                return again or re.search(r"[\s\S]*", text)  # type: ignore[return-value]  # always matches
            # The rest of that line may still come.
            if bad and (hit := bad.search(self._heard, self._seen)) and hit.end() < len(self._heard):
                raise Error(
                    f"{self.name}: printed {hit[0].decode('utf-8', 'replace')!r} while waiting for {pattern!r}{self._tail()}"
                )
            seconds_left = end - time.monotonic()
            if seconds_left <= 0:
                raise Error(f"{self.name}: {pattern!r} not seen in {timeout:g} s{self._tail()}")
            if not self._listen(min(seconds_left, 0.5)) and not self.running:
                self._listen(0)
                if expected.search(self._heard, self._seen):
                    continue
                raise Error(f"{self.name}: qemu ended while waiting for {pattern!r}{self._tail()}")

    def send(self, text: str) -> None:
        """Type ``text`` on the console, slowly enough for a serial line without flow control."""
        if self._console is None:
            raise Error(f"{self.name}: not started")
        data = text.encode()
        for at in range(0, len(data), 64):
            self._console.sendall(data[at : at + 64])
            if len(data) > 64:
                time.sleep(0.05)

    def command(self, line: str, timeout: float = 600) -> tuple[int, str]:
        """Run ``line`` in the shell on the console; return its exit status and its output.

        Colours and the kernel's messages are removed from the output.
        """
        mark = f"R{time.monotonic_ns()}"
        echo = f"echo {mark[0]}''{mark[1:]}"  # the terminal's echo of it is no mark
        # The output is between two marks: a prompt may come after the line was typed, and the line's echo twice.
        self.send(f"{echo}; {line}; {echo}=$?=\n")
        start = self._seen
        match = self.wait(f"(?:{_KERNEL})?".join([*mark, "=", r"(\d+)", "="]), timeout)
        output = bytes(self._heard[start : self._seen]).decode("utf-8", "replace").replace("\r", "")
        body = re.sub(_KERNEL, "", output).split(mark)[1]
        return int(match[1]), _COLOUR.sub("", body).removeprefix("\n")

    def output(self, line: str, timeout: float = 600) -> str:
        """Return the output of ``line`` as command() does; raises Error with its end unless the exit status is 0."""
        status, output = self.command(line, timeout)
        if status != 0:
            raise Error(f"{self.name}: {line}: exit status {status}: {output.strip()[-500:]}", hint=f"see {self.log}")
        return output

    @property
    def running(self) -> bool:
        """True while qemu runs; for a machine that was attached to, while its console is connected."""
        if self._process is None:
            return self._console is not None
        return self._process.poll() is None

    def wait_end(self, timeout: float) -> int:
        """Wait until qemu ends by itself (power off) and return its exit status; raises Error after ``timeout`` seconds."""
        if self._process is None:
            raise Error(f"{self.name}: not started")
        end = time.monotonic() + timeout
        while self.running:
            self._listen(0.2)
            if time.monotonic() > end:
                raise Error(f"{self.name}: still running after {timeout:g} s{self._tail()}")
        return self._process.returncode

    def cpu_seconds(self) -> float:
        """Return the processor time (user and system) that qemu has used so far."""
        fields = Path(f"/proc/{self.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def kill(self) -> None:
        """Kill qemu, as if the power failed."""
        if self._process is not None and self._process.poll() is None:
            os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
        self._listen(0)
        self.detach()

    def _listen(self, timeout: float) -> bool:
        """Wait for more output, at most ``timeout`` seconds; return True if there was any."""
        with self._news:
            old_size = len(self._heard)
            if timeout and old_size <= self._known:
                self._news.wait_for(lambda: len(self._heard) > old_size or self._console is None, timeout)
            self._known, old_size = len(self._heard), self._known
            return self._known > old_size

    def _read(self, console: socket.socket) -> None:
        """Read the output of the console until it ends: a guest blocks when nobody reads its serial line."""
        while True:
            try:
                output = console.recv(65536)
            except OSError:
                output = b""
            # First, so that the log has what wait() has seen. That of a lasting machine is written by qemu.
            if output and not self._lasting:
                with self.log.open("ab") as stream:
                    stream.write(output)
            with self._news:
                self._heard += output
                if not output:
                    if self._console is console:
                        self._console = None
                    console.close()
                    self._news.notify_all()
                    return
                self._news.notify_all()

    def _tail(self) -> str:
        lines = self._heard.decode("utf-8", "replace").replace("\r", "").splitlines()[-15:]
        own = self._errors.read_text(errors="replace").strip() if self._errors.exists() else ""
        return "\n".join(["", f"--- {self.log}", *lines, *([f"--- qemu: {own}"] if own else [])])
