"""The machines of a trial cluster: a first node on a Debian disk, empty machines on the same private switch."""

from __future__ import annotations

import contextlib
import re
import shutil
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import Self

from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.platforms import Architecture, host_architecture
from openssi.core.qemu import GUEST_ARGUMENTS, Machine, qemu_command
from openssi_build import keep
from openssi_build.lab import processes
from openssi_build.lab.processes import LabState, RunningMachine

NETWORK = "10.10.0"
CARD = "enp0s17"  # the first node's on the interconnect, by its place: see first_node_command()
FLOPPY = "netboot-*/current/images/etherboot.dsk"  # below the component's directory of the repository
_SERVER_LOG = "repository.log"
_READY_S = 120  # for a helper to be ready, on a loaded machine too
# For the kernel of an emulated machine. tcg translates a program again wherever it is loaded, and each branch that a mitigation
# hides: without both, a program starts in half the time. For clearcpuid see _node_qemu().
TCG_ARGUMENTS = f"{GUEST_ARGUMENTS} norandmaps mitigations=off clearcpuid=cx16"
HOST = "10.0.2.2"  # how a guest reaches this machine's loopback through qemu's user network


def machine_mac(number: int) -> str:
    """Return the hardware address of machine ``number`` on the interconnect."""
    return f"52:54:00:0a:0a:{number:02x}"


def guest_address(text: str) -> str:
    """Return ``text`` with its URLs on this machine's loopback as a guest reaches them."""
    return re.sub(r"(//(?:[^/\s@]*@)?)(?:localhost|127\.0\.0\.1)(?![\w.-])", rf"\g<1>{HOST}", text)


def _node_qemu(number: int, memory_mib: int, platform: Architecture | None, machine: str = "") -> list[str]:
    """Return the start of the command of a machine that people work on: programs such as Open MPI need cx16.

    Its kernel must not use that (see tcg_processor), and so needs TCG_ARGUMENTS.
    """
    platform = platform or host_architecture()
    complete = platform._replace(tcg_processor=platform.tcg_processor.replace(",-cx16", ""))
    return qemu_command(f"node{number}", memory_mib=memory_mib, machine=machine, platform=complete)


def overlay_command(base: Path, disk: Path) -> list[str | Path]:
    """Return the command that makes ``disk`` an overlay: ``base`` is never written."""
    return ["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", base.absolute(), disk]


def first_node_devices(disk: Path, disk_format: str) -> list[str]:
    """Return the qemu options for the first node's disk, and for its card to the outside."""
    return [
        "-drive", f"if=none,id=disk,format={disk_format},file={disk},cache=unsafe,discard=unmap",
        "-device", "virtio-blk-pci,drive=disk,addr=0xf,bootindex=1",
        "-netdev", "user,id=outside,ipv6=off",
        "-device", "virtio-net-pci,netdev=outside,addr=0x10,romfile=",
    ]  # fmt: skip


def first_node_command(
    disk: Path,
    switch: Path,
    *,
    memory_mib: int = 1024,
    extra: Sequence[str] = (),
    platform: Architecture | None = None,
) -> list[str]:
    """Return the qemu command of the first node: its disk, one card to the outside, one on the interconnect."""
    return [
        *_node_qemu(1, memory_mib, platform),
        "-no-reboot",
        *first_node_devices(disk, "qcow2"),
        "-netdev", f"vde,id=inside,sock={switch}",
        "-device", f"virtio-net-pci,id=card,netdev=inside,addr=0x11,mac={machine_mac(1)},romfile=",
        *extra,
    ]  # fmt: skip


def floppy_command(
    number: int, switch: Path, floppy: Path, *, card: str = "rtl8139", platform: Architecture | None = None
) -> list[str]:
    """Return the qemu command of an empty machine whose card cannot boot: it starts from a floppy (the old PC has a drive)."""
    return [
        *_node_qemu(number, 768, platform, "pc"),
        "-no-reboot",
        "-drive", f"if=floppy,format=raw,readonly=on,file={floppy}",
        "-boot", "a",
        "-netdev", f"vde,id=inside,sock={switch}",
        "-device", f"{card},id=card,netdev=inside,mac={machine_mac(number)},romfile=",
    ]  # fmt: skip


