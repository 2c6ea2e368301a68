"""fast: run a command on the node with the least load."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from openssi.cluster.config import configuration
from openssi.cluster.membership import load_figures
from openssi.cluster.remote import remote_commands
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, command_words, make_parser
from openssi.core import run
from openssi.core.errors import Error


def _parser() -> Parser:
    parser = make_parser("fast", "Run a command on the node with the least load.")
    parser.add_argument("command", metavar="COMMAND", nargs=argparse.REMAINDER, help="the command with its arguments")
    return parser


def main(argv: Sequence[str]) -> int:
    """Run the command by onnode and return its exit status; on this node when no load is known."""
    parser = _parser()
    words = command_words(parser, parser.parse_args(argv).command)
    root = root_directory()
    number = load_figures.least_loaded_node(load_figures.read_loads(root)) or configuration.this_node_number(root)
    if number is None:
        raise Error("/run/ssi/nodenum: this machine did not boot as a node", hint="ssi-create, then reboot")
    return run.run_interactive([remote_commands.ONNODE, str(number), *words])
