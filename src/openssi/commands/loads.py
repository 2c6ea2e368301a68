"""loads: print the load of each node."""

from __future__ import annotations

import json
from collections.abc import Sequence

from openssi.cluster.config import configuration
from openssi.cluster.membership import load_figures, node_sets
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, add_node_sets, make_parser
from openssi.core.errors import Error


def _parser() -> Parser:
    parser = make_parser(
        "loads", "Print the load of each node: 100 is one running or waiting task per processor.", reports=True
    )
    add_node_sets(parser, "-n", "--node")
    return parser


def main(argv: Sequence[str]) -> int:
    """Print ``node: load`` lines; Error when no load is known, or, after the others, for a node that was asked for."""
    options = _parser().parse_args(argv)
    root = root_directory()
    figures = load_figures.read_loads(root)
    if not figures and not options.nodes:
        raise Error(f"/{load_figures.FILE}: no load is known", hint="systemctl status openssi-loads")
    numbers = sorted(figures)
    if options.nodes or options.exclude:
        numbers = node_sets.choose_nodes(configuration.load_cluster(root), options.nodes, options.exclude, numbers)
    loads = {number: figures[number] for number in numbers if number in figures}
    if options.json:
        print(json.dumps([{"number": n, "load": load.level, "tasks": load.tasks} for n, load in loads.items()]))
    else:
        for number, load in loads.items():
            print(f"{number}: {load.level}")
    if missing := [str(number) for number in numbers if number not in figures]:
        hint = f"onnode {missing[0]} systemctl status openssi-loads"
        raise Error(f"node {','.join(missing)}: its load is not known", hint=hint)
    return 0