def node_command(
    number: int, switch: Path, *, memory_mib: int = 768, extra: Sequence[str] = (), platform: Architecture | None = None
) -> list[str]:
    """Return the qemu command of an empty machine that boots from the interconnect."""
    return [
        *_node_qemu(number, memory_mib, platform),
        "-no-reboot",
        "-netdev", f"vde,id=inside,sock={switch}",
        "-device", f"virtio-net-pci,id=card,netdev=inside,addr=0x11,mac={machine_mac(number)},bootindex=1",
        *extra,
    ]  # fmt: skip


def uefi_words(variables: Path, *, kind: str = "", platform: Architecture | None = None) -> list[str]:
    """Return the qemu options that give a machine UEFI firmware, with its variables in a new file; ``kind`` is .ms for Secure Boot."""
    platform = platform or host_architecture()
    code, template = (path.with_suffix(f"{kind}.fd") for path in (platform.uefi_code, platform.uefi_variables))
    if not code.exists():
        raise Error(f"{code}: not there", hint=f"apt install {platform.uefi_package}")
    shutil.copyfile(template, variables)
    return [
        "-drive", f"if=pflash,format=raw,readonly=on,file={code}",
        "-drive", f"if=pflash,format=raw,file={variables}",
    ]  # fmt: skip


@dataclass
class Lab:
    """A directory with a switch, a server of the repository and machines; all end with the ``with`` block.

    With ``lasting`` they go on when it ends well, and with inv --keep when it fails. The processes are listed in lab.json there: see processes.py.
    """

    directory: Path
    repo: Path
    lasting: bool = False
    platform: Architecture | None = None  # of the machines; by default this machine's
    nice: int = 0  # of the machines and their switch: see processes.set_share()
    machines: dict[int, Machine] = field(default_factory=dict)
    _commands: dict[int, list[str]] = field(default_factory=dict)
    _server: run.Process | None = None
    port: int = 0

    def __enter__(self) -> Self:
        self.directory.mkdir(parents=True, exist_ok=True)
        try:
            self._start_switch()
            self._serve()
            self._remember()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        keeps_machines = self.lasting and keep.keeps_failures(kind)
        if not (keeps_machines or (self.lasting and kind is None)):
            self.stop()
            return
        for machine in self.machines.values():
            machine.detach()
        if keeps_machines:
            consoles = [("enter", f"./inv lab-console {number}") for number in sorted(self.machines)]
            keep.report_kept(f"{self.directory}", [*consoles, ("remove", "./inv lab-stop")])

    def stop(self) -> None:
        """Cut the power of everything."""
        for machine in self.machines.values():
            machine.kill()
        if self._server:
            run.stop_program(self._server)
        processes.kill_processes(self._switch_pids(), self.directory)
        processes.end_machines(self.directory)

    def reset(self) -> None:
        """Cut the power of the machines, and remove their disks and logs; the switch and the server go on."""
        for machine in self.machines.values():
            machine.kill()
        self.machines.clear()
        self._commands.clear()
        self._remember()
        for path in self.list_files():
            path.unlink()

    def list_files(self) -> list[Path]:
        """Return what the machines have left in the directory, sorted: disks, consoles' logs and the like."""
        own = (processes.STATE, self._switch_pid.name, _SERVER_LOG)
        return sorted(path for path in self.directory.iterdir() if path.is_file() and path.name not in own)

    def list_running(self) -> dict[int, list[str]]:
        """Return the qemu commands of the machines that run, by number."""
        return {number: self._commands[number] for number in sorted(self.machines) if self.machines[number].running}

    def _remember(self) -> None:
        machines = {n: RunningMachine(machine.pid, self._commands[n]) for n, machine in self.machines.items()}
        helpers = {"switch": self._switch_pids()[0], "repository": self._server.pid if self._server else 0}
        processes.write_state(self.directory, LabState(helpers, machines))

    @property
    def switch(self) -> Path:
        """The switch's directory of sockets."""
        return self.directory / "switch"

    @property
    def url(self) -> str:
        """The repository as the first node reaches it."""
        return f"http://{HOST}:{self.port}"

    def _start_switch(self) -> None:
        shutil.rmtree(self.switch, ignore_errors=True)
        # In the foreground it would end with its standard input.
        run.run(["vde_switch", "-sock", self.switch, "-daemon", "-pidfile", self._switch_pid])
        _until((self.switch / "ctl").exists, "vde_switch", self.directory)

    @property
    def _switch_pid(self) -> Path:
        return self.directory / "switch.pid"

    def _switch_pids(self) -> list[int]:
        with contextlib.suppress(OSError, ValueError):
            return [int(self._switch_pid.read_text())]
        return []

    def _serve(self) -> None:
        # By a link here, so that the command line has the lab's directory: see is_lab_process().
        files.replace_symlink(self.repo.absolute(), self.directory / "repository")
        argv: list[str | Path] = [sys.executable, "-u", "-m", "http.server", "--bind", "127.0.0.1"]
        argv += ["--directory", self.directory / "repository", "0"]  # any free port; it prints which
        log = self.directory / _SERVER_LOG
        self._server = run.start_program([*self._ending, *argv], log_to=log)
        _until(lambda: _served_port(log) > 0, "http.server", log)
        self.port = _served_port(log)

    @property
    def _ending(self) -> Sequence[str]:
        return () if self.lasting else run.ENDING

    def first(self, base: Path, *, extra: Sequence[str] = ()) -> Machine:
        """Start the first node on a copy of the disk ``base``, with ``extra`` options for qemu."""
        disk = self.directory / "node1.qcow2"
        run.run(overlay_command(base, disk))
        return self.start(1, first_node_command(disk, self.switch, extra=extra, platform=self.platform))

    def command(self, number: int, way: str) -> list[str]:
        """Return the qemu command of an empty machine that boots by pxe, uefi, or etherboot (the repository's floppy)."""
        if way == "etherboot":
            floppy = next(self.repo.glob(f"dists/*/*/{FLOPPY}"), None)
            if floppy is None:
                raise Error(f"{self.repo}: no {FLOPPY}", hint="inv build-repo")
            return floppy_command(number, self.switch, floppy, card="virtio-net-pci", platform=self.platform)
        variables = self.directory / f"node{number}.vars"
        extra = uefi_words(variables, platform=self.platform) if way == "uefi" else ()
        return node_command(number, self.switch, extra=extra, platform=self.platform)

    def _switch_on(self, machine: Machine, once: Sequence[str] = ()) -> Machine:
        machine.start(once)
        # Each call of NFS waits for the switch twice.
        for pid in (machine.pid, *self._switch_pids()):
            processes.set_share(pid, self.nice)
        self._remember()
        return machine

    def rebooted(self, number: int, *, timeout: float = 1800) -> Machine:
        """Wait until machine ``number`` ends by its reboot, and start it again.

        qemu's tcg sometimes hangs when a guest resets the machine; with -no-reboot a reboot ends qemu instead.
        """
        machine = self.machines[number]
        machine.wait_end(timeout)
        machine.detach()
        return self._switch_on(machine)

    def start(self, number: int, argv: Sequence[str], once: Sequence[str] = ()) -> Machine:
        """Start machine ``number`` with the qemu command ``argv``, this time with the options ``once``.

        The log of an earlier one with that number is kept.
        """
        log = self.directory / f"node{number}.log"
        if log.exists():
            log.rename(log.with_suffix(f".{len(list(self.directory.glob(f'node{number}.*.log')))}.log"))
        machine = Machine(f"node{number}", [*self._ending, *argv], self.directory, lasting=True)
        self.machines[number], self._commands[number] = machine, list(argv)
        return self._switch_on(machine, once)


def _served_port(log: Path) -> int:
    """Return the port that http.server has printed, or 0."""
    match = re.search(r"^Serving HTTP on \S+ port (\d+) ", log.read_text(errors="replace"), re.MULTILINE)
    return int(match[1]) if match else 0


def _until(ready: Callable[[], bool], program: str, log: Path) -> None:
    end = time.monotonic() + _READY_S
    while not ready():
        if time.monotonic() > end:
            raise Error(f"{program}: not ready after {_READY_S} s: see {log}")
        time.sleep(0.05)
