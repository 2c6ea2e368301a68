"""The network links of this machine, as ``ip`` lists them."""

from __future__ import annotations

import json
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv6Address

from openssi.core import run
from openssi.core.errors import Error
from openssi.core.network.addresses import ETHERNET_MTU


@dataclass(frozen=True)
class LinkAddress:
    """An IPv4 address of a link with its prefix; ``dynamic`` is True if it came from DHCP."""

    interface: IPv4Interface
    scope: str
    dynamic: bool


@dataclass(frozen=True)
class NetworkLink:
    """A network link; ``kind`` is the kernel's name of its type: ether, loopback. ``connected`` is False without a cable."""

    name: str
    kind: str
    mac: str
    addresses: tuple[LinkAddress, ...]
    ipv6_addresses: tuple[IPv6Address, ...] = ()
    connected: bool = True
    mtu: int = ETHERNET_MTU


def parse_links(listing: bytes) -> list[NetworkLink]:
    """Return the links in the output of ``ip -json address``; raises Error if it is of another form."""
    try:
        return [
            NetworkLink(
                str(link["ifname"]),
                link.get("link_type", ""),
                link.get("address", ""),
                tuple(
                    LinkAddress(
                        IPv4Interface(f"{entry['local']}/{entry['prefixlen']}"),
                        entry.get("scope", ""),
                        bool(entry.get("dynamic")),
                    )
                    for entry in link.get("addr_info", [])
                    if entry.get("family") == "inet"
                ),
                tuple(
                    IPv6Address(entry["local"]) for entry in link.get("addr_info", []) if entry.get("family") == "inet6"
                ),
                "LOWER_UP" in link.get("flags", []),
                int(link.get("mtu", ETHERNET_MTU)),
            )
            for link in json.loads(listing or b"[]")
            if link  # with a selection, ip prints {} for each other link
        ]
    except (ValueError, TypeError, KeyError, AttributeError) as problem:
        raise Error(f"ip -json address: unexpected output: {problem}") from None


def list_links(*selection: str) -> list[NetworkLink]:
    """Return the links of this machine; ``selection`` are words for ``ip address``, such as ``show to 10.0.0.0/24``."""
    # Without -4, which makes ip leave the MAC out.
    return parse_links(run.output(["ip", "-json", "address", *selection], timeout=run.PATIENCE_S))
