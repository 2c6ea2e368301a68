"""The drill of a running cluster: the root moves to each node that can serve it, and each HA node is fenced and awaited.

The record of its steps lies on the root, so that another node can go on when the one that drills is fenced.
"""

from __future__ import annotations

import json
import os
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import fence_trial
from openssi.cluster.ha import failover_settings
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.cluster.remote import remote_commands
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.prompt import Say

RECORD = Path("var/lib/openssi/failover-drill.json")
FINISH = "ssi-failover test --finish"
MOVE, FENCE = "move", "fence"
PASSED, OPEN, BY_HAND = "passed", "not run", "skipped: manual fencing"
_SETTLE_S = 1200.0  # from a node's boot until nothing would prevent a failover
_POLL_S = 5.0


@dataclass(frozen=True)
class DrillStep:
    """The root moves to ``node``, or that is fenced.

    ``fenced_s``: until a failover could have begun. ``pause_s``: the longest wait of a program that writes to the root.
    ``ready_s``: until the cluster could survive the next failure.
    """

    action: str
    node: int
    verdict: str = OPEN
    fenced_s: float | None = None
    pause_s: float | None = None
    ready_s: float | None = None


def plan_drill(cluster: Cluster, settings: FailoverSettings) -> list[DrillStep]:
    """Return the steps, after which the root is where it was; Error unless the cluster can survive a failure now.

    This node is fenced as late as possible.
    """
    report = _ask_status(cluster)
    if problems := _list_problems(report):
        raise Error(f"not ready for a drill: {problems[0]}", hint="ssi-failover")
    own, server = configuration.this_node_number(cluster.root), cluster.init_node.number
    others = [member["number"] for member in report["members"] if member["number"] != server]
    steps = [
        *(DrillStep(FENCE, number) for number in others if number != own),
        *(DrillStep(MOVE, number) for number in others if number in cluster.root_capable),
        DrillStep(FENCE, server),
        DrillStep(MOVE, server),
        *(DrillStep(FENCE, number) for number in others if number == own),
    ]
    by_hand = [DrillStep(FENCE, node.number) for node in failover_settings.list_fenced_by_hand(cluster, settings)]
    return [replace(step, verdict=BY_HAND) if step in by_hand else step for step in steps]


def _ask_status(cluster: Cluster) -> dict[str, Any]:
    lines = remote_commands.ask_node(cluster.init_node.number, ["ssi-failover", "--json"])
    return dict(json.loads(lines[-1]))


def _list_problems(report: dict[str, Any]) -> list[str]:
    held = [member["number"] for member in report["members"] if member["standby"] or member["banned"]]
    return [*report["warnings"], *(f"node {number} is on standby, or banned" for number in held)]


def lock_drill(root: Path, say: Say) -> AbstractContextManager[None]:
    """Return the lock of the record; it waits for a drill that runs."""
    return files.lock_file(
        (root / RECORD).with_suffix(".lock"), waiting=lambda holder: say(f"waiting for the drill that runs: {holder}")
    )


def read_drill(root: Path) -> list[DrillStep]:
    """Return the steps of the last drill; Error if there was none."""
    try:
        return [DrillStep(**step) for step in json.loads((root / RECORD).read_bytes())]
    except FileNotFoundError:
        raise Error("no drill is on record", hint="ssi-failover test --all") from None
    except (ValueError, TypeError):
        raise Error(f"/{RECORD}: damaged", hint="ssi-failover test --all begins a new drill") from None


def has_failed(steps: Sequence[DrillStep]) -> bool:
    """Return True if one of ``steps`` has; the drill ends there."""
    return any(step.verdict not in (PASSED, OPEN, BY_HAND) for step in steps)


def list_open_steps(steps: Sequence[DrillStep]) -> list[DrillStep]:
    """Return those of ``steps`` that are still to be taken."""
    return [] if has_failed(steps) else [step for step in steps if step.verdict == OPEN]


