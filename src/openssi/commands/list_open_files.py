"""list-open-files: what this node's processes have open, for the commands that ask all nodes."""

from __future__ import annotations

from collections.abc import Sequence

from openssi.cluster.state import open_files
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser


def _parser() -> Parser:
    parser = make_parser("list-open-files", "Print as JSON what this node's services write on the shared root.")
    parser.add_argument("path", metavar="PATH", nargs="*", help="instead, what any process uses at or below these")
    return parser


def main(argv: Sequence[str]) -> int:
    """Print the list."""
    print(open_files.format_open_files(open_files.list_open_files(root_directory(), _parser().parse_args(argv).path)))
    return 0
