"""The acts. Each returns a line on what it has seen, and raises Error if that is not what it has announced."""

from __future__ import annotations

import contextlib
import math
import os
import re
import signal
from collections.abc import Callable
from dataclasses import dataclass
from itertools import groupby

from openssi.cluster.config import configuration
from openssi.cluster.ha import failover_settings
from openssi.cluster.loadlevel import moves, placement
from openssi.cluster.membership import cluster_view, load_figures, serf
from openssi.cluster.remote.remote_commands import format_ranges
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.demo.stage import Stage

PLUG = "Pull the plug of node"  # inv demo does, when it reads this
MOVED = "The cluster has moved job"  # and takes its picture then
_INSTALL_MIGRATE = "apt-get install openssi-migrate"


@dataclass(frozen=True)
class Act:
    """An act; ``list_lacking`` returns the commands that make it possible."""

    title: str
    announcement: str
    play: Callable[[Stage], str]
    list_lacking: Callable[[Stage], list[str]] = lambda _: []


def _require(holds: object, failure: str) -> None:
    if not holds:
        raise Error(failure)


def _share_a_file(stage: Stage) -> str:
    text, other = f"hello from node {stage.own}", stage.others[0]
    stage.type(f"echo {text} >note")
    _require(stage.type(f"onnode {other} cat note")[-1:] == [text], f"node {other} has read another text")
    return f"node {other} has read what node {stage.own} wrote"


def _read_counts(stage: Stage, name: str) -> list[str]:
    """Return the host of each number that a counter has written into the file ``name``; Error if one is lost or repeated."""
    rows = [line.split() for line in files.read_text_or_empty(stage.directory / name).split("\n")[:-1]]
    _require(
        [row[:1] for row in rows] == [[str(n + 1)] for n in range(len(rows))], f"{name}: a number is lost or repeated"
    )
    return [row[-1] for row in rows]


def _await_counting(stage: Stage, name: str, counter: run.Process) -> str:
    """Wait until the counter has written three more numbers; return the host of the last one."""
    before = len(_read_counts(stage, name))
    stage.wait_for(lambda: counter.poll() is not None or len(_read_counts(stage, name)) > before + 2, "counting")
    _require(counter.poll() is None, f"the counter has ended with status {counter.returncode}")
    return _read_counts(stage, name)[-1]


def _move_a_counter(stage: Stage) -> str:
    counter = stage.start("demo-counter numbers", is_heard=True)
    route = [_await_counting(stage, "numbers", counter)]

    def move(node: int) -> None:
        stage.type(f"migrate {node} {counter.pid}")
        route.append(_await_counting(stage, "numbers", counter))
        _require(
            [route[-1]] == stage.ask(f"onnode {node} uname -n")[1][-1:], f"it counts on {route[-1]}, not on node {node}"
        )

    keys = {str(node): node for node in sorted([stage.own, *stage.others]) if node < 10}
    while (
        stage.is_attended
        and (key := stage.read_key(f"Press a node's digit ({' '.join(keys)}), or Enter to go on.")).isdigit()
    ):
        if key in keys:
            move(keys[key])
    for node in [*stage.others[:2], stage.own] if len(set(route)) == 1 else ():
        move(node)
    hosts = _read_counts(stage, "numbers")
    return f"its file has 1 to {len(hosts)} without a gap, from {', '.join(host for host, _ in groupby(hosts))}"


def _lack_migration(stage: Stage) -> list[str]:
    return [] if (stage.root / moves.COMMAND).exists() else [_INSTALL_MIGRATE]


def _find_line(name: str) -> str:
    return f"pgrep --node all -l -u {os.getuid()} -x {name}"


def _parse_processes(lines: list[str]) -> dict[int, int]:
    """Return the node of each PID in the output of pgrep."""
    return {int(match[2]): int(match[1]) for line in lines if (match := re.match(r"(\d+) (?:\d+:)?(\d+) ", line))}


def _kill_from_afar(stage: Stage) -> str:
    host, far = stage.others[0], f"onnode {stage.others[1]} " if stage.others[1:] else ""
    counter = stage.start(f"onnode {host} demo-counter ticks")
    _await_counting(stage, "ticks", counter)
    pids = [pid for pid, node in _parse_processes(stage.type(far + _find_line("demo-counter"))).items() if node == host]
    _require(len(pids) == 1, f"expected one counter on node {host}")
    stage.type(f"{far}/usr/bin/kill {pids[0]}")
    _require(run.has_ended(counter, within=run.PATIENCE_S), "the counter runs on")
    _require(counter.returncode == 128 + signal.SIGTERM, f"the counter has ended with status {counter.returncode}")
    return f"node {[*stage.others, stage.own][1]} has found and ended process {pids[0]} of node {host}"


def _lack_pid_ranges(stage: Stage) -> list[str]:
    loads = load_figures.read_last_loads(stage.root)
    nodes = [node for node in [*stage.others, stage.own][:2] if node in loads and not loads[node].has_pid_range]
    setting = "" if configuration.load_cluster(stage.root).settings.cluster_pids else "set cluster-pids = true; "
    return [f"{setting}reboot node {format_ranges(nodes)}"] if nodes else []


