"""The verdict on real processes: what CRIU would move with harm, or not at all, is refused before it is touched."""

from __future__ import annotations

import os
import signal
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from support.tools import ROOT
from support.waiting import eventually

from openssi.core.errors import Error
from openssi.migrate import admission, holdings
from openssi.migrate.processes import Process
from openssi.migrate.verdict import judge_job

pytestmark = [pytest.mark.integration, pytest.mark.skipif(os.geteuid() != 0, reason="the verdict is root's")]

USER = 54321  # has no other process, and no semaphore
HOLDER = (ROOT / "tests/support/programs/holder.py").read_text()


@pytest.fixture
def start(tmp_path):
    """Start a shell line as USER in ``tmp_path``, with HOLDER for holder.py; return the PID that it prints."""
    started = []
    tmp_path.chmod(0o777)
    for name in ("file", "own/file"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(bytes(4096))
        (tmp_path / name).chmod(0o666)

    def call(line, user=USER):
        command = ["sh", "-c", line.replace("HOLDER", '/usr/bin/python3 -IS -c "$CODE"')]
        options = {"user": user, "group": user, "cwd": tmp_path, "start_new_session": True, "env": {"CODE": HOLDER}}
        started.append(
            subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, **options
            )
        )
        return int(started[-1].stdout.readline())

    yield call
    for process in started:
        os.killpg(process.pid, signal.SIGTERM)
        os.killpg(process.pid, signal.SIGCONT)
        process.communicate()


def judge(pid, local=(), user=USER):
    """Return the verdict, without the reason that depends on how the tests were started."""
    verdict = judge_job(pid, user, [str(path) for path in local])
    return replace(verdict, reasons=[reason for reason in verdict.reasons if "belongs to a service" not in reason])


@pytest.mark.parametrize(
    "thing", ["nothing", "events", "pipe", "read file", "append file", "map file", "read /dev/null"]
)
def test_what_is_known_to_be_safe_may_move(start, thing):
    assert judge(start(f"exec HOLDER {thing}")).reasons == []


@pytest.mark.parametrize(
    ("thing", "reason"),
    [
        ("shared-read file", "/file (descriptor 3) with python"),
        ("shared-append file", "/file (descriptor 3) with python"),
        ("shared-map file", "/file with python"),
        ("shared-pipe", "shares a pipe (descriptor 3) with python"),
        ("shared-memory", "shares memory with python"),
        ("shared-eventfd", "shares [eventfd] (descriptor 3) with python"),
        ("listen", "has a socket open (descriptor 3)"),
        ("tcp", "has a socket open"),
        ("udp", "has a socket open"),
        ("shared-unix", "has a socket open"),
        ("semaphore", "System V semaphores"),
        ("sysv-memory", "uses System V shared memory"),
        ("inotify", "uses inotify"),
        ("io_uring", "uses io_uring"),
        ("timer", "has a POSIX timer"),
        ("landlock", "runs in a sandbox"),
        ("flock file", "holds a lock on"),
        ("lockf file", "holds a lock on"),
        ("deleted gone", "/gone, which was deleted or replaced"),
        ("read own/file", "/own/file, and each node has its own"),
        ("map own/file", "has mapped"),
        ("chdir own", "works in"),
        ("read /dev/zero", "has the device /dev/zero open"),
        ("undumpable", "has changed its privileges"),
    ],
)
def test_what_is_not_is_refused_in_one_line(start, tmp_path, thing, reason):
    pid = start(f"exec HOLDER {thing}")
    verdict = judge(pid, [tmp_path / "own"])
    with pytest.raises(Error, match=rf"^python\S* \({pid}\) ") as refusal:
        verdict.require_movable()
    assert reason in str(refusal.value)


