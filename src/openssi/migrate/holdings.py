"""What a job has open and mapped: which of it moves along, which is relayed by the stand-in, and why the rest keeps the job here."""

from __future__ import annotations

import ctypes
import errno
import os
import re
import select
import stat
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from openssi.migrate.processes import Process, list_processes, parse_fields

INPUT, OUTPUT, TERMINAL = "input", "output", "terminal"
_EVENTS = ("anon_inode:[eventfd]", "anon_inode:[eventpoll]", "anon_inode:[timerfd]")
_MEMORY = re.compile(r"(/memfd:.*|/dev/zero) \(deleted\)", re.DOTALL)
_ANONYMOUS = re.compile(r"(\[(heap|stack|vdso|vvar|vvar_vclock|vsyscall|anon:.*)\])?")
_DELETED = re.compile(r".*( \(deleted\)|/\.nfs[0-9a-f]{24})", re.DOTALL)
_SYS_KCMP = 312


@dataclass(frozen=True)
class Stream:
    """Input or output that the stand-in has as the descriptors ``numbers``, of which it uses the first; ``name`` is as in /proc/PID/fd."""

    kind: str
    name: str
    numbers: list[int]

    @property
    def channel(self) -> int:
        """Its channel in frames."""
        return self.numbers[0]


@dataclass(frozen=True)
class Descriptor:
    """An open file; ``name`` is as in /proc/PID/fd. Once it is closed, it neither reads nor writes."""

    process: Process
    number: int
    name: str

    @property
    def path(self) -> Path:
        """Its link in /proc."""
        return self.process.path / f"fd/{self.number}"

    @property
    def _mode(self) -> int:
        with suppress(OSError):
            return self.path.lstat().st_mode
        return 0

    @property
    def reads(self) -> bool:
        """True if it is open for reading."""
        return bool(self._mode & stat.S_IRUSR)

    @property
    def writes(self) -> bool:
        """True if it is open for writing."""
        return bool(self._mode & stat.S_IWUSR)

    @property
    def details(self) -> dict[str, str]:
        """Its file in /proc/PID/fdinfo."""
        with suppress(OSError):
            return parse_fields(self.process.read(f"fdinfo/{self.number}"))
        return {}

    @property
    def flags(self) -> int:
        """Those of open(2)."""
        return int(self.details.get("flags", "0"), 8)

    def is_shared_with(self, other: Descriptor) -> bool:
        """Return True if both are one open file, with one offset (kcmp(2))."""
        words = (_SYS_KCMP, self.process.pid, other.process.pid, 0, self.number, other.number)
        return bool(ctypes.CDLL(None).syscall(*map(ctypes.c_long, words)) == 0)


@dataclass
class Holdings:
    """The findings for a job.

    ``files`` has, for each open or mapped file, its path and what identifies it on every node; ``directories`` the device number of each
    open directory; ``memory_files`` the bytes of each memfd; ``written`` the links in /proc of the files that may have unwritten pages.
    """

    streams: list[Stream] = field(default_factory=list)
    files: dict[str, list[str | int]] = field(default_factory=dict)
    directories: dict[str, int] = field(default_factory=dict)
    memory_files: dict[int, int] = field(default_factory=dict)
    written: list[Path] = field(default_factory=list)
    reasons: list[str] = field(default_factory=list)


def list_descriptors(process: Process) -> list[Descriptor]:
    """Return the open files of ``process``; none if it has ended."""
    found = []
    with suppress(OSError):
        for path in (process.path / "fd").iterdir():
            with suppress(OSError):
                found.append(Descriptor(process, int(path.name), os.readlink(path)))  # noqa: PTH115 - it is not a path
    return found


def examine_holdings(tree: Sequence[Process], local: Collection[str], streams: list[Stream] | None) -> Holdings:
    """Return what the processes of ``tree`` hold; ``local`` are the directories that each node has for itself.

    ``streams`` are those of a job that has a keeper. Without them they are looked for among the descriptors 0 to 2 of the first process.
    """
    examination = _Examination(tree, local)
    examination.found.streams = examination.find_streams() if streams is None else streams
    for process in tree:
        with suppress(
            FileNotFoundError, ProcessLookupError
        ):  # while the job runs; when it is frozen, the copy would differ
            examination.examine(process)
    return examination.found


