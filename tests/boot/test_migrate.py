"""One process space on a real cluster: PIDs of all nodes, jobs that move, and load levelling of running ones."""

from __future__ import annotations

import json
import re

import pytest
from support.machines.migrating_cluster import (
    PROGRAMS,
    copy_programs,
    install_migrate,
    power_on,
    read_pages,
    three_nodes,
)

from openssi_build.lab.walk import BOOT_S

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]


def expect_to_pass(walk, route, case):
    assert f"passed: {case}" in walk.lines(f"python3 {PROGRAMS}/moved_jobs.py {route} {case} </dev/null")


def test_a_job_at_a_terminal_goes_to_another_node_and_comes_home(walk):
    walk.resume(install_migrate)
    numbers = re.findall(r"^(\d): (\d+)$", walk.ok("onall sh -c 'echo $$'"), re.MULTILINE)
    assert {node: str(int(pid) // 32768) for node, pid in numbers} == {"1": "1", "2": "2"}
    assert re.findall(r"^ *(\d) systemd$", walk.ok("ps --node 'node[1-2]!beta' -o comm= -p 1"), re.MULTILINE) == ["1"]
    assert "node mars: not in this cluster" in walk.ok("! pgrep --node mars systemd")
    copy_programs(walk)
    expect_to_pass(walk, "2,1", "terminal")


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    "case",
    [
        *("counter", "python", "threads", "pipeline", "sqlite", "zombie", "terminal"),
        *("signals", "hang_up", "leaving_again", "log_of_a_script", "refusals", "replaced_file", "emptied_node"),
    ],
)
def test_a_job_that_visits_three_nodes_behaves_as_one_that_stays(walk, case):
    walk.resume(three_nodes)
    copy_programs(walk, threads=True)
    expect_to_pass(walk, "2,3,1", case)


@pytest.mark.exhaustive
def test_the_page_s_job_moves_from_the_console_but_not_to_a_lesser_processor(walk):
    walk.resume(three_nodes)
    read_pages(walk)
    start, *rest = walk.steps["step-migrate-try"]
    walk.ok(f"cd; {start} :")
    assert re.search(
        r"^\d+ runs on node 2$[\s\S]*^2$[\s\S]*^\d+ runs on node 1$", walk.ok("; ".join(rest)), re.MULTILINE
    )
    walk.lab.machines[3].kill()
    power_on(walk, 3, "-global", "max-x86_64-cpu.avx2=off")
    walk.ok("sleep 9999 & :")
    assert "the processor of node 3 lacks avx2" in walk.ok("! migrate 3 $!")


@pytest.mark.exhaustive
def test_running_jobs_move_to_a_node_that_joins_and_none_moves_twice(walk):
    walk.resume(three_nodes)
    read_pages(walk)
    walk.ok("ssi-shutdown -h -n 3 -t 1500")
    walk.lab.machines[3].wait_end(BOOT_S)
    walk.one.send("\n")
    for step in ("step-loadlevel-install", "step-loadlevel-shell", "step-loadlevel-migrate"):
        walk.follow(step)
    walk.ok("loadlevel -w 2 refuse; sleep 5")
    busy = "perl -e '1 until -e q(/tmp/never)' </dev/null &"
    walk.ok(f'cd; bash-ll -c "{busy} {busy} {busy} onnode -p 1 {busy} wait" & :')
    walk.until("pgrep --count --exact perl", r"^4$", BOOT_S)
    power_on(walk, 3)
    walk.until("loadlevel", r"(perl \(\d+\) moved from node 1 to 3: load levelling, CPU pressure[\s\S]*){2}", BOOT_S)
    walk.ok("loadlevel -w 2 accept")
    walk.until("loadlevel", r"moved from node 1 to 2: load levelling", BOOT_S)
    moves = [move for node in json.loads(walk.lines("loadlevel --json")[-1]) for move in node["moves"]]
    assert [(move["source"], move["target"]) for move in moves] == [(1, 3), (1, 3), (1, 2)]
    walk.ok("grep -z OPENSSI_PINNED /proc/$(pgrep --node 1 --exact perl)/environ")
