"""place-programs: the daemon of load levelling, which says for each program of a levelled shell on which node it runs."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from functools import partial

from openssi.cluster.config import configuration
from openssi.cluster.loadlevel import program_placer
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser


def _parser() -> Parser:
    return make_parser(
        "place-programs", "Choose the nodes on which the programs of levelled shells run, until stopped."
    )


def main(argv: Sequence[str]) -> int:
    """Run until stopped."""
    _parser().parse_args(argv)
    root = root_directory()
    number = configuration.require_node_number(root)
    program_placer.write_default_list(root)
    init_node = configuration.load_cluster(root).init_node.number
    placer = program_placer.Placer(root, number, init_node, partial(print, file=sys.stderr, flush=True))
    program_placer.limit_lingering()
    program_placer.place_programs(placer, None)
    return 0
