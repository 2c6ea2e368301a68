"""keep-files: before and after dpkg replaces files on the init node, keep those that other nodes have in use."""

from __future__ import annotations

from collections.abc import Sequence

from openssi.cluster.config import configuration
from openssi.cluster.nfsroot import kept_files
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser


def _parser() -> Parser:
    parser = make_parser("keep-files", "Keep replaced programs and libraries as long as nodes may have them in use.")
    parser.add_argument("when", choices=("before", "after"), help="before or after files are replaced")
    return parser


def main(argv: Sequence[str]) -> int:
    """Give the files a second name (before), or remove those that no node can use any more (after)."""
    options = _parser().parse_args(argv)
    root = root_directory()
    if not configuration.cluster_exists(root):
        return 0
    cluster = configuration.load_cluster(root)
    if options.when == "after":
        kept_files.release_unused_files(cluster)
    elif len(cluster.nodes) > 1:
        kept_files.keep_files(root)
    return 0
