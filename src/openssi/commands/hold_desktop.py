"""hold-desktop: what xrdp and LightDM start for a login."""

from __future__ import annotations

from collections.abc import Sequence

from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.desktop.session import run_desktop


def _parser() -> Parser:
    parser = make_parser("hold-desktop", "Run this user's desktop, unless he has one on any node.")
    parser.add_argument("session", metavar="COMMAND", nargs="?", help="the session that LightDM names; none for xrdp")
    return parser


def main(argv: Sequence[str]) -> int:
    """Run the session as Debian's xrdp or LightDM would."""
    session = _parser().parse_args(argv).session
    command = ["/etc/X11/Xsession", session] if session else ["/etc/xrdp/startwm.sh"]
    return run_desktop(root_directory(), command, on_screen=bool(session))
