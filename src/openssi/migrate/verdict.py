"""Whether a job can move. CRIU's success does not mean that a move was right, so whatever is not known to be safe is a reason to stay."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from openssi.cluster.loadlevel import stay_tokens
from openssi.cluster.processes import pid_ranges
from openssi.core.errors import Error
from openssi.migrate.holdings import Holdings, Stream, examine_holdings
from openssi.migrate.processes import PINNED, Process, list_tree, parse_fields

MOST_TASKS = 1000
_NAMESPACES = ("cgroup", "ipc", "mnt", "net", "pid", "pid_for_children", "user", "uts")
_WAKE_ALARM = 1 << 35  # pam_systemd gives it to every login at a seat
# A console that logs in without PAM stays in the unit of its getty.
_OF_LOGINS = re.compile(r"/user\.slice/.*\.scope(/|$)|/openssi-guests\.service/user-|/system\.slice/[^/]*getty\.slice/")
_AMD64 = re.compile(rb"\x7fELF\x02.{13}\x3e\0", re.DOTALL)


@dataclass(frozen=True)
class Verdict:
    """A job's processes, the first one first, what they hold, and the reasons for which it cannot move."""

    tree: list[Process]
    holdings: Holdings
    reasons: list[str]

    def require_movable(self) -> None:
        """Raise an Error with the first reason, if there is any."""
        if self.reasons:
            more = f"migrate --why {self.tree[0].pid} lists all {len(self.reasons)} reasons"
            raise Error(self.reasons[0], hint=more if len(self.reasons) > 1 else "")


def is_of_login(process: Process) -> bool:
    """Return True if ``process`` belongs to a user's session, or was placed here from one."""
    return bool(_OF_LOGINS.match(process.cgroup))


def judge_job(
    pid: int, uid: int, local: Collection[str], streams: list[Stream] | None = None, *, is_copy: bool = False
) -> Verdict:
    """Return the verdict on the process ``pid`` with its descendants, which must all belong to ``uid``; OSError if it has ended.

    ``local`` are the directories that each node has for itself; ``streams`` those of a job that has a keeper.
    ``is_copy`` for one that was just restored, and has not run here.
    """
    tree: list[Process] = []
    reasons, tasks = [], 0
    for process in list_tree(pid):
        with suppress(FileNotFoundError, ProcessLookupError):
            # What is not the user's own is not looked into for him.
            if not _belongs_to(process, uid) and not (tree and _is_zombie(process)):
                reason = f"{process.label} has another user or has changed its privileges"
                return Verdict([Process(pid)], Holdings(), [reason])
            own = [f"{process.label} {reason}" for reason in _judge_process(process, tree[0] if tree else process)]
            # A child that ends while it is looked at has half of its facts; none does so while the job is frozen.
            reasons += [] if tree and process.state != "Z" and process.is_ending else own
            tasks += len(process.threads)
            tree.append(process)
    if not tree or tree[0].pid != pid:
        raise ProcessLookupError
    if tasks > MOST_TASKS:
        return Verdict(tree, Holdings(), [f"{tree[0].label} has more than {MOST_TASKS} processes and threads"])
    holdings = examine_holdings(tree, local, streams)
    whole = [*(_judge_origin(tree) if streams is None else ()), *(() if is_copy else _judge_ipc(uid))]
    return Verdict(tree, holdings, [*(f"{tree[0].label} {reason}" for reason in whole), *reasons, *holdings.reasons])


def _belongs_to(process: Process, uid: int) -> bool:
    # The files of a process that is not dumpable are root's, and so are those of one that ends.
    is_dumpable = (process.path / "status").stat().st_uid == uid or process.is_ending
    return is_dumpable and set(process.uids) == {uid}


def _is_zombie(process: Process) -> bool:
    """Return True if only its exit status is left. It may be any user's: CRIU restores each as root's."""
    return process.state == "Z" and len(process.threads) == 1


def _judge_process(process: Process, first: Process) -> Iterator[str]:
    if process.state == "Z":
        if process is first or not _is_zombie(process):
            yield "has ended, or its first thread has"
        return
    if process is first and not process.read("cmdline"):
        yield "is a thread of the kernel, or is ending"
        return
    if process.state == "T":
        yield "is stopped: continue it first"
    if process.has_variable(PINNED):
        yield "is pinned by onnode -p"
    if process.cgroup != first.cgroup:
        yield "is in another control group than its parent"
    if process.read("timers"):
        yield "has a POSIX timer"
    if (process.path / "root").readlink() != Path("/"):
        yield "runs in a chroot"
    with (process.path / "exe").open("rb") as program:
        if not _AMD64.match(program.read(20)):
            yield "is no 64-bit program"
    yield from dict.fromkeys(reason for thread in process.threads for reason in _judge_thread(process, thread))


def _judge_thread(process: Process, thread: int) -> Iterator[str]:
    """Yield the reasons of what each thread has for itself."""
    directory = f"task/{thread}"
    with suppress(FileNotFoundError, ProcessLookupError):
        status = parse_fields(process.read(f"{directory}/status"))
        if status["TracerPid"] != "0":
            yield f"is traced by process {status['TracerPid']}"
        # Landlock would be gone after a restore, and shows only by this.
        if status["NoNewPrivs"] != "0" or status["Seccomp"] != "0":
            yield "runs in a sandbox (no_new_privs, seccomp or Landlock)"
        if status["Uid"] != process.status["Uid"] or (process.uids[0] and int(status["CapPrm"], 16) & ~_WAKE_ALARM):
            yield "has capabilities"
        for name in _NAMESPACES:
            if not (process.path / directory / "ns" / name).samefile(f"/proc/self/ns/{name}"):
                yield f"has a namespace of its own ({name})"
        with suppress(OSError):  # a kernel without AppArmor
            if (profile := process.read(f"{directory}/attr/apparmor/current").strip()) != "unconfined":
                yield f"is confined by the AppArmor profile {profile}"


def _judge_origin(tree: Sequence[Process]) -> Iterator[str]:
    """Yield the reasons for which the first process cannot become a stand-in."""
    first = tree[0]
    for moved in (process for process in tree if Path("/", pid_ranges.AWAY, str(process.pid)).exists()):
        yield f"is an ancestor of {moved.label}, which has moved already"
    if not is_of_login(first):
        yield "belongs to a service, not to a login"
    if first.field("tty_nr") and first.field("session") == first.pid:
        yield "leads the session of a terminal"
    if first.field("tpgid") != first.field("pgrp") and first.field("tpgid") in {process.pid for process in tree}:
        yield "has given its terminal to a child"


def _judge_ipc(uid: int) -> Iterator[str]:
    """Yield a reason if the user has System V objects that no file of a process shows: any of his processes may use them."""
    for name, words in (("sem", "semaphores"), ("msg", "message queues")):
        head, *lines = (line.split() for line in Path(f"/proc/sysvipc/{name}").read_text().splitlines())
        rows = [dict(zip(head, map(int, line), strict=True)) for line in lines]
        if any(uid in (row["uid"], row["cuid"]) and row["key"] != stay_tokens.KEY for row in rows):
            yield f"may use the System V {words} that its user has on this node: see ipcs(1)"
