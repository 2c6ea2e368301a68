"""where_pid: print the node that has a process."""

from __future__ import annotations

import json
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.membership import node_sets
from openssi.cluster.membership.cluster_view import acting_init_node
from openssi.cluster.remote import parallel_commands
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core.errors import Error


def _parser() -> Parser:
    parser = make_parser(
        "where_pid",
        "Print the number of the node that has a process. Every node counts its own processes, so this node's "
        "comes first, then the others' by number. Process 1 is on the init node; onnode is where its command is.",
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
    """Return the node that has process ``pid``: this one if it has it, else the lowest number; Error when none has it."""
    if pid == 1:
        return acting_init_node(root)
    own = configuration.this_node_number(root)
    if own is not None and (root / f"proc/{pid}").exists():
        return called_node(root, pid) or own
    others = [number for number in node_sets.living_nodes(configuration.load_cluster(root)) if number != own]
    answers = parallel_commands.run_on_nodes(others, ["test", "-d", f"/proc/{pid}"])
    numbers = [answer.number for answer in answers if answer.status == 0]
    if not numbers:
        raise Error(f"no node has process {pid}", hint="onall ps lists them")
    return numbers[0]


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
