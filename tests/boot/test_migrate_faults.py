"""A hundred moves, during which the target loses power, a link is cut or one of our services is killed."""

from __future__ import annotations

import random
import re
import time
from collections import Counter
from dataclasses import dataclass

import pytest
from support.machines.migrating_cluster import PROGRAMS, copy_programs, power_on, three_nodes
from support.machines.tour import Tour

from openssi_build.lab.walk import BOOT_S

pytestmark = [pytest.mark.boot, pytest.mark.exhaustive, pytest.mark.timeout(6 * 3600)]

ALICE = "setpriv --reuid alice --regid alice --init-groups"
FAULTS = {"power": 2, "link": 6, "home": 5, "keeper": 6, "socket": 3, "": 3}  # in 25 moves
# What the target has when the fault comes: a keeper, room for the checkpoint, the checkpoint, the frozen copy, the running job.
PHASES = (
    "/run/openssi-migrate/job-*",
    "/run/openssi-migrate/job-*/images",
    "/dev/shm/openssi-migrate.*/last",
    "/sys/fs/cgroup/user.slice/*/openssi-job-*/job",
    "/run/openssi-migrate/job-*/guest",
)
MOVES_OF_A_JOB = 3  # first moves are a case of their own


@dataclass
class Job:
    """A counting job of alice, begun on node 1."""

    walk: Tour
    name: str
    pid: int = 0
    node: int = 1
    moves: int = 0

    def start(self):
        job = f"python3 {PROGRAMS}/counting_job.py {self.name} </dev/null 2>&1; echo status $?"
        self.walk.ok(f"{ALICE} setsid -f sh -c '{{ {job}; }} | cat >{self.name}.out' >/dev/null 2>&1")
        self.pid = int(self.walk.until(f"head -1 {self.name}.out", r"^\d+$", BOOT_S).split()[-1])
        return self

    def begin_move(self, target, phase):
        """Ask for a move, and wait until ``target`` has ``phase`` or the move is over."""
        ask = f"{ALICE} migrate {target} {self.pid} >saying 2>&1; mv saying said"
        self.walk.ok(f"rm -f said; setsid -f sh -c '{ask}'")
        self.walk.ok(f"until compgen -G '{phase}' >/dev/null || [ -e /home/alice/said ]; do sleep .1; done", on=target)

    def await_move(self):
        """Return what migrate has said."""
        return self.walk.ok("until [ -e said ]; do sleep 1; done; cat said")

    def read(self, suffix):
        return self.walk.ok(f"xargs <{self.name}.{suffix} -d '\\n' printf '%s|'; echo").splitlines()[-1].split("|")[:-1]

    def is_alive(self):
        """Wait until it has ended, or has counted on by more than what may have been on its way."""
        count = f"$(wc -l <{self.name}.out)"
        self.walk.ok(
            f"n={count}; until [ {count} -gt $((n + 2)) ] || grep -q ^status {self.name}.out; do sleep 1; done"
        )
        return not self.read("out")[-1].startswith("status")

    def finish(self):
        """Let it end; return the reason if it was lost. Either way no step was taken twice, and none is missing."""
        self.walk.ok(f"touch {self.name}.stop; until grep -q ^status {self.name}.out; do sleep 1; done")
        _, *numbers, last, status = self.read("out")
        steps = self.read("steps")
        assert steps == [str(number + 1) for number in range(len(steps))]
        if last == "end":
            assert (numbers, status) == (steps, "status 0")
            return ""
        assert re.fullmatch(rf"migrate: process {self.pid} is lost: .+", last) and status == "status 255", (
            last,
            status,
        )
        assert numbers == steps[: len(numbers)]
        return last


def cut_link(walk, node, seconds):
    walk.lab.machines[node].monitor("set_link", name="inside", up=False)
    time.sleep(seconds)
    walk.lab.machines[node].monitor("set_link", name="inside", up=True)


def inflict(walk, fault, job, target, chance):
    """Cause ``fault``; return the nodes whose part of the job it has killed, 0 for its home."""
    victim = chance.choice(sorted({job.node, target} - {1}))
    if fault == "power":
        walk.lab.machines[target].kill()
        power_on(walk, target)
        return {target}
    if fault == "link":
        cut_link(walk, victim, chance.uniform(1, 15))
    elif fault == "home":
        walk.ok("systemctl kill --signal KILL 'openssi-migrate@*' 2>/dev/null; :")
        return {0}
    elif fault == "keeper":
        walk.ok("systemctl kill --signal KILL 'openssi-job-*' 2>/dev/null; :", on=target)
        return {target}
    elif fault == "socket":
        walk.ok("systemctl kill --signal KILL openssi-leveller; systemctl restart openssi-migrate.socket")
    return set()


def test_a_move_outlasts_a_target_that_misses_the_root_for_longer_than_a_call_of_dbus_waits(walk):
    walk.resume(three_nodes)
    copy_programs(walk)
    walk.ok("cd /home/alice")
    job = Job(walk, "patient").start()
    job.begin_move(3, PHASES[0])
    cut_link(walk, 3, 30)
    assert f"{job.pid} runs on node 3" in job.await_move()
    assert job.is_alive() and job.finish() == ""


@pytest.mark.parametrize("seed", range(4))
def test_in_25_moves_no_job_runs_twice_and_none_is_lost_but_with_its_node_or_service(walk, seed):
    walk.resume(three_nodes)
    copy_programs(walk)
    walk.ok("cd /home/alice")
    chance, tally = random.Random(seed), Counter()
    faults = list(Counter(FAULTS).elements())
    chance.shuffle(faults)
    job = Job(walk, "first").start()
    for turn, fault in enumerate(faults):
        # Node 1 serves the root, and node 2 boots from disks that a resumed copy shares.
        choices = {3} if fault == "power" else {1, 2, 3}
        if job.moves >= MOVES_OF_A_JOB or choices == {job.node}:
            assert job.finish() == ""
            job = Job(walk, f"job{turn}").start()
        target = chance.choice(sorted(choices - {job.node}))
        job.begin_move(target, chance.choice(PHASES))
        killed = inflict(walk, fault, job, target, chance)
        said = job.await_move()
        has_moved = f"{job.pid} runs on node {target}" in said
        assert has_moved or killed or re.search(r"node \d is [A-Z]+|takes no requests", said), said
        if job.is_alive():
            tally[fault, "moved" if has_moved else "stayed"] += 1
            job.node = int(walk.lines(f"where_pid {job.pid}")[-1])
            job.moves += 1
            assert (job.node == target) == has_moved, said
            continue
        # Past the point of no return it needs the target; a job that has left needs its home.
        assert job.finish() and (0 in killed or (target in killed and (has_moved or "it is lost" in said))), said
        tally[fault, "lost"] += 1
        job = Job(walk, f"after{turn}").start()
    assert job.finish() == ""
    print(sorted(tally.items()))
    walk.until("onall pgrep --count --full '[c]ounting_job|[k]eep-job' | cut -d ' ' -f 2 | xargs", r"^0 0 0$", BOOT_S)
