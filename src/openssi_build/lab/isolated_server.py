"""A boot server and one machine on a network of their own: dnsmasq and HTTP as nodes have them, in a namespace."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from openssi.core import files
from openssi.core.qemu import Machine
from openssi.netboot import dhcp
from openssi.netboot.network import NetbootNode, Network
from openssi.netboot.tftp_tree import template_directory

TAP = "t0"
CARD = "card"
# The tap is the server's interface: all packets of the machine arrive there, and nowhere else.
_SCRIPT = """
set -e
ip link set lo up
if [ -z "$CARD" ]; then
    ip tuntap add dev "$TAP" mode tap
else
    ip link add "$TAP" type veth peer name "$CARD"
    ip link set "$CARD" up
fi
ip address add "$ADDRESS" dev "$TAP"
[ ! -d /proc/sys/net/ipv6 ] || ip -6 address add "$ULA/64" dev "$TAP" nodad
ip link set "$TAP" up
[ -z "$HTTP" ] || busybox httpd -f -p "$HTTP" -c "$HTTPD" -h "$TREE" &
# -d: in a user namespace dnsmasq can't change its group
dnsmasq -d --conf-file="$CONFIGURATION" >"$LOG" 2>&1 &
exec "$@"
"""


@dataclass(frozen=True)
class BootServer:
    """A server of ``tree`` for the machines of ``on``, whose interface must be ``t0``; its own files lie in ``directory``."""

    on: Network
    tree: Path
    directory: Path

    @property
    def log(self) -> Path:
        """The log of dnsmasq."""
        return self.directory / "dnsmasq.log"

    @property
    def leases(self) -> Path:
        """The lease file of dnsmasq."""
        return self.directory / "leases"

    def prepare(self, nodes: Sequence[NetbootNode], *, bios: str = "", ipxe: bool = True) -> None:
        """Write dnsmasq's configuration and the nodes' entries."""
        self.directory.mkdir(parents=True, exist_ok=True)
        hosts = self.directory / "hosts"
        places = dhcp.DnsmasqPaths(self.tree, hosts, self.leases)
        dhcp.write_dhcp_hosts(hosts, nodes)
        text = dhcp.dnsmasq_config(self.on, places, bios=bios, ipxe=ipxe)
        files.write_if_changed(self.directory / "dnsmasq.conf", text)

    def command(self, argv: Sequence[str | os.PathLike[str]]) -> list[str | os.PathLike[str]]:
        """Return the command that runs ``argv`` (qemu with netdev_words()) beside the server, as root or as any user."""
        return self._command(argv, "")

    def cable_command(self, argv: Sequence[str | os.PathLike[str]]) -> list[str | os.PathLike[str]]:
        """Return the command that runs ``argv`` with the interface CARD at the other end of the server's cable; both end together."""
        return ["unshare", "--map-root-user", "--pid", "--kill-child", *self._command(argv, CARD)]

    def _command(self, argv: Sequence[str | os.PathLike[str]], card: str) -> list[str | os.PathLike[str]]:
        environment = {
            "CARD": card,
            "TAP": TAP,
            "ADDRESS": f"{self.on.address}/{self.on.prefix}",
            "ULA": self.on.ula,
            "HTTP": self.on.http_server if self.on.http else "",
            "HTTPD": str(template_directory() / "httpd.conf"),
            "TREE": str(self.tree),
            "CONFIGURATION": str(self.directory / "dnsmasq.conf"),
            "LOG": str(self.log),
        }
        words = [f"{name}={value}" for name, value in environment.items()]
        return ["unshare", "--map-root-user", "--net", "env", *words, "sh", "-c", _SCRIPT, "server", *argv]

    def machine(self, name: str, argv: Sequence[str | os.PathLike[str]]) -> Machine:
        """Return the machine that boots from this server by the qemu command ``argv``."""
        return Machine(name, self.command(argv), self.directory)


def netdev_words() -> list[str]:
    """Return qemu's options for the cable to the server; the card needs netdev=net."""
    return ["-netdev", f"tap,id=net,ifname={TAP},script=no,downscript=no"]
