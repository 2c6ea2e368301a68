"""clustername: print the cluster's name."""

from __future__ import annotations

import json
from collections.abc import Sequence

from openssi.cluster.config import configuration
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core.errors import Error
from openssi.core.text import edited_files


def _parser() -> Parser:
    return make_parser("clustername", "Print the name of the cluster.", reports=True)


def main(argv: Sequence[str]) -> int:
    """Print the cluster's name; Error when it has none."""
    options = _parser().parse_args(argv)
    name = edited_files.read_name(root_directory() / configuration.NAME)
    if not name:
        raise Error(f"/{configuration.NAME}: the cluster has no name", hint="ssi-create asks for it")
    print(json.dumps({"name": name}) if options.json else name)
    return 0
