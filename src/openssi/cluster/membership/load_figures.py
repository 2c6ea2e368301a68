"""The load of every node, known on every node: each node sends one datagram every two seconds; kept in /run/ssi/loads.json.

See node_datagrams for how they are sent, and why no user can send figures in a node's name.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from openssi.cluster.processes import pid_ranges

FILE = "run/ssi/loads.json"
STARTED = "run/ssi/loads-started"  # its time is that at which this node began to listen
OUTDATED = "run/ssi/outdated"  # number of processes
PERIOD_S = 2.0
STALE_S = 8.0  # four datagrams lost
_LARGEST = 1000  # bytes of a datagram
_HIGHEST = 2**40  # of any figure


@dataclass(frozen=True)
class Load:
    """The figures of one node: memory in MiB, uptime in seconds, ``kernel`` is its release, ``tasks`` the total number of tasks.

    ``outdated`` is the number of processes that have mapped files which an upgrade has replaced (see kept_files).
    ``pressure`` is the part of the last ten seconds, 0 to 1, in which a task waited for a processor; None if the kernel has no figure.
    ``running`` is the number of other tasks that ran or waited for a processor at the moment of measuring.
    ``load`` is the load average of one minute divided by the processors; ``when`` is the time of receipt.
    ``has_pid_range`` is True if the node gives out the PIDs of its range.
    ``clock`` is the time of the node's own clock at the moment of measuring.
    ``busy`` is the part of the processors' time, 0 to 1, that was used since the load before; None if that is not known.
    A new field needs a default: nodes with an older release do not send it.
    """

    number: int
    load: float
    cpus: int
    cpus_configured: int
    memory_mib: int
    free_mib: int
    uptime_s: int
    kernel: str
    tasks: int
    when: float = 0.0
    outdated: int = 0
    pressure: float | None = None
    has_pid_range: bool = False
    running: int | None = None
    clock: float | None = None
    busy: float | None = None

    @property
    def level(self) -> int:
        """The load as OpenSSI prints it: 100 is one task per processor."""
        return round(self.load * 100)


def measure_load(root: Path, number: int) -> Load:
    """Return the present load of this node, whose number is ``number``, from /proc of the tree ``root``."""
    average, _, _, running, _ = (root / "proc/loadavg").read_text().split()
    memory = dict(line.split(":", 1) for line in (root / "proc/meminfo").read_text().splitlines() if ":" in line)
    cpus = os.cpu_count() or 1
    return Load(
        number=number,
        load=round(float(average) / cpus, 2),
        cpus=cpus,
        cpus_configured=_configured(root) or cpus,
        memory_mib=int(memory["MemTotal"].split()[0]) // 1024,
        free_mib=int(memory["MemAvailable"].split()[0]) // 1024,
        uptime_s=int(float((root / "proc/uptime").read_text().split()[0])),
        kernel=os.uname().release,
        tasks=int(running.split("/")[1]),
        outdated=_outdated(root),
        pressure=_pressure(root),
        has_pid_range=(root / pid_ranges.FILE).exists(),
        running=max(0, int(running.split("/")[0]) - 1),
        clock=round(time.time(), 3),
    )


class ProcessorMeter:
    """Measures the utilisation of the processors by /proc/stat of the tree ``root``."""

    def __init__(self, root: Path) -> None:
        self._path = root / "proc/stat"
        self._ticks: tuple[int, int] | None = None  # all, and idle ones
        self._busy: float | None = None

    def measure_busy(self) -> float | None:
        """Return the part of their time since the last call in which they were neither idle nor waiting for I/O; None at first."""
        try:
            with self._path.open() as stream:
                ticks = [int(word) for word in stream.readline().split()[1:9]]  # guests are counted in user and nice
        except OSError:
            return None
        before, self._ticks = self._ticks, (sum(ticks), sum(ticks[3:5]))
        if before and self._ticks[0] > before[0]:  # after a round that has hung, the next follows at once
            idle = (self._ticks[1] - before[1]) / (self._ticks[0] - before[0])
            self._busy = round(min(1.0, max(0.0, 1 - idle)), 3)  # iowait can run backwards (proc_stat(5))
        return self._busy


def _pressure(root: Path) -> float | None:
    """Return the part of the last ten seconds in which a task waited for a processor (PSI); None without CONFIG_PSI."""
    try:
        some = (root / "proc/pressure/cpu").read_text().split()
        return round(float(some[1].removeprefix("avg10=")) / 100, 4)
    except (OSError, ValueError, IndexError):
        return None


def _outdated(root: Path) -> int:
    """Return the number that kept_files has saved: the sandbox of the exchange does not see other processes' maps."""
    try:
        return int((root / OUTDATED).read_text())
    except (FileNotFoundError, ValueError):
        return 0


