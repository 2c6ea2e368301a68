"""keep-job: the keeper of one moved job; its home starts it, and talks to it by standard input and output."""

from __future__ import annotations

from collections.abc import Sequence

from openssi.cluster.config import configuration
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.migrate.criu import Workplace
from openssi.migrate.frames import Connection
from openssi.migrate.keeper import Keeper


def _parser() -> Parser:
    return make_parser("keep-job", "Restore a job that moves to this node, and be its parent until it ends or leaves.")


def main(argv: Sequence[str]) -> int:
    """Run until the job has ended or left, or its home has gone."""
    _parser().parse_args(argv)
    Keeper(Workplace.of_unit(), configuration.require_node_number(root_directory()), Connection(0, 1)).serve()
    return 0
