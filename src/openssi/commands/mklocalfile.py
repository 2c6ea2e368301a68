"""mklocalfile: give each node its own copy of a file or directory."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from openssi.cluster.cdsl import cdsl
from openssi.cluster.config import configuration
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core.errors import Error

_LOOK_S = 30.0  # by then a node has looked by itself


def _parser() -> Parser:
    parser = make_parser("mklocalfile", "Give each node its own copy of a file or directory.", writes=True)
    parser.add_argument("path", metavar="PATH", nargs="+", type=Path, help="a file or directory of the shared root")
    return parser


def main(argv: Sequence[str]) -> int:
    """Make each path local and print a line for it."""
    options = _parser().parse_args(argv)
    root = root_directory()
    for path in options.path:
        absolute = Path.cwd() / path
        if options.dry_run:
            print("\n".join(_difference(root, absolute)))
            continue
        numbers = cdsl.make_path_local(root, absolute)
        if numbers:
            print(f"{absolute}: each node has its own now (nodes {', '.join(map(str, numbers))})")
            if sum(link.parent == absolute.parent for link in cdsl.list_cdsls(root, numbers[0])) == 1:
                _watch_directory(root)
        else:
            print(f"{absolute}: each node has its own already")
    return 0


def _watch_directory(root: Path) -> None:
    """Have all nodes that are up look for directories with CDSLs now."""
    if configuration.this_node_number(root) is None:
        return  # before the first boot as a node nothing watches
    from openssi.cluster.membership import node_sets  # they take longer than all else
    from openssi.cluster.remote import parallel_commands  # they take longer than all else

    with suppress(Error):
        living_numbers = node_sets.living_nodes(configuration.load_cluster(root))
        parallel_commands.run_on_nodes(living_numbers, ["systemctl", "try-restart", "openssi-cdsl"], timeout=_LOOK_S)


def _difference(root: Path, path: Path) -> list[str]:
    copies = cdsl.plan_local_copies(root, path)
    if not copies:
        return [f"{path}: each node has its own already"]
    added = [f"+ /{copy.relative_to(root)} (copy of {path})" for copy in copies.values()]
    return [*added, f"~ {path} -> {cdsl.cdsl_target(path)}"]
