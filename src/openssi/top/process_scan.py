"""The busiest processes of this node, from /proc (proc(5)), with no more rights than any user has."""

from __future__ import annotations

import heapq
import os
import pwd
import re
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from openssi.cluster.processes import pid_ranges

BY_CPU, BY_MEMORY = 9, 3  # so many fit into one Ethernet frame
_LONGEST = 200  # bytes of a command line
_TICKS, _PAGE_KIB = os.sysconf("SC_CLK_TCK"), os.sysconf("SC_PAGE_SIZE") // 1024
_JOB = re.compile(rb"(?m)/openssi-job-(\d+)-(\d+)-\w+\.service/job$")  # see keeper_command()
_HIDING = re.compile(rb"(?m)^\S+ /proc proc \S*\bhidepid=(?!0|off)")


class BusyProcess(NamedTuple):
    """A process on ``node``, which the node ``home`` knows as ``pid``; they differ for a moved job. ``cpu`` is 1 for one processor."""

    pid: int
    node: int
    home: int
    user: str
    state: str
    cpu: float
    memory_kib: int
    command: str


class _Sample(NamedTuple):
    cpu: float  # since the scan before
    has_terminal: bool  # of idle processes, those of people come first
    pages: int
    pid: int
    state: bytes
    name: bytes


class ProcessScanner:
    """Measures the processes of node ``number`` in the tree ``root``, each time since the last; making it is the first time."""

    def __init__(self, root: Path, number: int) -> None:
        self._root, self._number = root, number
        self._ticks: dict[tuple[int, bytes], tuple[int, float]] = {}  # and when, by PID and time of start
        self._users: dict[int, str] = {}
        self._when = time.monotonic()
        self._sample_all()

    def list_busiest(self) -> list[BusyProcess]:
        """Return those that have used the most processor time, then those with the most memory; no stand-in of a moved job."""
        samples = self._sample_all()
        chosen = heapq.nlargest(BY_CPU, samples)
        chosen += heapq.nlargest(BY_MEMORY, set(samples) - set(chosen), key=lambda sample: sample.pages)
        processes = []
        for sample in chosen:
            with suppress(OSError):  # it has ended
                processes.append(self._describe(sample))
        return processes

    def _sample_all(self) -> list[_Sample]:
        """Each process has its own time of measuring: while the root is away, a scan hangs at any place."""
        last_scan, self._when = self._when, time.monotonic()
        proc, away = str(self._root / "proc"), set(_list_names(self._root / pid_ranges.AWAY))
        samples, ticks = [], {}
        for entry in _list_names(proc):
            if not entry.isdecimal() or entry in away:
                continue
            try:
                head, _, rest = _read(f"{proc}/{entry}/stat").rpartition(b")")
            except OSError:
                continue
            if len(fields := rest.split()) < 22:
                continue
            key = (int(entry), fields[19])
            total, now = ticks[key] = int(fields[11]) + int(fields[12]), time.monotonic()
            before, then = self._ticks.get(key, (0, last_scan))
            cpu, pages = max(0, total - before) / max(1, (now - then) * _TICKS), int(fields[21])
            if cpu or pages:
                samples.append(_Sample(cpu, fields[4] != b"0", pages, key[0], fields[0], head.partition(b"(")[2]))
        self._ticks = ticks
        return samples

    def _describe(self, sample: _Sample) -> BusyProcess:
        directory = f"{self._root}/proc/{sample.pid}"
        status = dict(line.partition(b":")[::2] for line in _read(f"{directory}/status", 2**20).split(b"\n"))
        pid, home = sample.pid, self._number
        job = _JOB.search(_read(f"{directory}/cgroup"))
        # In a PID namespace the job has a second number here.
        if job and status.get(b"NSpid", b"").split()[-1:] == [job[2]]:
            home, pid = int(job[1]), int(job[2])
        command = _read(f"{directory}/cmdline", _LONGEST).replace(b"\0", b" ").strip() or b"[%s]" % sample.name
        return BusyProcess(
            pid=pid,
            node=self._number,
            home=home,
            user=self._name_user(int(status[b"Uid"].split()[1])),
            state=sample.state.decode(),
            cpu=round(sample.cpu, 3),
            memory_kib=sample.pages * _PAGE_KIB,
            command=command.decode(errors="replace"),
        )

    def _name_user(self, uid: int) -> str:
        if uid not in self._users:
            try:
                self._users[uid] = os.fsencode(pwd.getpwuid(uid).pw_name)[:32].decode(errors="replace")
            except KeyError:
                self._users[uid] = str(uid)
        return self._users[uid]


def hides_processes(root: Path) -> bool:
    """Return True if users of this node see only their own processes (hidepid); a unit's sandbox has a /proc of its own."""
    try:
        return bool(_HIDING.search((root / "proc/1/mounts").read_bytes()))
    except OSError:
        return True


def _list_names(directory: Path | str) -> list[str]:
    try:
        return os.listdir(directory)  # noqa: PTH208 - a Path for each process would cost more than reading it
    except FileNotFoundError:
        return []


def _read(path: str, size: int = 4096) -> bytes:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return os.read(descriptor, size)
    finally:
        os.close(descriptor)
