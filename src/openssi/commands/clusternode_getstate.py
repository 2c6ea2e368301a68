"""clusternode_getstate: print the state of a node."""

from __future__ import annotations

import json
from collections.abc import Sequence

from openssi.cluster.membership.cluster_view import observe_cluster
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser


def _parser() -> Parser:
    parser = make_parser("clusternode_getstate", "Print the state of a node.", reports=True)
    parser.add_argument("node", metavar="NODE", help="number, name or address")
    return parser


def main(argv: Sequence[str]) -> int:
    """Print the state of the node, one word."""
    options = _parser().parse_args(argv)
    view = observe_cluster(root_directory())
    number = view.cluster.find(options.node).number
    word = view.states[number]
    print(json.dumps({"number": number, "state": word}) if options.json else word)
    return 0
