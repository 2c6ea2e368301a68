"""Process numbers of the running trial cluster, saved in lab.json for later `inv lab-*` tasks."""

from __future__ import annotations

import json
import os
import signal
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error

STATE = "lab.json"
_GRACE_S = 5


@dataclass(frozen=True)
class RunningMachine:
    """A machine that was switched on: qemu's process number and its command."""

    pid: int
    argv: list[str]


@dataclass(frozen=True)
class LabState:
    """Process numbers: those of the switch and of the repository's server by name, the machines by number."""

    helpers: Mapping[str, int] = field(default_factory=dict)
    machines: Mapping[int, RunningMachine] = field(default_factory=dict)


def write_state(directory: Path, state: LabState) -> None:
    """Save the process numbers of the cluster in ``directory``."""
    files.write_file(directory / STATE, json.dumps(asdict(state)))


def read_state(directory: Path) -> LabState:
    """Return the process numbers of the cluster in ``directory``, empty if there is none; raises Error if they are damaged."""
    path = directory / STATE
    try:
        document = json.loads(path.read_text())
        machines = {int(number): RunningMachine(**machine) for number, machine in document["machines"].items()}
        return LabState(document["helpers"], machines)
    except FileNotFoundError:
        return LabState()
    except (ValueError, KeyError, TypeError, AttributeError) as problem:
        hint = f"pkill --full {directory}/ ends the machines; then remove {directory}"
        raise Error(f"{path}: damaged: {problem}", hint=hint) from None


def is_lab_process(pid: int, directory: Path) -> bool:
    """Return True if the process has ``directory`` in its command line: the kernel uses numbers again."""
    try:
        return os.fsencode(directory) in Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return False


def list_running_machines(directory: Path) -> list[int]:
    """Return the numbers of the machines that run, sorted."""
    return sorted(n for n, machine in read_state(directory).machines.items() if is_lab_process(machine.pid, directory))


def set_share(pid: int, nice: int) -> None:
    """Set the nice value, -20 to 19, of the session of ``pid`` against all others (sched(7), autogroup); without root it stays."""
    with suppress(OSError):
        Path(f"/proc/{pid}/autogroup").write_text(f"{nice}")


def kill_processes(pids: Sequence[int], directory: Path) -> None:
    """End those of the processes that belong to the lab in ``directory``: SIGTERM, then SIGKILL after five seconds."""
    for number in (signal.SIGTERM, signal.SIGKILL):
        for pid in pids:
            if is_lab_process(pid, directory):
                with suppress(ProcessLookupError):
                    os.kill(pid, number)
        end = time.monotonic() + _GRACE_S
        while any(is_lab_process(pid, directory) for pid in pids) and time.monotonic() < end:
            time.sleep(0.05)


def end_machines(directory: Path) -> list[int]:
    """Cut the power of all machines, end the helpers, and forget them; return the numbers of the machines that ran."""
    state = read_state(directory)
    running = list_running_machines(directory)
    kill_processes([*(machine.pid for machine in state.machines.values()), *state.helpers.values()], directory)
    (directory / STATE).unlink(missing_ok=True)
    return running
