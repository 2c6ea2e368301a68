"""What runs on this node for users, and what has its home here: all that stands in the way of switching it off."""

from __future__ import annotations

import os
from contextlib import suppress

from openssi.migrate import RUNTIME
from openssi.migrate.client import Job
from openssi.migrate.placeholders import AWAY
from openssi.migrate.processes import Process, list_processes
from openssi.migrate.verdict import is_of_login

_OF_THE_LOGIN = ("sshd-session", "login", "(sd-pam)", "(stand-in)")


def list_guests(own: int, uid: int) -> list[Job]:
    """Return the jobs that have moved to this node, ``own``: those of the user ``uid``, or all for root."""
    jobs = []
    for mark in RUNTIME.glob("job-*/guest"):
        _, home, pid, _ = mark.parent.name.split("-")
        with suppress(FileNotFoundError):
            if uid in (0, int(mark.read_text())):
                jobs.append(Job(int(pid), int(home), own))
    return sorted(jobs, key=lambda job: job.pid)


def list_homed(own: int, uid: int) -> list[Job]:
    """Return the moved jobs whose home is this node, likewise."""
    jobs = []
    for link in AWAY.glob("*"):
        with suppress(OSError):
            node, home, pid = map(int, link.read_text().split())
            if home == own and link.name == str(pid) and uid in (0, Process(pid).uids[0]):
                jobs.append(Job(pid, home, node))
    return sorted(jobs, key=lambda job: job.pid)


def list_residents(uid: int) -> list[Process]:
    """Return the processes of logins that have never moved, likewise, parents first; neither the logins' shells, nor the caller."""
    spared = _list_ancestors()
    found = [process for process in list_processes() if process.pid not in spared and is_resident(process, uid)]
    return sorted(found, key=lambda process: (process.field("starttime"), process.pid))


def is_resident(process: Process, uid: int) -> bool:
    """Return True if ``process`` is one for list_residents()."""
    with suppress(OSError):
        is_shell = process.title.startswith("-") or (
            process.field("tty_nr") and process.field("session") == process.pid
        )
        is_onnode = process.title.startswith("ssh: ") and process.title.endswith("[mux]")  # its open connection
        if is_shell or is_onnode or process.name in _OF_THE_LOGIN or process.state == "Z" or process.job:
            return False
        return is_of_login(process) and uid in (0, process.uids[0]) and not (AWAY / str(process.pid)).exists()
    return False


def _list_ancestors() -> set[int]:
    numbers, pid = set(), os.getpid()
    with suppress(OSError):
        while pid:
            numbers.add(pid)
            pid = Process(pid).field("ppid")
    return numbers
