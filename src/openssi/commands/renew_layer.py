"""renew-layer: let the HA layer follow an upgrade of its programs and libraries; dpkg calls this after each package."""

from __future__ import annotations

from collections.abc import Sequence

from openssi.cluster.failover import enable
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import run


def _parser() -> Parser:
    return make_parser("renew-layer", "Update the HA runtime with the installed programs and libraries.")


def main(argv: Sequence[str]) -> int:
    """Make the boot images again if the layer was out of date."""
    _parser().parse_args(argv)
    if not (names := enable.renew_layer(root_directory())):
        return 0
    print(f"root failover: each HA node gets {names} when it restarts", flush=True)
    return run.run_interactive(["/usr/lib/openssi/renew-initrds"], has_input=False)
