"""clusternode_num: print the number of this node."""

from __future__ import annotations

import json
from collections.abc import Sequence

from openssi.cluster.config import configuration
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core.errors import Error


def _parser() -> Parser:
    return make_parser("clusternode_num", "Print the number of the node that this runs on.", reports=True)


def main(argv: Sequence[str]) -> int:
    """Print the node number; Error on a machine that is not a node of a running cluster."""
    options = _parser().parse_args(argv)
    number = configuration.this_node_number(root_directory())
    if number is None:
        raise Error(
            "/run/ssi/nodenum: this machine is not a node of a running cluster",
            hint="ssi-create or ssi-addnode, then boot it",
        )
    print(json.dumps({"number": number}) if options.json else number)
    return 0
