"""serve-cvip: the daemon of each node for the CVIP."""

from __future__ import annotations

import signal
from collections.abc import Sequence
from functools import partial

from openssi.cluster.config import configuration
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.cvip.cvip_address import check_cvip
from openssi.cvip.cvip_node import CvipNode


def _parser() -> Parser:
    return make_parser("serve-cvip", "Serve the cluster virtual IP on this node, until stopped.")


def main(argv: Sequence[str]) -> int:
    """Serve the CVIP until SIGTERM, withdraw it from this node, and end by that signal; return at once if the cluster has none."""
    _parser().parse_args(argv)
    root = root_directory()
    number = configuration.require_node_number(root)
    cluster = configuration.load_cluster(root)
    address = cluster.settings.cvip
    if address is None:
        print(f"no CVIP in /{configuration.SETTINGS}")
        return 0
    check_cvip(cluster)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    node = CvipNode(cluster, number, address, partial(print, flush=True))
    try:
        node.serve()
    except KeyboardInterrupt:
        pass
    finally:
        node.withdraw()
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.raise_signal(signal.SIGTERM)
    return 0
