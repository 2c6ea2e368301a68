"""The running machines of a lab as files, and back: memory by qemu's migration, disks and logs as copies.

Each file is compressed by zstd, whose checksum shows damage.
"""

from __future__ import annotations

import json
import shlex
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.qemu import Machine
from openssi_build.lab.machines import HOST, Lab
from openssi_build.lab.walk import BOOT_S

_RECORD = "machines.json"
_PACK = ("zstd", "--quiet", "-1")
_UNPACK = ("zstd", "--quiet", "--decompress", "--force")
# apt names its lists by the address, too.
_NEW_PORT = (
    "sed -i -E 's,//{host}:[0-9]+ ,//{host}:{port} ,' /etc/apt/sources.list; for list in /var/lib/apt/lists/{host}:*_._*; "
    "do mv $list ${{list%:*}}:{port}_._${{list#*_._}} 2>/dev/null; done; true"
)


def save_machines(lab: Lab, directory: Path, *, set_clocks: bool = True) -> None:
    """Write the machines of ``lab`` into ``directory``; they are paused meanwhile. To ``set_clocks``, each that runs must be at its prompt."""
    commands = lab.list_running()
    machines = [lab.machines[number] for number in commands]
    for machine in machines:  # all before any is written: frames in flight are lost, and TCP repeats them
        machine.monitor("stop")
    for machine in machines:
        memory = shlex.quote(str(_memory(directory, machine.name)))
        machine.monitor("migrate-set-parameters", **{"max-bandwidth": 1 << 40})
        # qemu reports the end before zstd has written all.
        machine.monitor("migrate", uri=f"exec:{' '.join(_PACK)} -o {memory}.new && mv {memory}.new {memory}")
    for machine in machines:
        _wait_for_state(machine, "postmigrate", _memory(directory, machine.name).exists)
    names = [path.name for path in lab.list_files()]
    _run_together([*_PACK, lab.directory / name, "-o", directory / f"{name}.zst"] for name in names)
    record = {"directory": str(lab.directory), "repo": str(lab.repo), "files": names, "commands": commands}
    files.write_file(directory / _RECORD, json.dumps(record, indent=1))
    _continue(machines, set_clocks=set_clocks)


def resume_machines(lab: Lab, directory: Path, *, set_clocks: bool = True) -> None:
    """Let private copies of the machines in ``directory`` run in ``lab``, which has none; raises Error if they are damaged."""
    names, commands = _read_record(lab, directory)
    _run_together([*_UNPACK, directory / f"{name}.zst", "-o", lab.directory / name] for name in names)
    memories = {number: _memory(directory, f"node{number}") for number in commands}
    for number, argv in commands.items():
        unpack = run.format_command([*_UNPACK, "--stdout", memories[number]])
        lab.start(number, argv, once=["-S", "-incoming", f"exec:{unpack}"])
    _run_together([*_UNPACK, "--test", memory] for memory in memories.values())  # qemu stops before the checksum
    machines = [lab.machines[number] for number in commands]
    for machine in machines:
        _wait_for_state(machine, "paused")
    _continue(machines, set_clocks=set_clocks)
    for number, argv in commands.items():
        if any(word.startswith("user,") for word in argv):  # it reaches the repository
            lab.machines[number].output(_NEW_PORT.format(host=HOST, port=lab.port), BOOT_S)


def _memory(directory: Path, name: str) -> Path:
    return directory / f"{name}.memory.zst"


def _read_record(lab: Lab, directory: Path) -> tuple[list[str], dict[int, list[str]]]:
    """Return the names of the saved files, and the qemu commands by number, with the paths of ``lab``."""
    try:
        record = json.loads((directory / _RECORD).read_bytes())

        def move(word: str) -> str:
            return word.replace(record["directory"], str(lab.directory)).replace(record["repo"], str(lab.repo))

        return list(record["files"]), {int(number): [*map(move, argv)] for number, argv in record["commands"].items()}
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as problem:
        raise Error(f"{directory / _RECORD}: damaged: {problem}") from None


def _run_together(commands: Iterable[run.Argv]) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(run.run, commands))


def _wait_for_state(machine: Machine, state: str, is_done: Callable[[], bool] = lambda: True) -> None:
    """Wait until a migration has brought ``machine`` into ``state``, and ``is_done``; raises Error if it fails."""
    end = time.monotonic() + BOOT_S
    while True:
        try:
            status, migration = machine.monitor("query-status"), machine.monitor("query-migrate")
        except OSError as problem:
            raise Error(f"{machine.name}: qemu has ended: {problem}") from None
        assert isinstance(status, dict) and isinstance(migration, dict)
        if status["status"] == state and is_done():
            return
        if migration.get("status") == "failed" or time.monotonic() > end:
            reason = migration.get("error-desc", "no end")
            raise Error(f"{machine.name}: its memory was not copied: {reason}", hint="is the disk full?")
        time.sleep(0.02)


def _continue(machines: Sequence[Machine], *, set_clocks: bool) -> None:
    """Let paused machines go on together, so that none misses another, and advance their clocks by the same time."""
    for machine in machines:
        machine.monitor("cont")
    if machines and set_clocks:
        seconds = machines[0].output("echo clock=$EPOCHSECONDS", BOOT_S).partition("clock=")[2].split()[0]
        line = f"date --set '{round(time.time()) - int(seconds)} seconds' >/dev/null"
        with ThreadPoolExecutor(len(machines)) as pool:
            list(pool.map(lambda machine: machine.output(line, BOOT_S), machines))
