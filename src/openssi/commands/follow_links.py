"""follow-links: put context-dependent links back that a program on this node has replaced by a file.

It also counts the processes that use files which an upgrade has replaced.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from openssi.cluster.cdsl import link_repair
from openssi.cluster.config import configuration
from openssi.cluster.ha import failover_settings
from openssi.cluster.nfsroot import kept_files
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import systemd

_LOOK_S = 30.0  # mklocalfile, on any node, can bring a CDSL in another directory


def _parser() -> Parser:
    return make_parser("follow-links", "Restore context-dependent links that programs replace, until stopped.")


def main(argv: Sequence[str]) -> int:
    """Run until stopped."""
    _parser().parse_args(argv)
    root = root_directory()
    # With root failover the init node has the root by NFS, too, and other nodes have had it before.
    serves = configuration.is_init_node(root) and not failover_settings.is_member(root)
    repair = link_repair.start_repair(root, partial(print, flush=True), serves=serves)
    systemd.report_ready()
    while True:
        kept_files.record_processes(root)
        repair.follow(_LOOK_S)
        repair.watch_directories()
