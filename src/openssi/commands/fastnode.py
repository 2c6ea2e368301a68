"""fastnode: print the node with the least load."""

from __future__ import annotations

import json
from collections.abc import Sequence

from openssi.cluster.membership import load_figures
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core.errors import Error


def _parser() -> Parser:
    return make_parser("fastnode", "Print the number of the node with the least load.", reports=True)


def main(argv: Sequence[str]) -> int:
    """Print the number of the node with the least load; Error when no load is known."""
    options = _parser().parse_args(argv)
    number = load_figures.least_loaded_node(load_figures.read_loads(root_directory()))
    if number is None:
        raise Error(f"/{load_figures.FILE}: no load is known", hint="systemctl status openssi-loads")
    print(json.dumps({"number": number}) if options.json else number)
    return 0
