"""serve-home: the home of one job; systemd starts it for each connection to openssi-migrate.socket."""

from __future__ import annotations

import socket
from collections.abc import Sequence

from openssi.cluster.config import configuration
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.migrate.criu import Workplace
from openssi.migrate.home_service import HomeService


def _parser() -> Parser:
    return make_parser("serve-home", "Answer the request on standard input; if a job moves, serve it until it ends.")


def main(argv: Sequence[str]) -> int:
    """Run until the job has ended, or has stayed."""
    _parser().parse_args(argv)
    service = HomeService(Workplace.of_unit(), configuration.require_node_number(root_directory()))
    service.serve(socket.socket(fileno=0))
    return 0
