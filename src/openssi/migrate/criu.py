"""Checkpoints by CRIU: made while the job stays frozen, kept in memory, sent by ssh, and restored frozen."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error
from openssi.migrate import PROGRAMS, RUNTIME

_OPTIONS = ("--no-default-config", "--log-file", "log", "--shell-job", "--manage-cgroups=ignore")
_NO_SESSION = bytes([6 << 3, 0, 7 << 3, 0])  # sid and pgrp of tty_info_entry
_AHEAD, _LAST = "ahead", "last"  # the checkpoint of the memory while the job runs on, and that of the frozen job


@dataclass(frozen=True)
class Workplace:
    """The runtime directory of a home's or keeper's unit. What it names, clean-up undoes when the unit ends, however that happens."""

    directory: Path

    @classmethod
    def of_unit(cls) -> Workplace:
        """Return that of this process; Error unless systemd has made one."""
        if "RUNTIME_DIRECTORY" not in os.environ:
            raise Error("no RUNTIME_DIRECTORY: only systemd runs this program", hint="see migrate(1)")
        return cls(Path(os.environ["RUNTIME_DIRECTORY"]))

    def make_images(self) -> Path:
        """Return a new directory in memory for checkpoints, in the place of the last one."""
        self.remove_images()
        images = Path(tempfile.mkdtemp(prefix="openssi-migrate.", dir="/dev/shm"))
        (self.directory / "images").symlink_to(images)
        return images

    def remove_images(self) -> None:
        """Remove the checkpoints, if there are any."""
        if (link := self.directory / "images").is_symlink():
            shutil.rmtree(link.readlink(), ignore_errors=True)
            link.unlink()

    def sheltered(self, *argv: str | Path) -> list[str | Path]:
        """Return a command that is neither killed with the unit nor for memory: a process dies with a tracer that is killed."""
        return [PROGRAMS / "sheltered", self.directory / "busy", *argv]

    def ssh_command(self, address: str, argv: Sequence[str]) -> list[str]:
        """Return the command that runs ``argv`` on the node with ``address``, over a connection that belongs to this unit."""
        options = ["-F", "/usr/lib/openssi/ssh_config", "-o", f"ControlPath={self.directory}/%h"]
        return ["ssh", "-T", *options, address, shlex.join(argv)]


class Shipment:
    """A connection by which checkpoints go to the directory ``images`` of the node with ``address``; it is opened before the pause."""

    def __init__(self, workplace: Workplace, address: str, images: str) -> None:
        self._log = workplace.directory / "shipment.log"
        (source, self._sink), (greeting, output) = os.pipe(), os.pipe()
        unpack = ["sh", "-c", 'echo; exec tar --extract --touch --ignore-zeros --directory "$0"', images]
        self._ssh = run.start_program(
            workplace.ssh_command(address, unpack), stdin=source, stdout=output, log_to=self._log
        )
        os.close(source)
        os.close(output)
        with os.fdopen(greeting, "rb") as stream:
            if not stream.readline():
                self.finish()

    def send(self, directory: Path) -> None:
        """Send a checkpoint; Error if the other node does not take it."""
        argv = ["tar", "--create", "--blocking-factor=128", f"--directory={directory.parent}", directory.name]
        if run.start_program(argv, stdout=self._sink).wait():
            self.finish()
            raise Error("the checkpoint was not sent")

    def finish(self) -> None:
        """Wait until all has arrived; Error if it has not."""
        self._close_sink()
        if self._ssh.wait():
            lines = self._log.read_text(errors="replace").splitlines() or ["the connection was lost"]
            raise Error(f"the checkpoint was not sent: {lines[0]}")

    def cancel(self) -> None:
        """Close the connection, whatever has arrived."""
        self._close_sink()
        run.stop_program(self._ssh)

    def _close_sink(self) -> None:
        if self._sink >= 0:
            os.close(self._sink)
            self._sink = -1


def probe_kernel(workplace: Workplace) -> None:
    """Let CRIU examine the kernel, once for each boot: it would otherwise do so while the job is paused."""
    if not (mark := RUNTIME / "probed").exists():
        run.run_status(workplace.sheltered("criu", "check", "--no-default-config"))
        mark.touch()


def dump_ahead(workplace: Workplace, pid: int, images: Path) -> Path:
    """Write the memory of the job ``pid``, which runs on, and return its directory; dump_job() then writes only what has changed."""
    (directory := images / _AHEAD).mkdir()
    _run_criu(workplace.sheltered("criu", "pre-dump", "--tree", str(pid), "--track-mem"), directory)
    return directory


def name_console(terminal: Path) -> str:
    """Return CRIU's name for a ``terminal`` that is no pseudo-terminal: it knows no serial port, but takes one as external."""
    facts = terminal.stat()
    return f"tty[{facts.st_rdev:x}:{facts.st_dev:x}]"