class _Examination:
    def __init__(self, tree: Sequence[Process], local: Collection[str]) -> None:
        self.found = Holdings()
        self.first = tree[0]
        self.local = local
        self.inside = [descriptor for process in tree for descriptor in list_descriptors(process)]
        self.others = _list_others(tree)
        self.outside = [descriptor for process in self.others for descriptor in list_descriptors(process)]

    def refuse(self, process: Process, reason: str) -> None:
        if (line := f"{process.label} {reason}") not in self.found.reasons:
            self.found.reasons.append(line)

    def beside(self, descriptor: Descriptor) -> list[Descriptor]:
        """Return the descriptors of other processes for the same file."""
        return [other for other in self.outside if other.name == descriptor.name]

    def find_streams(self) -> list[Stream]:
        standard = {one.number: one for one in self.inside if one.process is self.first}
        streams: dict[str, Stream] = {}
        for descriptor in (standard[number] for number in (1, 2, 0) if number in standard):
            if kind := self.choose_relay(descriptor):
                streams.setdefault(descriptor.name, Stream(kind, descriptor.name, [])).numbers.append(descriptor.number)
                if descriptor.flags & os.O_CLOEXEC:
                    self.refuse(self.first, f"has its descriptor {descriptor.number} set to close on exec")
        return list(streams.values())

    def choose_relay(self, descriptor: Descriptor) -> str:
        """Return the kind of stream that one of the descriptors 0 to 2 is; "" if it moves along, or not at all."""
        same = [one for one in self.inside if one.name == descriptor.name]
        if descriptor.name.startswith("pipe:"):
            if descriptor.number:
                return "" if any(one.reads for one in same) else OUTPUT
            if any(one.writes for one in same):
                return ""
            reader = next((other for other in self.beside(descriptor) if other.reads), None)
            if reader and not _is_exhausted(descriptor):
                self.refuse(self.first, f"shares its input with {reader.process.label}: start it with </dev/null")
            return INPUT
        if descriptor.name.startswith(("/dev/pts/", "/dev/tty")):
            return TERMINAL if descriptor.path.stat().st_rdev == self.first.field("tty_nr") else ""
        # Two nodes that write one file overwrite each other, also with O_APPEND.
        is_log = descriptor.number and descriptor.name.startswith("/") and not _DELETED.fullmatch(descriptor.name)
        if is_log and any(other.writes for other in self.beside(descriptor)) and _is_regular(descriptor.path):
            is_one = all(descriptor.is_shared_with(one) or one.flags & os.O_APPEND or not one.writes for one in same)
            return OUTPUT if is_one and not any(one.reads for one in same) else ""
        return ""

    def examine(self, process: Process) -> None:
        if process.state == "Z":
            return
        relayed = {stream.name for stream in self.found.streams}
        for descriptor in self.inside:
            if descriptor.process is process and "lock" in descriptor.details:
                self.refuse(process, f"holds a lock on {descriptor.name}")
            elif descriptor.process is process and descriptor.name not in relayed:
                known = len(self.found.reasons)
                self.examine_descriptor(descriptor)
                if self.found.reasons[known:] and descriptor not in list_descriptors(process):
                    del self.found.reasons[known:]  # it was replaced while we looked, which a frozen job cannot do
        for link, verb in (("cwd", "works in"), ("exe", "runs")):
            self.examine_file(process, process.path / link, f"{process.pid} {link}", verb)
        self.examine_mappings(process)

    def examine_descriptor(self, descriptor: Descriptor) -> None:
        process, name = descriptor.process, descriptor.name
        sharer = next((other for other in self.beside(descriptor) if self.clashes(descriptor, other)), None)
        if name.startswith("socket:"):
            self.refuse(process, f"has a socket open (descriptor {descriptor.number})")
        elif name.startswith("anon_inode:") and name not in _EVENTS:
            self.refuse(process, f"uses {name.removeprefix('anon_inode:').strip('[]')}")
        elif sharer:
            thing = "a pipe" if name.startswith("pipe:") else name.removeprefix("anon_inode:")
            self.refuse(process, f"shares {thing} (descriptor {descriptor.number}) with {sharer.process.label}")
        elif _MEMORY.fullmatch(name):
            self.examine_sharing(process, memory := descriptor.path.stat(), "memory")
            self.found.memory_files[memory.st_ino] = memory.st_blocks * 512
        elif name.startswith("/dev/") and descriptor.path.is_char_device():
            if name != "/dev/null":
                self.refuse(process, f"has the device {name} open")
        elif not name.startswith("pipe:") and name not in _EVENTS:
            facts = self.examine_file(process, descriptor.path, f"{process.pid} fd {descriptor.number}", "has open")
            if facts and stat.S_ISDIR(facts.st_mode):
                self.found.directories[name] = facts.st_dev
            elif facts and descriptor.writes:
                self.found.written.append(descriptor.path)

    def clashes(self, own: Descriptor, other: Descriptor) -> bool:
        """Return True if ``own`` cannot be on another node than ``other``, which has the same name."""
        with suppress(OSError):
            if own.name.startswith("pipe:"):
                return True
            if own.name.startswith("/dev/"):
                return False
            if _MEMORY.fullmatch(own.name):
                return own.path.stat().st_ino == other.path.stat().st_ino
            return own.is_shared_with(other) or (own.name.startswith("/") and own.writes and other.writes)
        return False

    def examine_file(self, process: Process, link: Path, key: str, verb: str) -> os.stat_result | None:
        """Note the file at ``link`` and return its status, or refuse it. Its name comes first: a user's filesystem may never answer."""
        name = os.readlink(link)  # noqa: PTH115 - as it is
        place = next((path for path in self.local if f"{name}/".startswith(f"{path}/")), None)
        if place and not _DELETED.fullmatch(name):
            self.refuse(process, f"{verb} {name}, and each node has its own {place}")
        elif _DELETED.fullmatch(name) or not (facts := _stat_unless_deleted(link)):
            self.refuse(process, f"{verb} {name.removesuffix(' (deleted)')}, which was deleted or replaced")
        elif not name.startswith("/") or stat.S_IFMT(facts.st_mode) not in (stat.S_IFREG, stat.S_IFDIR):
            self.refuse(process, f"{verb} {name}, which is neither a regular file nor a directory")
        else:
            access = link.lstat().st_mode  # whether it is open for reading, for writing, or as a path alone
            self.found.files[key] = [name, facts.st_ino, facts.st_uid, facts.st_gid, facts.st_mode, access]
            return facts
        return None

    def examine_mappings(self, process: Process) -> None:
        seen = set()
        for addresses, rights, identity, name in _read_mappings(process):
            is_shared = rights.endswith("s")
            link = process.path / "map_files" / "-".join(f"{int(end, 16):x}" for end in addresses.split("-"))
            if _ANONYMOUS.fullmatch(name) or (identity in seen and not is_shared):
                continue
            seen.add(identity)
            if _MEMORY.fullmatch(name):
                self.examine_sharing(process, link.stat(), "memory")
            elif name.startswith("/SYSV"):
                self.refuse(process, "uses System V shared memory")
            elif not name.startswith("/"):
                self.refuse(process, f"uses {name.removeprefix('anon_inode:').strip('[]')}")
            else:
                # Private mappings may be joined or split by the restore; what a shared one writes goes to the file.
                key = f"{process.pid} map {link.name.partition('-')[0] if is_shared else name}"
                facts = self.examine_file(process, link, key, "has mapped")
                if facts and is_shared and link.lstat().st_mode & stat.S_IWUSR:
                    self.found.written.append(link)
                    self.examine_sharing(process, facts, name)

    def examine_sharing(self, process: Process, facts: os.stat_result, name: str) -> None:
        """Refuse if another process has mapped the file of ``facts``."""
        identity = f"{os.major(facts.st_dev):02x}:{os.minor(facts.st_dev):02x} {facts.st_ino}"
        for other in self.others:
            with suppress(OSError):
                if any(mapping[2] == identity for mapping in _read_mappings(other)):
                    return self.refuse(process, f"shares {name} with {other.label}")
        return None