def _configured(root: Path) -> int:
    """Return the number of processors, online or not (sysfs ``present``: ranges such as 0-3,6); 0 if unknown."""
    try:
        text = (root / "sys/devices/system/cpu/present").read_text()
    except OSError:
        return 0
    bounds = [part.split("-") for part in text.strip().split(",") if part]
    return sum(int(bound[-1]) - int(bound[0]) + 1 for bound in bounds)


def _make_load(fields: Mapping[str, Any]) -> Load:
    """Return the load of ``fields``, without those of a newer release; ValueError when one is missing."""
    try:
        return Load(**{key: value for key, value in fields.items() if key in Load.__dataclass_fields__})
    except TypeError:
        raise ValueError("missing field") from None


def encode_load(load: Load) -> bytes:
    """Return ``load`` as a datagram."""
    return json.dumps({key: value for key, value in asdict(load).items() if key != "when"}).encode()


def decode_load(datagram: bytes, when: float) -> Load:
    """Return the load in ``datagram``, received at ``when``; ValueError when the datagram is malformed."""
    if len(datagram) > _LARGEST:
        raise ValueError(f"{len(datagram)} bytes: expected at most {_LARGEST}")
    try:
        fields = json.loads(datagram)
    except RecursionError:
        raise ValueError("nested too deeply") from None
    if not isinstance(fields, dict):
        raise ValueError("expected an object")
    load = _make_load({**fields, "when": when})
    fields = asdict(load)
    whole = ("number", "cpus", "cpus_configured", "memory_mib", "free_mib", "uptime_s", "tasks", "outdated")
    if not all(type(fields[key]) is int for key in whole):
        raise ValueError("ill-typed field")
    if type(fields["load"]) not in (int, float) or type(fields["kernel"]) is not str:
        raise ValueError("ill-typed load or kernel")
    for key in ("pressure", "busy"):
        if fields[key] is not None and not (type(fields[key]) in (int, float) and 0 <= fields[key] <= 1):
            raise ValueError(f"{key}: expected 0 to 1")
    if fields["running"] is not None and not (type(fields["running"]) is int and 0 <= fields["running"] <= _HIGHEST):
        raise ValueError("running: expected a number of tasks")
    if fields["clock"] is not None and not (type(fields["clock"]) in (int, float) and 0 <= fields["clock"] <= _HIGHEST):
        raise ValueError("clock: expected seconds since 1970")
    # JSON of Python has NaN and infinity, too, which no rounding survives.
    if not all(0 <= fields[key] <= _HIGHEST for key in (*whole, "load")):
        raise ValueError("a figure that no machine has")
    if not fields["kernel"].isprintable():
        raise ValueError("kernel: not printable")
    return load


def format_loads(loads: Mapping[int, Load]) -> str:
    """Return the text of /run/ssi/loads.json for ``loads``."""
    return json.dumps([asdict(loads[number]) for number in sorted(loads)]) + "\n"


def parse_loads(text: str) -> dict[int, Load]:
    """Return the loads by node number in the text of /run/ssi/loads.json, however old; ValueError when it is damaged."""
    return {load["number"]: _make_load(load) for load in json.loads(text)}


def read_loads(root: Path, now: float | None = None) -> dict[int, Load]:
    """Return the loads by node number that are at most 8 seconds old; empty when no exchange runs."""
    try:
        loads = parse_loads((root / FILE).read_text())
    except (FileNotFoundError, ValueError):
        return {}
    limit = (time.time() if now is None else now) - STALE_S
    return {number: load for number, load in loads.items() if load.when >= limit}


def read_last_loads(root: Path) -> dict[int, Load]:
    """Return the last load that each node has sent, however old it is."""
    return read_loads(root, now=0.0)


def measure_clock_offsets(loads: Mapping[int, Load], reference: int) -> dict[int, float]:
    """Return the seconds by which each node's clock is ahead of that of node ``reference``, less the delay of its datagram.

    Nodes of an older release send no time; if ``reference`` is one, this node's clock stands for it.
    """
    offsets = {number: load.clock - load.when for number, load in loads.items() if load.clock is not None}
    return {number: offset - offsets.get(reference, 0.0) for number, offset in offsets.items()}


def least_loaded_node(loads: Mapping[int, Load]) -> int | None:
    """Return the number of the node with the least load; of equals, the most free memory, then the lowest number wins."""
    if not loads:
        return None
    return min(loads.values(), key=lambda load: (load.load, -load.free_mib, load.number)).number
