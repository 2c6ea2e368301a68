"""ssi-timesync: set the clocks of all nodes to that of the init node, now."""

from __future__ import annotations

import json
from collections.abc import Sequence

from openssi.cluster.config import configuration
from openssi.cluster.membership import node_sets
from openssi.cluster.remote import parallel_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, add_node_sets, make_parser

_LIMIT_S = 1.0
# A few measurements at once, wait until there is a source, set the clock, and print its offset (chronyc(1)).
MEASURE = "chronyc -c tracking"
COMMAND = (
    "chronyc -a 'burst 3/5' >/dev/null && chronyc waitsync 20 0 0 1 >/dev/null && chronyc -a makestep >/dev/null && "
    + MEASURE
)


def _parser() -> Parser:
    parser = make_parser(
        "ssi-timesync", "Set the clocks of all nodes to that of the init node.", reports=True, writes=True
    )
    add_node_sets(parser)
    parser.add_argument("--timeout", type=float, default=60, metavar="SECONDS", help="for each node (default: 60)")
    return parser


def main(argv: Sequence[str]) -> int:
    """Set the clock of every node that is up; return 1 when one was not reached or stays over a second off."""
    options = _parser().parse_args(argv)
    cluster = configuration.load_cluster(root_directory())
    first = cluster.init_node.number
    targets = node_sets.choose_nodes(cluster, options.nodes, options.exclude, node_sets.living_nodes(cluster))
    line = MEASURE if options.dry_run else COMMAND
    answers = parallel_commands.run_on_nodes(set(targets) - {first}, ["sh", "-c", line], timeout=options.timeout)
    if options.json:
        records = [(answer.number, *clock_verdict(answer)) for answer in answers]
        print(json.dumps([{"number": number, "right": right, "message": text} for number, right, text in records]))
    else:
        for answer in answers:
            change = "; it would be set" if options.dry_run else ""
            print(f"node {answer.number}: {clock_verdict(answer)[1]}{change}")
        if not answers:
            print(f"node {first}, the init node, is the only one that is up")
    return 0 if options.dry_run or all(clock_verdict(answer)[0] for answer in answers) else 1


def clock_verdict(answer: NodeResult) -> tuple[bool, str]:
    """Return whether a node's clock is right, and the line to print; ``answer`` holds the line of ``chronyc -c tracking``."""
    text = answer.output.decode(errors="replace").strip()
    if answer.status != 0:
        return False, f"not set: {text.splitlines()[-1] if text else f'exit status {answer.status}'}"
    try:
        # Reference ID, its name, stratum, reference time, system time (s), …
        offset = float(text.splitlines()[-1].split(",")[4])
    except (LookupError, ValueError):
        return False, f"not set: unexpected answer {text!r}"
    return abs(offset) <= _LIMIT_S, f"{offset:+.6f} s from the init node's clock"
