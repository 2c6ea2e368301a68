"""One qemu machine with its serial console: start it, wait for its output, type, end it.

Not with the library qemu.qmp: mkinitrd --verify runs this on nodes, and Debian 13 has no package of it.
"""

from __future__ import annotations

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
from typing import BinaryIO, Self

from openssi.core import run
from openssi.core.errors import Error
from openssi.core.platforms import Architecture, host_architecture

# For the kernel of every machine. It panics unless its timer ticks within 50 ms ("IO-APIC + timer doesn't work"), and
# on a busy host qemu's thread for timers waits longer. Under KVM the kernel skips that check by itself.
GUEST_ARGUMENTS = "no_timer_check"
_PROBE_S = 10.0
_PROBE_CPU_S = 2.0  # ten times what the firmware takes, on a busy machine too: it is processor time
# A boot sector that needs a real processor, since KVM's own emulator cannot load into the FPU: fninit; fld1; mov dx,0x3f8;
# mov al,'@'; out dx,al; cli; hlt
_PROBE_SECTOR = bytes.fromhex("dbe3 d9e8 baf803 b040 ee fa f4").ljust(510, b"\0") + b"\x55\xaa"
_START_S = 120.0  # for qemu to open its socket, on a loaded machine too
_LOOK_S = 0.01  # between two looks at a console's log
_SOCKET_PATH = 107  # unix(7)
_COLOUR = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")  # ECMA-48 control sequences
_KVM_FAILURE = re.compile(rb"KVM internal error|KVM: entry failed|kvm run failed")
_KERNEL = r"\[ *\d+\.\d{6}\] [^\n]*\n"  # a message of the kernel: it comes whole, but within any line of a program


@cache
def find_accelerator() -> str:
    """Return ``kvm`` if a guest runs under it, else ``tcg``.

    /dev/kvm may exist and hang, or emulate each instruction, which is enough for the firmware but for no kernel: a boot sector
    must come to its end within 10 seconds and in little processor time.
    """
    if not os.access("/dev/kvm", os.R_OK | os.W_OK):
        return "tcg"
    try:
        return "kvm" if run_probe("kvm", _PROBE_S) < _PROBE_CPU_S else "tcg"
    except Error:
        return "tcg"


def run_probe(accel: str, timeout: float) -> float:
    """Return the seconds of processor time that a boot sector takes under ``accel``; Error if it does not end in ``timeout`` seconds."""
    with tempfile.TemporaryDirectory() as directory:
        disk = Path(directory, "probe.img")
        disk.write_bytes(_PROBE_SECTOR)
        os.truncate(disk, 1 << 20)  # SeaBIOS reads no disk without a whole cylinder
        drive = f"file={str(disk).replace(',', ',,')},format=raw,if=virtio"
        argv = [*qemu_command("probe", memory_mib=64, accel=accel), "-drive", drive]
        with Machine("probe", argv, disk.parent) as machine:
            machine.wait("@", timeout)
            return machine.cpu_seconds()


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


def _is_listening(path: Path) -> bool:
    """Return True if a connection to the socket ``path`` is taken: it exists a moment before that."""
    sockets = (line.split() for line in Path("/proc/net/unix").read_text().splitlines())
    return any(words[-1] == str(path) and words[3] == "00010000" for words in sockets)


