"""level-jobs: the daemon that moves long-running levelled programs away from this node while it is under CPU pressure."""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence
from functools import partial

from openssi.cluster.config import configuration
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.migrate.leveller import Leveller


def _parser() -> Parser:
    return make_parser(
        "level-jobs", "Move running programs of levelled shells to nodes with less to do, until stopped."
    )


def main(argv: Sequence[str]) -> int:
    """Run until stopped."""
    _parser().parse_args(argv)
    root = root_directory()
    leveller = Leveller(root, configuration.require_node_number(root), partial(print, file=sys.stderr, flush=True))
    while True:
        time.sleep(leveller.take_turn())