def dump_job(workplace: Workplace, pid: int, images: Path, group: Path, console: str = "") -> Path:
    """Write a checkpoint of the job ``pid`` and return its directory. The job is left frozen in the control group ``group``.

    Its ``console`` must be among the ends of restore_job().
    """
    (directory := images / _LAST).mkdir()
    argv = workplace.sheltered("criu", "dump", "--tree", str(pid), "--leave-running")
    if (images / _AHEAD).exists():
        argv += ["--track-mem", "--prev-images-dir", f"../{_AHEAD}"]
    _run_criu([*argv, *(("--external", console) if console else ())], directory, hold=(pid, group))
    if console:
        _forget_session(directory / "tty-info.img")
    return directory


def _forget_session(image: Path) -> None:
    """Take session and foreground group from the terminals in ``image``: for an external one, CRIU would look for them in the job.

    After two magic numbers each entry is a length and a message of protobuf, in which the last value of a field counts.
    """
    data = image.read_bytes()
    edited, rest = data[:8], data[8:]
    while rest:
        end = 4 + int.from_bytes(rest[:4], "little")
        entry, rest = rest[4:end] + _NO_SESSION, rest[end:]
        edited += len(entry).to_bytes(4, "little") + entry
    image.write_bytes(edited)


def restore_job(pid: int, images: Path, group: Path, ends: Mapping[str, int], terminal: int | None) -> None:
    """Restore the job ``pid`` as our child, frozen in ``group``. It gets our descriptors ``ends`` for the files of those names."""
    argv: list[str | Path] = ["criu", "restore", "--restore-detached", "--restore-sibling", "--auto-dedup"]
    for name, fd in ends.items():
        argv += ["--inherit-fd", f"fd[{fd}]:{name.removeprefix('/')}"]
    _run_criu(argv, images / _LAST, hold=(pid, group), fds=list(ends.values()), stdin=terminal, timeout=run.PATIENCE_S)


def _run_criu(
    argv: Sequence[str | Path],
    directory: Path,
    *,
    hold: tuple[int, Path] | None = None,
    fds: Sequence[int] = (),
    stdin: int | None = None,
    timeout: float = float("inf"),
) -> None:
    argv = [*argv, "--images-dir", directory, *_OPTIONS, *(("--action-script", PROGRAMS / "hold") if hold else ())]
    env = {"HOLD_PID": str(hold[0]), "HOLD_GROUP": str(hold[1])} if hold else {}
    # A restored job joins the session of CRIU.
    process = run.start_program(argv, env=env, pass_fds=fds, stdin=stdin, in_our_session=True)
    if timeout < float("inf") and not run.has_ended(process, within=timeout):
        raise Error(f"CRIU has not finished after {timeout:g} s")  # it is killed with the unit
    if process.wait():
        log = (directory / "log").read_text(errors="replace") if (directory / "log").exists() else ""
        errors = re.findall(r"Error \(.*?\): (.*)", log) or [f"exit status {process.returncode}"]
        raise Error(f"CRIU fails: {errors[0]}")