@pytest.mark.parametrize(
    ("line", "user", "reason"),
    [
        ("export OPENSSI_PINNED=1; exec HOLDER nothing", USER, "is pinned by onnode -p"),
        ("exec HOLDER namespace", 0, "has a namespace of its own (uts)"),
        (
            f"exec setpriv --reuid {USER} --inh-caps +net_raw --ambient-caps +net_raw HOLDER nothing",
            0,
            "has capabilities",
        ),
        ("mkfifo fifo; exec HOLDER nothing 5<>fifo", USER, "neither a regular file nor a directory"),
        ("sleep 999 | sh -c 'exec 3<&0; sleep 999 <&3 3<&- & exec 3<&-; echo $!; wait'", USER, "shares its input with"),
    ],
)
def test_how_it_was_started_counts_too(start, line, user, reason):
    pid = start(line, user)
    eventually(lambda: reason in " ".join(judge(pid, user=Process(pid).uids[0]).reasons), reason)


def test_a_stopped_child_keeps_its_whole_tree_here(start):
    child = start("HOLDER nothing; :")
    parent = Process(child).field("ppid")
    assert judge(parent).reasons == []
    os.kill(child, signal.SIGSTOP)
    eventually(lambda: Process(child).state == "T", "it stops")
    assert judge(parent).reasons == [f"{Process(child).label} is stopped: continue it first"]


def test_a_file_that_is_open_for_writing_is_not_the_same_as_one_that_is_open_for_reading(start):
    pids = [start(f"exec HOLDER {thing} file") for thing in ("read", "append")]
    reading, writing = (judge(pid).holdings.files[f"{pid} fd 3"] for pid in pids)
    assert reading[:2] == writing[:2] and reading != writing


def test_a_memfd_counts_as_memory_though_it_is_not_mapped(start):
    assert admission.measure_needs(judge(start("exec HOLDER memfd"))).memory > 40 * 2**20


def test_children_that_come_and_go_are_no_reason(start):
    pid = start("exec 2>log; sh -c 'echo $$; while :; do /bin/true | /bin/true; done'; :")
    assert {reason for _ in range(100) for reason in judge(pid).reasons} == set()


def test_nothing_is_told_of_a_child_that_belongs_to_another_user(start):
    child = start(f"setpriv --reuid {USER} HOLDER listen; :", 0)
    (reason,) = judge(Process(child).field("ppid"), user=0).reasons
    assert reason.endswith(f"({child}) has another user or has changed its privileges")


def test_a_zombie_may_be_another_user_s_as_it_is_after_a_restore(start):
    ask = f"until grep -qx sleep /proc/$$/comm; do sleep .1; done; exec setpriv --reuid {USER} true"
    child = start(f"({ask}) & echo $!; exec sleep 999", 0)
    eventually(lambda: Process(child).state == "Z", "it ends")
    parent = Process(child).field("ppid")
    verdict = judge(parent, user=0)
    assert verdict.reasons == []
    assert [process.pid for process in verdict.tree] == [parent, child]


def test_a_log_that_the_parent_writes_too_is_relayed_and_one_of_its_own_moves_along(start, tmp_path):
    shared = start("exec 2>shared; HOLDER nothing; :")
    own = start("exec HOLDER nothing 2>mine")
    assert holdings.Stream(holdings.OUTPUT, f"{tmp_path}/shared", [2]) in judge(shared).holdings.streams
    verdict = judge(own)
    assert [stream.numbers for stream in verdict.holdings.streams] == [[1]]
    assert verdict.holdings.files[f"{own} fd 2"][:2] == [f"{tmp_path}/mine", (tmp_path / "mine").stat().st_ino]
    assert verdict.holdings.written == [Path(f"/proc/{own}/fd/2")]


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda needs: {"flags": [*needs.flags, "avx1024"]}, "the processor of node 2 lacks avx1024$"),
        (lambda needs: {"registers": needs.registers + 64}, "another set of registers"),
        (lambda _: {"kernel": "6.1.0"}, "the job 6.1.0$"),
        (
            lambda needs: {"directories": dict.fromkeys(needs.directories, -1)},
            "whose device number is another on node 2",
        ),
        (lambda _: {"memory": admission.measure_free_memory(USER)}, r"needs \d+ MiB on node 2, which has \d+ MiB free"),
    ],
)
def test_a_node_takes_no_job_that_would_not_survive_there(start, change, reason):
    needs = admission.measure_needs(judge(start("exec HOLDER read /usr")))
    admission.admit_job(needs, 2)
    with pytest.raises(Error, match=reason):
        admission.admit_job(replace(needs, **change(needs)), 2)
