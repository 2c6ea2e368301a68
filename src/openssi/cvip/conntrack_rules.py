"""The director's nftables table, which keeps a stateful firewall from dropping the CVIP's packets as invalid.

ip_vs discards the conntrack entry of each packet that it balances. So conntrack knows no such connection, and calls invalid what
cannot begin one: a client's FIN or RST, an ICMP error, and a real server's SYN-ACK that comes to or through the director.

The chain runs after conntrack, where ``notrack`` changes only packets that have no entry: they become untracked, and meet the
firewall's rules for ports. NAT and ports that are not balanced keep their state. The rules have no ``ct`` expression, which would
start conntrack on a director without a firewall.
"""

from __future__ import annotations

from collections.abc import Callable

from openssi.core import run
from openssi.core.errors import Error

TABLE = "ip openssi-cvip"
_REMOVAL = f"table {TABLE}\ndelete table {TABLE}\n"  # of a table that may not exist


def format_rules(address: str) -> str:
    """Return the input of nft(8) that replaces the table by the one for the CVIP ``address``."""
    return f"""{_REMOVAL}table {TABLE} {{
    chain prerouting {{
        type filter hook prerouting priority mangle;
        ip daddr {address} tcp flags & (fin | rst) != 0 notrack
        ip daddr {address} icmp type destination-unreachable notrack
        ip saddr {address} ip protocol tcp notrack
    }}
}}
"""


def _has_rules(address: str) -> bool:
    """Return True if this node's kernel has the rules for the CVIP ``address``; Error without nft."""
    listing = run.run_status(["nft", "list", "table", *TABLE.split()], timeout=run.PATIENCE_S)[1]
    return f"ip daddr {address} ".encode() in listing


class ConntrackRules:
    """The table for the CVIP ``address`` on this node; ``say`` gets a line if it was lost, or cannot be loaded."""

    def __init__(self, address: str, say: Callable[[str], None]) -> None:
        self._address, self._say = address, say
        self._loaded = False
        self._problem = ""

    def keep(self, *, wanted: bool) -> None:
        """Load the table if it is ``wanted`` and missing, as after ``nft flush ruleset``; remove it if it is wanted no longer."""
        try:
            if wanted == self._loaded and (not wanted or _has_rules(self._address)):
                return
            rules = format_rules(self._address) if wanted else _REMOVAL
            run.run(["nft", "--file", "-"], input=rules.encode(), timeout=run.PATIENCE_S)
        except Error as problem:  # the CVIP works without it where there is no firewall
            if str(problem) != self._problem:
                self._say(f"nftables table {TABLE}: {problem}")
            self._problem = str(problem)
            return
        if wanted and self._loaded:
            self._say(f"nftables table {TABLE}: removed by another program, and loaded again")
        self._loaded, self._problem = wanted, ""
