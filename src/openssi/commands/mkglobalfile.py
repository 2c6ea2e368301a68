"""mkglobalfile: replace the copies that each node has of a file or directory by one for all nodes."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from openssi.cluster.cdsl import cdsl
from openssi.cluster.config import configuration
from openssi.cluster.state import open_files
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core.errors import Error


def _parser() -> Parser:
    parser = make_parser("mkglobalfile", "Undo mklocalfile: one file or directory for all nodes.", writes=True)
    parser.add_argument("-n", "--node", metavar="NODE", help="keep the copy of this node (default: this one)")
    parser.add_argument("-f", "--force", action="store_true", help="drop the copies of other nodes that differ")
    parser.add_argument("--even-if-used", action="store_true", help="go on though processes have it open")
    parser.add_argument("path", metavar="PATH", nargs="+", type=Path, help="a path of which each node has its own copy")
    return parser


def main(argv: Sequence[str]) -> int:
    """Make each path global and print a line for it."""
    options = _parser().parse_args(argv)
    root = root_directory()
    number = _number(root, options.node)
    for path in options.path:
        absolute = Path.cwd() / path
        if options.dry_run:
            copies = cdsl.plan_global_copy(root, absolute, number, force=options.force)
            print(f"~ {absolute} (the copy of node {number})")
            print("\n".join(f"- /{copy.relative_to(root)}" for copy in copies.values()))
            continue
        if not options.even_if_used and cdsl.is_cdsl(root, absolute):
            open_files.require_unused(root, [absolute], "stop them first; or --even-if-used")
        cdsl.make_path_global(root, absolute, number, force=options.force)
        print(f"{absolute}: all nodes share that of node {number} now")
    return 0


def _number(root: Path, node: str | None) -> int:
    """Return the number of the node whose copy is kept; a number counts without a table, a name does not."""
    if node is not None and not node.isdecimal():
        return configuration.load_cluster(root).find(node).number
    number = configuration.this_node_number(root) if node is None else int(node)
    if number is None:
        raise Error(
            "/run/ssi/nodenum: this machine is not a node of a running cluster",
            hint="specify the node whose copy is kept: --node NODE",
        )
    return number
