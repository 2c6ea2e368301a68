"""where_pid: print the node that has a process."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from contextlib import chdir
from itertools import pairwise
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.membership import node_sets
from openssi.cluster.membership.cluster_view import acting_init_node
from openssi.cluster.membership.serf import LIVING
from openssi.cluster.processes import pid_ranges
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core.errors import Error
from openssi.core.files import read_text_or_empty

_HAS_RANGE = "has-range"


def _parser() -> Parser:
    parser = make_parser(
        "where_pid",
        "Print the number of the node on which a process runs, also after it has moved. A process of this node "
        "comes first. Process 1 is on the init node; onnode is where its command is.",
        reports=True,
    )
    parser.add_argument("pid", metavar="PID", type=int, help="number of the process")
    return parser


def main(argv: Sequence[str]) -> int:
    """Print the node that has the process; Error when no node has it."""
    parser = _parser()
    options = parser.parse_args(argv)
    if options.pid < 1:
        parser.error(f"process {options.pid}: expected a number above 0")
    number = find_process(root_directory(), options.pid)
    print(json.dumps({"pid": options.pid, "number": number}) if options.json else number)
    return 0


def find_process(root: Path, pid: int) -> int:
    """Return the node on which process ``pid`` runs; Error when there is none, or the node of its range does not answer.

    This node comes first, then the one whose range has the number. For a number in no range it is the lowest node that has it.
    """
    if pid == 1:
        return acting_init_node(root)
    own = configuration.this_node_number(root)
    if own is not None and (root / f"proc/{pid}").exists():
        return _moved_to(read_text_or_empty(root / pid_ranges.AWAY / str(pid))) or called_node(root, pid) or own
    states = node_sets.read_states(configuration.load_cluster(root))
    asked = [number for number, state in states.items() if state in LIVING and number != own]
    owner = pid_ranges.node_of_pid(pid) if (root / pid_ranges.FILE).exists() else None
    with chdir("/"):  # onnode needs the caller's directory on the other node
        if owner is not None and owner == own:
            answers = []
        elif owner is not None and owner in states:
            answers = [_ask_owner(owner, states[owner], pid)]
            if _HAS_RANGE not in answers[0].output.decode(errors="replace").splitlines():
                answers = parallel_commands.run_on_nodes(asked, _question(pid))
        else:
            answers = parallel_commands.run_on_nodes(asked, _question(pid))
    for answer in answers:
        if answer.status == 0:
            return _moved_to(answer.output.decode(errors="replace")) or answer.number
    raise Error(f"no node has process {pid}", hint="ps --node all -e lists them")


def _question(pid: int) -> list[str]:
    """Return the command that succeeds on a node with process ``pid``, and prints whether it has its range and where that went."""
    has_range = f"test ! -e /{pid_ranges.FILE} || echo {_HAS_RANGE}"
    return ["sh", "-c", f"{has_range}; cat /{pid_ranges.AWAY}/{pid} 2>/dev/null; test -d /proc/{pid}"]


def _ask_owner(number: int, state: str, pid: int) -> NodeResult:
    """Return the answer of node ``number``, in whose range ``pid`` lies; Error when it gives none."""
    if state not in LIVING:
        raise Error(f"process {pid}: its node, {number}, is {state}", hint="cluster -v lists the nodes")
    answer = remote_commands.run_on_node(number, _question(pid))
    if answer.status == remote_commands.UNREACHED:
        reason = " ".join(answer.output.decode(errors="replace").split())
        raise Error(f"process {pid}: its node, {number}, does not answer: {reason}", hint="cluster -v lists the nodes")
    return answer


def _moved_to(text: str) -> int | None:
    """Return the node in the line of a moved process, if ``text`` has one."""
    line = re.search(r"(?m)^([0-9]+) [0-9]+ [0-9]+$", text)
    return int(line[1]) if line else None


def called_node(root: Path, pid: int) -> int | None:
    """Return the node on which process ``pid`` runs a command, if it is an onnode, or the ssh that took its place."""
    try:
        words = (root / f"proc/{pid}/cmdline").read_bytes().decode(errors="replace").split("\0")
    except OSError:
        return None
    if words[1:2] == ["/usr/bin/onnode"]:
        targets = [word for word in words[2:] if not word.startswith("-")]
    else:
        targets = [word for word, line in pairwise(words) if line.startswith(": OPENSSI_CALL=")]
    if not targets:
        return None
    try:
        cluster = configuration.load_cluster(root)
        return cluster.init_node.number if targets[0] == "init" else cluster.find(targets[0]).number
    except Error:
        return None
