"""The interconnect from the point of view of a boot server."""

from __future__ import annotations

import ipaddress
from dataclasses import dataclass
from typing import Protocol

from openssi.core.errors import Error
from openssi.core.network.addresses import parse_interface, parse_ipv4

# 80 is left to the services of the cluster. Below 512, so that no client of NFS takes it; not assigned by IANA (334-343).
HTTP_PORT = 338


class NetbootNode(Protocol):
    """The attributes of a node that network boot needs; the rows of clustertab have them."""

    @property
    def number(self) -> int:
        """Its number, 1 to 125."""

    @property
    def ip(self) -> str:
        """Its address on the interconnect."""

    @property
    def mac(self) -> str:
        """The hardware address of its interconnect NIC; of several, separated by commas, any may boot it."""

    @property
    def protocol(self) -> str:
        """``P`` (PXE) or ``E`` (Etherboot)."""


@dataclass(frozen=True)
class Network:
    """The interconnect: this boot server's interface and address, and the addresses leased to machines that are not nodes.

    ``service`` is the address of the shared root's server, which may move to another node. ``arguments`` are parameters
    of every kernel (``console=ttyS0,115200``). With ``http``, loaders that can fetch kernels by HTTP. Without
    ``mtu`` each node has that of its driver.
    """

    interface: str
    address: str
    prefix: int
    service: str
    first: str
    last: str
    arguments: str = ""
    http: bool = True
    mtu: int | None = None

    def __post_init__(self) -> None:
        parse_interface(self.interface)
        if "\n" in self.arguments:
            raise Error("interconnect: kernel arguments: expected one line")
        for name, address in (("address", self.address), ("first", self.first), ("last", self.last)):
            if ipaddress.IPv4Address(parse_ipv4(address)) not in self.subnet:
                raise Error(f"interconnect: {name} {address}: expected an address in {self.subnet}")
        parse_ipv4(self.service)

    @property
    def subnet(self) -> ipaddress.IPv4Network:
        """The network that the server's address and prefix span."""
        try:
            return ipaddress.IPv4Network(f"{parse_ipv4(self.address)}/{self.prefix}", strict=False)
        except ValueError:
            raise Error(f"interconnect: prefix {self.prefix}: expected 1 to 30") from None

    @property
    def http_server(self) -> str:
        """The address and port at which this boot server serves its files by HTTP."""
        return f"{self.address}:{HTTP_PORT}"

    @property
    def ula(self) -> str:
        """An IPv6 address for the server, in RFC 4193's range: without an advertising router, iPXE waits 13 s.

        It contains the number of the subnet, so that two clusters on one switch differ.
        """
        number = int(self.subnet.network_address)
        return str(ipaddress.IPv6Address((0xFD73_7369 << 96) | (number << 64) | 1))


def derive_network(
    interface: str, address: str, *, service: str = "", arguments: str = "", http: bool = True
) -> Network:
    """Return the Network of ``interface`` with ``address`` ("10.1.0.1/24").

    The last quarter of the subnet, or the second quarter if the server is in the last one, is leased to machines that
    are not nodes yet.
    """
    try:
        card = ipaddress.IPv4Interface(address)
    except ValueError:
        raise Error(f"{interface}: address {address!r}: expected ADDRESS/PREFIX such as 10.1.0.1/24") from None
    if not 1 <= card.network.prefixlen <= 29:
        raise Error(f"{interface}: {address}: expected a prefix of 1 to 29: there must be room for nodes")
    first, last = _pool(card)
    return Network(
        interface,
        str(card.ip),
        card.network.prefixlen,
        service or str(card.ip),
        str(first),
        str(last),
        arguments,
        http,
    )


def _pool(card: ipaddress.IPv4Interface) -> tuple[ipaddress.IPv4Address, ipaddress.IPv4Address]:
    """Return the first and last address to lease: at most 256 addresses, never the server's own."""
    start, end = int(card.network.network_address), int(card.network.broadcast_address)
    size = end - start + 1
    low, high = max(start + size * 3 // 4, end - 256), end - 1
    if low <= int(card.ip) <= high:
        low, high = start + size // 4, start + size // 2 - 1
    return ipaddress.IPv4Address(low), ipaddress.IPv4Address(high)


def node_kernel_arguments(node: NetbootNode, boot_network: Network) -> str:
    """Return the kernel parameters that tell the initrd the node's identity and its interconnect."""
    parse_ipv4(node.ip)
    words = [f"ssi.node={node.number}", f"ssi.ip={node.ip}/{boot_network.prefix}", f"ssi.server={boot_network.service}"]
    if boot_network.mtu:  # with ssi.ip= the initrd asks no DHCP
        words.append(f"ssi.mtu={boot_network.mtu}")
    return " ".join(words)
