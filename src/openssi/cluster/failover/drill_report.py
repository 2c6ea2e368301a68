"""The drill as the administrator sees it: its steps and one question before, the table of times and verdicts after."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import asdict
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.failover import drill
from openssi.cluster.failover.drill import DrillStep, describe_step
from openssi.cluster.ha import failover_settings
from openssi.core.errors import Error
from openssi.core.prompt import Say


def conduct_drill(
    root: Path, confirm: Callable[[], bool], show: Say, say: Say, *, is_new: bool, as_json: bool, dry: bool
) -> int:
    """Take the steps of a new drill, or the open ones of the last, and ``show`` the table; return 1 if one has failed, or without ``confirm``."""
    settings = failover_settings.read_failover_settings(root)
    if settings is None:
        raise Error("test: root failover is disabled", hint="ssi-failover test NODE tries one node's fence")
    with nullcontext() if dry else drill.lock_drill(root, say):
        steps = drill.plan_drill(configuration.load_cluster(root), settings) if is_new else drill.read_drill(root)
        if planned := drill.list_open_steps(steps):
            say(
                f"The drill: {'; '.join(map(describe_step, planned))}. A fence resets the node, and lasts until it has booted."
            )
            if DrillStep(drill.FENCE, own := configuration.this_node_number(root) or 0) in planned:
                say(f"Your login ends when node {own} is fenced; another node then completes the drill.")
            if dry or not confirm():
                return int(not dry)
            steps = drill.run_drill(root, steps, say)
        show(json.dumps([*map(_describe_as_json, steps)]) if as_json else "\n".join(format_drill(steps)))
        if drill.list_open_steps(steps):
            heir = drill.hand_over(root)
            say(f"This node is fenced now, and node {heir} goes on. For the whole table: {drill.FINISH}")
    return int(drill.has_failed(steps))


def format_drill(steps: Sequence[DrillStep]) -> Iterator[str]:
    """Yield the lines of the table of times and verdicts."""
    row = "{:26}{:>9}{:>12}{:>13}  {}"
    yield row.format("step", "fenced", "root paused", "ready again", "verdict")
    for step in steps:
        times = ("-" if time is None else f"{time:.1f} s" for time in (step.fenced_s, step.pause_s, step.ready_s))
        yield row.format(describe_step(step), *times, step.verdict)


def _describe_as_json(step: DrillStep) -> dict[str, object]:
    return {key.replace("_", "-"): value for key, value in asdict(step).items()}
