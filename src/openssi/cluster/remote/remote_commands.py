"""Commands on other nodes, run by onnode, and their results; for many nodes at once see parallel_commands."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error

ONNODE = "onnode"
UNREACHED = 255  # onnode's exit status when it can't reach the node


@dataclass(frozen=True)
class NodeResult:
    """The exit status of a command on one node, and its output."""

    number: int
    status: int
    output: bytes


def run_on_node(number: int, argv: Sequence[str], *, timeout: float | None = None) -> NodeResult:
    """Run ``argv`` on node ``number`` with our own environment and return its result.

    The output is stdout alone, since ssh may warn on stderr; after a failure stderr follows it.
    The status is UNREACHED when the node can't be reached or the command takes longer than ``timeout`` seconds.
    """
    try:
        # Without OPENSSI_DEBUG: the command that onnode prints is no message.
        status, out, err = run.run_status(
            [ONNODE, str(number), *argv], env={**os.environ, "OPENSSI_DEBUG": ""}, timeout=timeout
        )
    except Error as problem:
        return NodeResult(number, UNREACHED, f"{problem}\n".encode())
    return NodeResult(number, status, b"\n".join([*out.splitlines(), *err.splitlines(), b""]) if status else out)


def ask_node(
    number: int, argv: Sequence[str], *, program: str = "", hint: str = "", timeout: float = run.PATIENCE_S
) -> list[str]:
    """Return the lines that ``argv`` prints on node ``number``; Error with the last one when it fails.

    ``program`` is the word of ``argv`` by which its messages begin, by default the first. ``timeout`` is in seconds.
    """
    program = program or argv[0]
    result = run_on_node(number, argv, timeout=timeout)
    lines = result.output.decode(errors="replace").strip().splitlines()
    if result.status != 0:
        reason = (
            lines[-1].removeprefix(f"{Path(program).name}: ") if lines else f"{program}: exit status {result.status}"
        )
        raise Error(f"node {number}: {reason}", hint=hint)
    return lines


def forward_command(node: int | str, argv: Sequence[str]) -> int:
    """Run ``argv``, which reads nothing, on ``node`` as if it were typed there; return its exit status."""
    # onnode would take the rest of a script from a pipe.
    return run.run_interactive([ONNODE, str(node), *argv], has_input=os.isatty(0))


def fold_results(results: Iterable[NodeResult]) -> list[tuple[list[int], bytes]]:
    """Return ``(nodes, output)`` pairs: nodes with the same output together, in the order of their first node."""
    groups: dict[bytes, list[int]] = {}
    for result in results:
        groups.setdefault(result.output, []).append(result.number)
    return [(numbers, output) for output, numbers in groups.items()]


def format_ranges(numbers: Sequence[int]) -> str:
    """Return ``numbers`` as text such as ``1-3,7``."""
    parts: list[list[int]] = []
    for number in sorted(numbers):
        if parts and number == parts[-1][-1] + 1:
            parts[-1] = [parts[-1][0], number]
        else:
            parts.append([number])
    return ",".join("-".join(str(end) for end in part) for part in parts)
