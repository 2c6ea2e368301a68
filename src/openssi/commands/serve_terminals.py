"""serve-terminals: starts one of the terminals' two boot servers, on the interface that this node has in their network."""

from __future__ import annotations

import os
from collections.abc import Sequence
from functools import partial

from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import run
from openssi.core.errors import Error
from openssi.desktop.terminals import boot_server
from openssi.desktop.terminals.settings import FILE, read_terminal_settings


def _parser() -> Parser:
    parser = make_parser("serve-terminals", "Become a boot server of the terminals.")
    parser.add_argument("server", choices=("dnsmasq", "httpd"), help="that for DHCP and TFTP, or that for HTTP")
    return parser


def main(argv: Sequence[str]) -> int:
    """Wait for the interface, then replace this process with the server."""
    server = _parser().parse_args(argv).server
    root = root_directory()
    if (settings := read_terminal_settings(root)) is None:
        raise Error(f"/{FILE}: no such file", hint="ssi-desktop terminals INTERFACE")
    card = boot_server.wait_for_card(settings, partial(print, flush=True))
    if server == "dnsmasq":
        command = boot_server.prepare_dnsmasq(root, settings, card)
    else:
        command = boot_server.httpd_command(root, card)
    if (program := run.find_program(command[0])) is None:
        raise run.missing_program(command[0])
    os.execv(program, command)  # noqa: S606 - systemd's main process must be the server
