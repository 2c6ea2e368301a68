"""mklocalfile: give each node its own copy of a file or directory."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from openssi.cluster.cdsl import cdsl
from openssi.cluster.state import open_files, splitting
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core.errors import Error


def _parser() -> Parser:
    parser = make_parser("mklocalfile", "Give each node its own copy of a file or directory.", writes=True)
    parser.add_argument("--even-if-used", action="store_true", help="go on though processes have it open")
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
        if not options.even_if_used and cdsl.plan_local_copies(root, absolute):
            open_files.require_unused(root, [absolute], "stop them first; or --even-if-used")
        numbers = cdsl.make_path_local(root, absolute)
        print(splitting.describe_split(absolute, numbers))
        if numbers and sum(link.parent == absolute.parent for link in cdsl.list_cdsls(root, numbers[0])) == 1:
            with suppress(Error):
                splitting.watch_new_links(root)
    return 0


def _difference(root: Path, path: Path) -> list[str]:
    copies = cdsl.plan_local_copies(root, path)
    if not copies:
        return [f"{path}: each node has its own already"]
    added = [f"+ /{copy.relative_to(root)} (copy of {path})" for copy in copies.values()]
    return [*added, f"~ {path} -> {cdsl.cdsl_target(path)}"]
