"""ssi-top: a live view of the nodes, their busiest processes and the last events."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from dataclasses import replace

from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.top import screen, terminal, watching
from openssi.top.choices import PROCESS_ORDERS, Choices
from openssi.top.look import choose_look

_DELAYS_S = (0.1, 3600)


def _parser() -> Parser:
    parser = make_parser(
        "ssi-top",
        "Show the processors, memory and CPU pressure of each node, the busiest processes of all nodes, and the last "
        "events. Keys sort, filter, move, kill and drain; ? lists them.",
        reports=True,
    )
    parser.add_argument("--once", action="store_true", help="print one screen and exit, as without a terminal")
    parser.add_argument(
        "-d", "--delay", metavar="SECONDS", type=float, default=1.0, help="between two screens; default: 1"
    )
    parser.add_argument("--sort", choices=list(PROCESS_ORDERS), default="cpu", help="order of processes; default: cpu")
    parser.add_argument(
        "--filter", metavar="WORDS", default="", help="only processes with this user, command, node or PID"
    )
    parser.add_argument("--ascii", action="store_true", help="draw with ASCII characters only")
    return parser


def main(argv: Sequence[str]) -> int:
    """Show the cluster until the user quits, or print it once; Error if this is no node, or membership does not run."""
    parser = _parser()
    options = parser.parse_args(argv)
    if not _DELAYS_S[0] <= options.delay <= _DELAYS_S[1]:
        parser.error(f"--delay {options.delay:g}: expected {_DELAYS_S[0]} to {_DELAYS_S[1]} seconds")
    choices = Choices(process_order=options.sort, filter=options.filter)
    look = choose_look(is_terminal=os.isatty(terminal.OUTPUT), ascii_only=options.ascii)
    if look.styles and os.isatty(terminal.INPUT) and not (options.once or options.json):
        return watching.LiveView(root_directory(), choices, look, options.delay).watch()
    snapshot = watching.watch_once(root_directory())
    if options.json:
        print(json.dumps(replace(snapshot, processes=choices.list_processes(snapshot)).as_json()))
    else:
        print("\n".join(screen.draw_screen(snapshot, choices, look, terminal.measure_terminal(), is_live=False)))
    return 0