def _start_jobs(stage: Stage, command: str, count: int, total: int) -> dict[int, int]:
    """Start ``count`` levelled jobs; return the node of each PID once there are ``total``."""
    shell = stage.start(f"bash-ll -c 'for job in {{1..{count}}}; do {command} & done; wait'")
    line = _find_line("demo-job")
    stage.wait_for(
        lambda: shell.poll() is not None or len(_parse_processes(stage.ask(line)[1])) >= total, "the start of the jobs"
    )
    return _parse_processes(stage.type(line))


def _level_jobs(stage: Stage) -> str:
    cpus = os.cpu_count() or 1
    loads, before = load_figures.read_last_loads(stage.root), moves.read_moves(stage.root)
    count = cpus + sum(sorted(loads[node].cpus if node in loads else cpus for node in stage.others)[-2:])
    jobs = _start_jobs(stage, "demo-job", count, count)
    spread = sorted(set(jobs.values()))
    _require(len(spread) > 1, "the jobs have not spread")
    if (more := 2 * cpus - list(jobs.values()).count(stage.own)) > 0:
        stage.explain("Now this node gets more jobs than processors.")
        jobs = _start_jobs(stage, f"onnode {stage.own} demo-job", more, count + more)
    free = max(set(spread) - {stage.own})
    stage.type(f"pkill --node {free} -u {os.getuid()} -x demo-job")
    least_s = placement.read_loadlevel_settings(stage.root).migrate_after_s
    stage.explain(f"Node {free} is free. A job may move once it has run for {least_s} seconds.")
    move = stage.wait_for(
        lambda: next((one for one in moves.read_moves(stage.root) if one.pid in jobs and one not in before), None),
        "a move (journalctl -u openssi-leveller)",
        least_s + run.PATIENCE_S,
    )
    stage.explain(f"{MOVED} {move.pid} to node {move.target} ({move.why}).")
    _require(
        _parse_processes(stage.type(_find_line("demo-job"))).get(move.pid) == move.target,
        f"job {move.pid} is not on node {move.target}",
    )
    return f"the jobs started on node {format_ranges(spread)}, and {move.pid} has moved from node {move.source} to {move.target}"


def _lack_levelling(stage: Stage) -> list[str]:
    settings = placement.read_loadlevel_settings(stage.root)
    has = {
        "apt-get install openssi-loadlevel": (stage.root / placement.STAY).exists(),
        _INSTALL_MIGRATE: not _lack_migration(stage),
        "ln /bin/bash /bin/bash-ll": (stage.root / "bin/bash-ll").exists(),
        "loadlevel -a on": settings.levels(stage.own),
        "loadlevel -a accept": not set(stage.others) <= set(settings.refuse),
        "loadlevel migrate": settings.migrate,
    }
    return [line for line, is_done in has.items() if not is_done]


def _lose_a_node(stage: Stage) -> str:
    server, can_move = cluster_view.acting_init_node(stage.root), failover_settings.uses_failover(stage.root)
    victim = server if can_move and server != stage.own else max(set(stage.others) - {server})
    if can_move and victim != server:
        stage.explain(
            "This node serves the root filesystem. To see that fail over, log in on another node and run ssi-demo 5."
        )
    if can_move:
        stage.explain("Go on only if ssi-failover reports no problem: otherwise the whole cluster may stop.")
    counter = stage.start("demo-counter beats")
    _await_counting(stage, "beats", counter)
    name = configuration.load_cluster(stage.root).name_of(victim)
    stage.say(f"{PLUG} {victim} ({name}) now. What runs there is lost; Ctrl-C ends the demo instead.", "1;33")

    def is_down() -> bool:
        with contextlib.suppress(Error):
            return serf.read_members(stage.root)[victim].state == serf.DOWN
        return False

    stage.wait_for(is_down, f"the loss of node {victim}", math.inf if stage.is_attended else run.PATIENCE_S)
    _await_counting(stage, "beats", counter)
    stage.type("cluster -v")
    left = sorted({stage.own, *stage.others} - {victim})
    answers = stage.type(f"onall -w {format_ranges(left)} head -n 1 beats")
    _require(
        sum(bool(re.match(r"\d+: 1 ", line)) for line in answers) == len(left), "a node cannot read the counter's file"
    )
    stage.explain(f"Power node {victim} on again when you like: it rejoins by itself.")
    return f"node {format_ranges(left)} went on without node {victim}, and the counter lost no number"


def _lack_a_victim(stage: Stage) -> list[str]:
    if failover_settings.uses_failover(stage.root):
        absent = set(configuration.load_cluster(stage.root).root_capable) - {stage.own, *stage.others}
        return [f"power on node {format_ranges(sorted(absent))}"] if absent else []
    server = cluster_view.acting_init_node(stage.root)
    return [f"log in on node {server}, and run ssi-demo 5 there"] if stage.others == [server] else []


ACTS = (
    Act("One root", "All nodes have the same files. One is written here, and read on another node.", _share_a_file),
    Act(
        "A program jumps",
        "A counter writes to this terminal and to an open file. It moves to another node, and takes both along.",
        _move_a_counter,
        _lack_migration,
    ),
    Act(
        "One process space",
        "A process starts on one node. Another node finds it, and ends it by its PID.",
        _kill_from_afar,
        _lack_pid_ranges,
    ),
    Act(
        "Load levelling",
        "Jobs that compute spread over the nodes. When a node becomes free, a running job moves there by itself.",
        _level_jobs,
        _lack_levelling,
    ),
    Act(
        "A node fails",
        "A node loses power, and the others go on. With root failover, it is the one that serves the root filesystem.",
        _lose_a_node,
        _lack_a_victim,
    ),
)
