"""plain-table: the service rules, or fstab or one of its kin, in the form that the generators read by themselves."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from openssi.cluster.config import fstab, plain_tables, services
from openssi.commands import print_warning, root_directory
from openssi.commands.parsers import Parser, make_parser


def _parser() -> Parser:
    parser = make_parser("plain-table", "Print a table with each set of nodes as numbers between colons.")
    tables = [name.removeprefix("etc/") for name in fstab.TABLES]
    parser.add_argument("table", choices=["services", *tables], help="the service rules, or that file in /etc")
    return parser


def main(argv: Sequence[str]) -> int:
    """Print the table; a faulty line is given to no node, with a warning, so that the others still count at boot."""
    table, root = _parser().parse_args(argv).table, root_directory()
    if table == "services":
        text = "".join(f"{rule.unit} {rule.scope}\n" for rule in services.list_boot_rules(root, print_warning))
    else:
        for fault in plain_tables.list_table_faults(root, f"etc/{table}"):
            print_warning(fault)
        text = plain_tables.read_plain_table(root, f"etc/{table}")
    sys.stdout.buffer.write(text.encode(errors="surrogateescape"))
    return 0