def run_drill(root: Path, planned: Sequence[DrillStep], say: Say) -> list[DrillStep]:
    """Take the open steps, until one fails or would fence this node; return all, as they are recorded. The caller holds the lock."""
    steps, own = list(planned), configuration.this_node_number(root)
    _write_drill(root, steps)
    while (step := next(iter(list_open_steps(steps)), None)) and step != DrillStep(FENCE, own or 0):
        say(f"{describe_step(step)} ...")
        try:
            done = _take_step(root, step)
        except Error as problem:
            done = replace(step, verdict=f"failed: {problem}")
        steps[steps.index(step)] = done
        _write_drill(root, steps)  # before any output: the terminal may be gone
        if done.verdict == PASSED:
            say(f"  ready again after {done.ready_s:.0f} s")
    return steps


def _write_drill(root: Path, steps: Sequence[DrillStep]) -> None:
    files.write_file(root / RECORD, json.dumps([asdict(step) for step in steps], indent=1) + "\n")


def hand_over(root: Path) -> int:
    """Let the node that serves the root take the open steps, as soon as the lock is free; return its number."""
    server = configuration.load_cluster(root).init_node.number
    unit = ["systemd-run", "--quiet", "--collect", "--property=StandardOutput=journal+console"]
    remote_commands.ask_node(server, [*unit, *FINISH.split(), "--yes"])
    return server


def _take_step(root: Path, step: DrillStep) -> DrillStep:
    cluster = _await_readiness(root, 0)
    server, begin = cluster.init_node.number, time.monotonic()
    with _watch_writes(root) as pauses:
        if step.action == MOVE:
            remote_commands.ask_node(server, ["ssi-failover", "move", str(step.node)])
        else:
            boot = fence_trial.read_boot(cluster, step.node)
            answer = remote_commands.ask_node(server, ["ssi-failover", "test", str(step.node), "--json"])
            step = replace(step, fenced_s=json.loads(answer[-1])["fenced-s"])
            fence_trial.await_restart(cluster, step.node, boot, lambda _: None, cause="fence", hint="see its console")
            fence_trial.await_up(cluster, step.node)
        _await_readiness(root, _SETTLE_S)
    return replace(step, verdict=PASSED, pause_s=round(max(pauses), 1), ready_s=round(time.monotonic() - begin, 1))


def _await_readiness(root: Path, seconds: float) -> Cluster:
    """Return the cluster when it could survive a failure; Error with the reason after ``seconds``."""
    end = time.monotonic() + seconds
    while True:
        cluster = configuration.load_cluster(root)
        try:
            problems = _list_problems(_ask_status(cluster))
        except Error as problem:
            problems = [problem.message]
        if not problems:
            return cluster
        if time.monotonic() >= end:
            raise Error(problems[0])
        time.sleep(_POLL_S)


@contextmanager
def _watch_writes(root: Path) -> Iterator[list[float]]:
    """Yield a list that has, after the block, the seconds that each of a series of writes to the root has taken."""
    pauses: list[float] = []
    failures: list[OSError] = []
    ended = threading.Event()

    def write(descriptor: int) -> None:
        try:
            while not (pauses and ended.wait(0.2)):
                begin = time.monotonic()
                os.pwrite(descriptor, b".", 0)
                os.fsync(descriptor)
                pauses.append(time.monotonic() - begin)
        except OSError as problem:
            failures.append(problem)

    with tempfile.TemporaryFile(dir=(root / RECORD).parent) as file:
        writer = threading.Thread(target=write, args=(file.fileno(),))
        writer.start()
        try:
            yield pauses
        finally:
            ended.set()
            writer.join()
    if failures:
        raise Error(f"a write to the root filesystem has failed: {failures[0].strerror}")


def describe_step(step: DrillStep) -> str:
    """Return ``step`` as an order."""
    return f"move the root to node {step.node}" if step.action == MOVE else f"fence node {step.node}"
