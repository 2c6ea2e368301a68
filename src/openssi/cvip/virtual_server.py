"""The table of the kernel's IP Virtual Server on the director: read from /proc/net/ip_vs, changed by ipvsadm(8).

The server is chosen from the client's address and port by a table that depends on the servers, their order and their last weights
that were not 0 (scheduler mh). So every node that may serve a port is in it, also while it does not. Then a new director has the
same table, and sends the packets of open connections where the old one did, once net.ipv4.vs.sloppy_tcp is 1.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from openssi.core import run
from openssi.core.network.listening_sockets import Port
from openssi.cvip.cvip_state import Share, Shares
from openssi.cvip.port_weights import NFS

_TABLE = "proc/net/ip_vs"
_OPTIONS = {
    "sloppy_tcp": "1",  # take over connections that began at another director
    "expire_nodest_conn": "1",  # do not keep clients waiting for a node that is gone
    # With sloppy_tcp any ACK makes an entry. Below amemthresh the kernel drops those that are half open, or have had at most
    # 8 packets and none for a minute (ip_vs_random_dropentry); the next packet of a real connection makes its entry again.
    "drop_entry": "1",
    # Pages that are free or buffers, without the page cache. Half of all: a flood grows for that minute before any is dropped.
    "amemthresh": str(os.sysconf("SC_PHYS_PAGES") // 2),
}
# An idle connection is remembered until its ends ask for each other, after two hours (net.ipv4.tcp_keepalive_time).
_IDLE_S = 7500
_PROTOCOL_OPTIONS = {"tcp": "-t", "udp": "-u"}
# mh-fallback: while a server is drained, its clients get another one. UDP: each packet by itself, so no connection is kept.
_SCHEDULER = "-s mh -b mh-port,mh-fallback"
_SERVICE_OPTIONS = {"tcp": _SCHEDULER, "udp": f"{_SCHEDULER} -o"}


@dataclass(frozen=True)
class RealServer:
    """A server of a port: its weight, and the number of established connections."""

    weight: int
    connections: int = 0


Table = dict[Port, dict[str, RealServer]]  # by the server's address


def parse_table(text: str, address: str) -> Table:
    """Return the services at ``address`` in ``text``, the content of /proc/net/ip_vs, but for that of openssi-nfs.service."""
    table: Table = {}
    servers: dict[str, RealServer] = {}
    ours = False
    for line in text.splitlines():
        words = line.split()
        if words[:1] != ["->"]:  # a service: one of another kind (FWM, IPv6) is not ours
            virtual, port = _parse_endpoint(words[1]) if words[:1] in (["TCP"], ["UDP"]) else ("", 0)
            ours = virtual == address and port != NFS
            if ours:
                servers = table[Port(words[0].lower(), port)] = {}
        elif ours:
            servers[_parse_endpoint(words[1])[0]] = RealServer(int(words[3]), int(words[4]))
    return table


def _parse_endpoint(text: str) -> tuple[str, int]:
    """Return address and port of ``text``, such as 0A000002:0050; no address for one of IPv6, such as [2001:…]:0050."""
    if text.startswith("["):
        return "", 0
    address, _, port = text.partition(":")
    return socket.inet_ntoa(bytes.fromhex(address)), int(port, 16)


def plan_rules(address: str, table: Table, shares: Shares, living: Collection[str], last: Shares) -> list[str]:
    """Return the lines for ``ipvsadm --restore`` that turn ``table``, which was made of the shares ``last``, into ``shares``.

    A server without a share stays, without new connections, while it is ``living`` and has open ones. One that is not living
    is removed while it has open ones, which ends them.
    """
    rules = []
    for port in dict.fromkeys([*shares, *table]):
        service = f"{_PROTOCOL_OPTIONS[port.protocol]} {address}:{port.number}"
        present, targets = table.get(port, {}), dict(shares.get(port, {}))
        for server in [server for server, old in present.items() if old.connections]:
            if server in living:
                targets.setdefault(server, Share(0, 0))
            else:
                targets.pop(server, None)
        if not targets:
            rules.append(f"-D {service}")
            continue
        if port not in table:
            rules.append(f"-A {service} {_SERVICE_OPTIONS[port.protocol]}")
        for server, share in targets.items():
            real = f"{service} -r {server}:{port.number} -g -w"
            # The kernel does not show for which weight it keeps places.
            unsure = share.reserved and not share.weight and share != last.get(port, {}).get(server)
            if server not in present or present[server].weight != share.weight or unsure:
                rules.append(f"{'-e' if server in present else '-a'} {real} {share.weight or share.reserved}")
                if share.reserved and not share.weight:
                    rules.append(f"-e {real} 0")
        rules += [f"-d {service} -r {server}:{port.number}" for server in present if server not in targets]
    return rules


def update_table(root: Path, address: str, shares: Shares, living: Collection[str], last: Shares) -> None:
    """Make the kernel distribute connections to ``address`` as plan_rules() has it; Error if ipvsadm fails."""
    path = root / _TABLE
    table = parse_table(path.read_text(), address) if path.exists() else {}
    if rules := plan_rules(address, table, shares, living, last):
        run.run(["ipvsadm", "--restore"], input="".join(f"{rule}\n" for rule in rules).encode(), timeout=run.PATIENCE_S)


def set_options(root: Path) -> None:
    """Load the kernel's virtual server and set its options; Error if this kernel has none."""
    # the kernel loads its modules when it is asked
    run.run(["ipvsadm", "--set", str(_IDLE_S), "0", "0"], timeout=run.PATIENCE_S)
    for name, value in _OPTIONS.items():
        (root / "proc/sys/net/ipv4/vs" / name).write_text(value)
