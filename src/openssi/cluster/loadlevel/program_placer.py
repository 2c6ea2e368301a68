"""The daemon of load levelling: it answers the library's question on which node a program runs, and counts those that it has placed."""

from __future__ import annotations

import contextlib
import functools
import os
import pwd
import select
import signal
import socket
import struct
import time
from collections import Counter, deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from openssi.cluster.loadlevel import cgroups, placement, program_table, stay_tokens
from openssi.cluster.membership import load_figures, serf
from openssi.core import files
from openssi.core.errors import Error

DIRECTORY = "run/openssi-loadlevel"
_MESSAGE = struct.Struct("i12s")  # struct message of loadlevel.c: a process, and its node
_ASK_EXEC, _ASK_SPAWN = 0, -1
_CREDENTIALS = struct.Struct("3i")
_PERIOD_S = 2.0
_MOST_JOBS = 900  # each keeps a file open
_GUEST = b"guest"  # in the place of the node: a program that another node has placed here
_STATIC = b"!"  # in that place, too, before a number for the file of a static program
_MOST_STATIC = 1000


def write_default_list(root: Path) -> None:
    """Write /cluster/etc/loadlevellist with bash-ll in it, unless there is one; another node may do the same."""
    if not (root / placement.LIST).exists():
        files.write_file(root / placement.LIST, (root / placement.DEFAULT_LIST).read_text())


