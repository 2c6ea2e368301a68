"""Load levelling on three installed nodes, typed as README.loadlevel says."""

from __future__ import annotations

import re
from collections import Counter

import pytest
from support.ha.installed_members import Members
from support.ha.member_stages import failover_on, three_servers

from openssi_build.lab.installed_members import NUMBERS
from openssi_build.lab.walk import BOOT_S

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]

MAKEFILE = (
    "sum: main.o 1.o 2.o 3.o 4.o 5.o 6.o; ./compile -o $@ $^",
    "%.o: %.c; ./compile -O2 -g -c $<",
    "main.c: ; echo 'int f1(), f6(); int main() { return f1() + f6() - 7; }' >$@",
    "%.c: ; echo 'int f$*() { return $*; }' >$@",
)


def test_make_in_the_levelling_shell_spreads_and_makes_the_same_program(members: Members) -> None:
    members.resume(three_servers)
    members.ok("mkdir /srv/sum && cd /srv/sum")
    members.append("Makefile", MAKEFILE)
    members.append("compile", ["#!/bin/sh", "touch on.$(cat /run/ssi/nodenum)", 'exec gcc "$@"'])
    members.ok("chmod +x compile && make && mv sum alone && rm *.o on.1")
    members.follow("step-loadlevel-make")
    members.ok("cmp sum alone && ./sum && ls on.2 on.3 && cd")


def write_job(members: Members) -> None:
    members.ok("onnode 2 true && onnode 3 true && rm -rf /run/jobs /srv/jobs && mkdir /srv/jobs && cd /srv/jobs")
    # All run at the same time.
    members.append("job", ["#!/bin/sh", "read -r node </run/ssi/nodenum", "echo ON=$node", "exec sleep 9999"])
    members.ok("chmod +x job")


def spread_48_jobs(members: Members) -> None:
    write_job(members)
    members.ok("bash-ll -c 'for job in {1..48}; do ./job & done' >>/run/jobs")
    members.until("wc -l </run/jobs", r"^48$", BOOT_S)
    jobs = Counter(re.findall(r"ON=(\d)", members.ok("cat /run/jobs")))
    groups = "cat /sys/fs/cgroup/openssi-guests.service/user-0/job-*/cgroup.procs"
    members.until(f"onnode 2 sh -c '{groups}' | wc -l", rf"^{jobs['2']}$", BOOT_S)
    members.ok("[ $(where_pid $(pgrep --oldest --full 'onnode --or-here 3')) = 3 ] && ipcs -q | grep 0x5353494c")
    members.ok("cd && onall pkill --full --exact 'sleep 9999'")
    assert all(14 <= jobs[str(number)] <= 18 for number in NUMBERS), jobs


def test_48_jobs_spread_evenly_from_a_node_with_the_root_on_nfs(members: Members) -> None:
    members.resume(failover_on)
    spread_48_jobs(members)


def test_48_jobs_spread_evenly(members: Members) -> None:
    members.resume(three_servers)
    spread_48_jobs(members)


def test_a_listed_program_is_placed_unless_it_is_sent_to_a_node(members: Members) -> None:
    members.resume(three_servers)
    write_job(members)
    members.ok("echo job >>/cluster/etc/loadlevellist && loadlevel -w 3 off")
    members.until("ls /run/openssi-loadlevel | grep -cx +job", r"^1$", BOOT_S, on=2)
    members.until("ls /run/openssi-loadlevel", r"\A\s*socket\s*\Z", BOOT_S, on=3)
    for before, nodes in (("onnode 2", "2"), ("", "123")):
        members.ok(f": >/run/jobs; bash -c 'for job in {{1..9}}; do {before} ./job & done' >>/run/jobs")
        members.until("wc -l </run/jobs", r"^9$", BOOT_S)
        assert set(re.findall(r"ON=(\d)", members.ok("cat /run/jobs"))) == set(nodes)
    members.until("cat /sys/fs/cgroup/openssi-guests.service/user-0/job-*/cgroup.procs", r"^\d+$", BOOT_S, on=3)
    members.ok("cd && onall pkill --full --exact 'sleep 9999'")
