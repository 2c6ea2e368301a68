"""serve-desktops: the daemon of each node for desktops."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from openssi.cluster.config import configuration
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.desktop.desktop_node import DesktopNode


def _parser() -> Parser:
    return make_parser("serve-desktops", "Report this node's desktops and keep the routes to all, until stopped.")


def main(argv: Sequence[str]) -> int:
    """Run until stopped."""
    _parser().parse_args(argv)
    root = root_directory()
    number = configuration.require_node_number(root)
    DesktopNode(configuration.load_cluster(root), number, partial(print, flush=True)).serve()
    return 0