def _list_others(tree: Sequence[Process]) -> list[Process]:
    """Return the processes outside the job, without ours and without what the job has started since ``tree`` was read."""
    family, others = {process.pid for process in tree}, []
    for process in list_processes():
        with suppress(OSError):
            if process.field("ppid") in family:
                family.add(process.pid)
            elif process.pid not in family and process.pid != os.getpid():
                others.append(process)
    return others


def _read_mappings(process: Process) -> Iterator[tuple[str, str, str, str]]:
    """Yield addresses, rights, device with inode, and name of each mapping."""
    for line in process.read("maps").split("\n")[:-1]:
        addresses, rights, _, device, inode, name = f"{line} ".split(" ", 5)
        yield addresses, rights, f"{device} {inode}", name.strip(" ")


def _stat_unless_deleted(link: Path) -> os.stat_result | None:
    """Return the status of an open file; None if another node has deleted it, which its name does not show."""
    try:
        facts = link.stat()
    except OSError as problem:
        if problem.errno != errno.ESTALE:
            raise
        return None
    return facts if facts.st_nlink else None


def _is_regular(link: Path) -> bool:
    facts = _stat_unless_deleted(link)
    return bool(facts and stat.S_ISREG(facts.st_mode))


def _is_exhausted(pipe: Descriptor) -> bool:
    """Return True if ``pipe`` is empty and has no writer."""
    fd = os.open(pipe.path, os.O_RDONLY | os.O_NONBLOCK)
    try:
        events = select.poll()
        events.register(fd, select.POLLIN)
        return [mask for _, mask in events.poll(0)] == [select.POLLHUP]
    finally:
        os.close(fd)
