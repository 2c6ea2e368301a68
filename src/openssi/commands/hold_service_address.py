"""hold-service-address: hold the address at which the root is served on this node's interconnect."""

from __future__ import annotations

import signal
from collections.abc import Sequence
from functools import partial

from openssi.cluster.config import configuration
from openssi.cluster.nfsroot import service_address
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import systemd


def _parser() -> Parser:
    return make_parser(
        "hold-service-address", "Hold the address at which the root is served on this node, until stopped."
    )


def main(argv: Sequence[str]) -> int:
    """Put the address on the interconnect's card whenever it is missing there; remove it at SIGTERM."""
    _parser().parse_args(argv)
    cluster = configuration.load_cluster_settings(root_directory())
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        service_address.hold_service_address(cluster, systemd.report_ready, partial(print, flush=True))
    except KeyboardInterrupt:
        return 0
    return 0