class Machine:
    """A qemu process and its serial console.

    ``argv`` is the qemu command without the console. ``directory``, which is created, gets ``<name>.log`` with the output
    of the console and ``<name>.err`` with that of qemu. A ``lasting`` machine survives this process: its console's input
    and its monitor are in ``directory``; attach() connects to them, detach() disconnects.

    qemu writes the log itself, and it is read from there. A socket holds under 300 of qemu's writes of one byte, and a kernel waits
    10 ms for its serial line: a reader that is later than that would lose letters.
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
        self._input: BinaryIO | None = None
        self._output: BinaryIO | None = None
        self._monitor: socket.socket | None = None
        self._lasting = lasting
        self._started = False
        self._heard = bytearray()
        self._seen = 0  # where the next wait() starts
        self._reading = threading.RLock()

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
        self._listen()
        return self._heard.decode("utf-8", "replace")

    def start(self, once: Sequence[str] = ()) -> None:
        """Start qemu, with the options ``once`` for this start alone; raises Error with its output if it does not start."""
        self.directory.mkdir(parents=True, exist_ok=True)
        if not self._started:
            self.log.write_bytes(b"")
        self._started = True
        self.detach()
        self._heard.clear()
        self._seen = 0
        self._follow_log()
        if self._lasting:
            self._start_lasting(once)
            return
        # A socket's path is limited to 107 bytes; descriptors are not.
        self._monitor, theirs = socket.socketpair()
        reading, writing = os.pipe()
        self._input = os.fdopen(writing, "wb", buffering=0)
        with theirs:
            self._start_qemu([*run.ENDING, *self._argv, *once], reading, f"fd={theirs.fileno()}", [theirs.fileno()])

    def _start_qemu(self, command: run.Argv, stdin: int, monitor: str, fds: Sequence[int] = ()) -> None:
        """Start ``command`` with a console and a monitor, and close ``stdin``; ``monitor`` has the options of that socket."""
        argv = [
            *command,
            "-chardev", "stdio,id=console", "-serial", "chardev:console",
            "-chardev", f"socket,id=monitor,{monitor}", "-mon", "chardev=monitor,mode=control",
        ]  # fmt: skip
        with os.fdopen(stdin, "rb"), self.log.open("ab") as log:
            self._process = run.start_program(argv, log_to=self._errors, pass_fds=fds, stdin=stdin, stdout=log.fileno())

    @property
    def console_input(self) -> Path:
        """The named pipe by which one types on a lasting machine's console."""
        return self.directory / f"{self.name}.console"

    @property
    def monitor_socket(self) -> Path:
        """The socket of a lasting machine's monitor (QMP)."""
        return self.directory / f"{self.name}.monitor"

    def _start_lasting(self, once: Sequence[str]) -> None:
        path = self.monitor_socket
        if len(os.fsencode(path)) > _SOCKET_PATH:
            raise Error(f"{path}: over {_SOCKET_PATH} bytes, too long for a socket", hint="use a shorter directory")
        path.unlink(missing_ok=True)
        self.console_input.unlink(missing_ok=True)
        os.mkfifo(self.console_input, 0o600)
        # for writing too, so that the input does not end when one who typed leaves
        self._start_qemu(
            [*self._argv, *once], os.open(self.console_input, os.O_RDWR), f"path={path},server=on,wait=off"
        )
        end = time.monotonic() + _START_S
        while not _is_listening(path):
            if not self.running or time.monotonic() > end:
                raise Error(f"{self.name}: qemu did not start{self._tail()}")
            time.sleep(0.02)
        self.attach()

    def attach(self) -> None:
        """Connect to the console and monitor of a running lasting machine; raises Error if it does not run."""
        try:
            self._input = os.fdopen(os.open(self.console_input, os.O_WRONLY | os.O_NONBLOCK), "wb", buffering=0)
            os.set_blocking(self._input.fileno(), True)
            self._monitor = socket.socket(socket.AF_UNIX)
            self._monitor.connect(str(self.monitor_socket))
            self._follow_log()
        except OSError as problem:
            self.detach()
            raise Error(f"{self.name}: no running machine ({problem.strerror})", hint="inv lab starts it") from None

    def detach(self) -> None:
        """Disconnect from the console and the monitor; a lasting machine keeps running."""
        with self._reading:
            self._listen()
            for stream in (self._input, self._output, self._monitor):
                if stream is not None:
                    stream.close()
            self._input = self._output = self._monitor = None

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

        Raises Error with the last lines of output if qemu ends, KVM fails, ``timeout`` seconds pass, or ``fail`` matches first.
        """
        expected = re.compile(pattern.encode(), re.MULTILINE)
        bad = re.compile(fail.encode(), re.MULTILINE) if fail else None
        end = time.monotonic() + timeout
        while True:
            was_running = self.running
            size = self._listen()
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
            if not was_running:
                raise Error(f"{self.name}: qemu ended while waiting for {pattern!r}{self._tail()}")
            if self._kvm_has_failed():
                raise Error(f"{self.name}: KVM has stopped the guest while waiting for {pattern!r}{self._tail()}")
            if time.monotonic() >= end:
                raise Error(f"{self.name}: {pattern!r} not seen in {timeout:g} s{self._tail()}")
            time.sleep(_LOOK_S)
            while self._listen() == size and self.running and time.monotonic() < end and not self._kvm_has_failed():
                time.sleep(_LOOK_S)

    def _kvm_has_failed(self) -> bool:
        """Return True if qemu has paused the guest for good, which it only prints: it does not end."""
        return "kvm" in self._argv and _KVM_FAILURE.search(self._errors.read_bytes()) is not None

    def send(self, text: str) -> None:
        """Type ``text`` on the console, slowly enough for a serial line without flow control."""
        if self._input is None or not self.running:
            raise Error(f"{self.name}: not running{self._tail()}")
        data = text.encode()
        for at in range(0, len(data), 64):
            self._input.write(data[at : at + 64])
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
        """True while qemu runs; for a machine that was attached to, until it is detached."""
        if self._process is None:
            return self._input is not None
        return self._process.poll() is None

    def wait_end(self, timeout: float) -> int:
        """Wait until qemu ends by itself (power off) and return its exit status; raises Error after ``timeout`` seconds."""
        if self._process is None:
            raise Error(f"{self.name}: not started")
        end = time.monotonic() + timeout
        while self.running:
            time.sleep(_LOOK_S)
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
        self.detach()

    def _follow_log(self) -> None:
        """Hear what is added to the log from now on, unless it is followed already."""
        if self._output is None:
            self._output = self.log.open("rb", buffering=0)
            self._output.seek(0, os.SEEK_END)

    def _listen(self) -> int:
        """Read what is new in the log; return the number of bytes heard so far."""
        with self._reading:
            if self._output is not None:
                self._heard += self._output.read()
            return len(self._heard)

    def _tail(self) -> str:
        self._listen()
        lines = self._heard.decode("utf-8", "replace").replace("\r", "").splitlines()[-15:]
        own = self._errors.read_text(errors="replace").strip() if self._errors.exists() else ""
        return "\n".join(["", f"--- {self.log}", *lines, *([f"--- qemu: {own}"] if own else [])])