class Placer:
    """The programs that were started on node ``number`` and still run, and the settings and loads of now.

    ``init_node`` is the number of the node that exports the shared file systems; ``say`` gets a line for a new fault.
    """

    def __init__(self, root: Path, number: int, init_node: int, say: Callable[[str], None]) -> None:
        self.root = root
        self.number = number
        self.init_node = init_node
        self.say = say
        self.jobs: dict[int, tuple[int, int]] = {}  # node and process by pidfd
        self.poll = select.poll()
        self.settings = placement.LoadlevelSettings()
        self.loads: dict[int, load_figures.Load] = {}
        self.absent: tuple[int, ...] = ()  # nodes that come up or go down: their sshd may refuse
        self.written = -1  # when the loads were, in nanoseconds
        self.due = 0.0
        self.complaint = ""
        self.lent = 0  # tokens that have not come back
        self.static: deque[Path] = deque()  # the files of remember_static(), oldest first
        path = root / DIRECTORY / "socket"
        path.unlink(missing_ok=True)
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self.socket.bind(str(path))
        path.chmod(0o666)
        self.poll.register(self.socket, select.POLLIN)

    def refresh(self) -> None:
        """Read members and loads again, and replace the tokens."""
        self.due = time.monotonic() + _PERIOD_S
        cgroups.remove_empty_groups(self.root)
        with contextlib.suppress(Error):  # without the membership the loads alone count
            members = serf.read_members(self.root)
            self.absent = tuple(number for number, member in members.items() if member.state != serf.UP)
        self.written = -1  # they grow old
        self.read_new_loads()
        self.lent = 0  # a program may have been killed with one in its hand
        self.renew_tokens()

    def follow_settings(self) -> None:
        """Read the settings again, and write the table of programs; without a table every program runs where it is started.

        This waits for the root's server, which must delay no answer: it has a thread of its own.
        """
        try:
            self.settings = placement.read_loadlevel_settings(self.root)
            names = []
            if self.settings.levels(self.number):
                names = program_table.plan_program_table(self.root, self.settings, self.init_node)
            program_table.write_program_table(self.root / DIRECTORY, names)
            complaint = ""
        except (Error, OSError) as problem:
            program_table.write_program_table(self.root / DIRECTORY, [])
            complaint = str(problem)
        if complaint and complaint != self.complaint:
            self.say(f"error: {complaint}; until then no program is placed")
        self.complaint = complaint
        _logs_in_with.cache_clear()  # only now, when the root has just answered

    def count_jobs(self) -> Counter[int]:
        """Take the tokens back, and return the number of jobs by node."""
        users = stay_tokens.take_tokens()
        self.lent = max(0, self.lent - len(users))
        for process in filter(stay_tokens.is_job, set(users) - {process for _, process in self.jobs.values()}):
            self.watch(process, self.number)
        return Counter(node for node, _ in self.jobs.values())

    def renew_tokens(self) -> None:
        """Leave a token for each further program that would stay, but not for more than there are processors: loads change."""
        running, refuse = self.count_jobs(), self.settings.refuse + self.absent
        most = min(stay_tokens.MOST_TOKENS, self.loads[self.number].cpus) if self.number in self.loads else 1
        count = placement.count_staying(self.number, self.loads, running, refuse, most)
        self.lent += sum(stay_tokens.put_token() for _ in range(count - self.lent))

    def read_new_loads(self) -> None:
        """Read the loads if they were written since the last time."""
        try:
            written = (self.root / load_figures.FILE).stat().st_mtime_ns
        except FileNotFoundError:
            written = 0
        if written != self.written:
            self.written = written
            self.loads = load_figures.read_loads(self.root)

    def answer(self) -> None:
        """Take one message, and answer it if it is a question."""
        data, control, _, address = self.socket.recvmsg(64, socket.CMSG_SPACE(_CREDENTIALS.size))
        if len(data) != _MESSAGE.size or not control:
            return
        self.read_new_loads()
        sender, uid, group = _CREDENTIALS.unpack(control[0][2])
        process, text = _MESSAGE.unpack(data)
        if process > 0:  # a job that was started
            node = text.rstrip(b"\0")
            if node.startswith(_STATIC) and node[1:].isdigit():
                self.remember_static(int(node[1:]), uid)
                node = b"0"
            if (node == _GUEST or node.isdigit()) and _owner(process) == uid:
                self.watch(process, self.number if node == _GUEST else int(node) or self.number)
                if node == _GUEST:
                    cgroups.lower_guest(self.root, process, uid)
            self.renew_tokens()
            return
        if not address:
            return  # nobody to answer
        number, running = self.number, self.count_jobs()
        if len(self.jobs) < _MOST_JOBS and _logs_in_with(uid, group):
            number = placement.choose_node(self.number, self.loads, running, self.settings.refuse + self.absent)
        if process == _ASK_EXEC:
            self.watch(sender, number)
        try:
            self.socket.sendto(b"%d" % (0 if number == self.number else number), socket.MSG_DONTWAIT, address)
        except OSError:
            pass  # it did not wait
        if process == _ASK_EXEC:  # otherwise when the job's number has come
            self.renew_tokens()

    def remember_static(self, version: int, uid: int) -> None:
        """Spare the library its next question about a static program; only for the user ``uid``, who may have lied."""
        path = self.root / DIRECTORY / f"!{version}.{uid}"
        if path.exists():
            return
        with contextlib.suppress(OSError):  # /run is full
            if len(self.static) < _MOST_STATIC:
                path.touch()
            else:  # a user could keep each removed file open
                self.static.popleft().rename(path)
            self.static.append(path)

    def watch(self, process: int, node: int) -> None:
        """Count ``process`` as a job of ``node`` until it ends, unless there are too many."""
        descriptor = next((fd for fd, (_, other) in self.jobs.items() if other == process), None)
        if descriptor is None:
            if len(self.jobs) >= _MOST_JOBS:
                return
            try:
                descriptor = os.pidfd_open(process)
            except OSError:
                return  # it has ended
            self.poll.register(descriptor, select.POLLIN)
        self.jobs[descriptor] = (node, process)

    def forget(self, fd: int) -> None:
        """The process of ``fd`` has ended."""
        self.poll.unregister(fd)
        os.close(fd)
        del self.jobs[fd]
        self.renew_tokens()


def limit_lingering() -> None:
    """Interrupt this process four times a second: any user can send it a socket that takes hours to close (SO_LINGER), unless a signal comes."""
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.25, 0.25)


def place_programs(placer: Placer, seconds: float | None) -> None:
    """Answer questions for ``seconds``, or until stopped."""
    end = None if seconds is None else time.monotonic() + seconds
    with ThreadPoolExecutor(1) as reader:
        reading = reader.submit(placer.follow_settings)
        while end is None or time.monotonic() < end:
            if time.monotonic() >= placer.due:
                placer.refresh()
                if reading.done():
                    reading.result()  # raises what it has raised
                    reading = reader.submit(placer.follow_settings)
            for fd, _ in placer.poll.poll(max(0.0, placer.due - time.monotonic()) * 1000):
                if fd == placer.socket.fileno():
                    placer.answer()
                else:
                    placer.forget(fd)


def _owner(process: int) -> int | None:
    try:
        return Path(f"/proc/{process}").stat().st_uid
    except FileNotFoundError:
        return None


@functools.cache  # /etc/passwd is on the root
def _logs_in_with(uid: int, group: int) -> bool:
    """Return True if ``group`` is the one with which the user logs in: on another node a program would lose that of newgrp(1)."""
    try:
        return pwd.getpwuid(uid).pw_gid == group
    except KeyError:
        return False
