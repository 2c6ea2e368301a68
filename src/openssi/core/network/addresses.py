"""Checks of the addresses and names that a network card has; each returns the canonical form."""

from __future__ import annotations

import re
from ipaddress import AddressValueError, IPv4Address

from openssi.core.errors import Error

ETHERNET_MTU = 1500  # RFC 894
_MAC = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")
# Linux takes more (dev_valid_name), but ifupdown, dnsmasq and a boot menu's line do not.
_INTERFACE = re.compile(r"[A-Za-z0-9_.:@-]{1,15}")


class AddressError(Error, ValueError):
    """The text is not such an address or name; a ValueError for the checks of tables, settings and prompts."""


def parse_mac(text: str) -> str:
    """Return the MAC ``text`` (hex pairs, any case, between colons or dashes) in lower case with colons.

    Raises AddressError if it is not a MAC, or not a card's own: a multicast or null address.
    """
    mac = text.strip().lower().replace("-", ":")
    if not _MAC.fullmatch(mac):
        raise AddressError(f"MAC '{text}': expected six hex pairs such as 52:54:00:12:34:56")
    if int(mac[:2], 16) & 1 or mac == "00:00:00:00:00:00":
        raise AddressError(f"MAC '{text}': a multicast or null address; expected a NIC's own, as ip link prints it")
    return mac


def parse_macs(text: str) -> str:
    """Return the MACs ``text``, separated by commas, each as by parse_mac() and none twice."""
    macs = [parse_mac(mac) for mac in text.split(",")]
    if len(set(macs)) != len(macs):
        raise AddressError(f"MAC '{text}': the same one twice")
    return ",".join(macs)


def boot_entry_name(text: str) -> str:
    """Return the name that pxelinux requests for the MAC ``text``: ARP type 01 (Ethernet), dashes, lower case."""
    return "01-" + parse_mac(text).replace(":", "-")


def parse_ipv4(text: str) -> str:
    """Return the IPv4 address ``text``; raises AddressError unless a machine can have it."""
    try:
        address = IPv4Address(text)
    except AddressValueError:
        raise AddressError(f"address '{text}': expected four numbers such as 10.0.0.2") from None
    if address.is_loopback or address.is_multicast or address.is_unspecified or address.is_reserved:
        raise AddressError(f"address '{text}': no machine can have it")
    return str(address)


def parse_interface(text: str) -> str:
    """Return the name ``text`` of a network interface; raises AddressError if it is not valid."""
    if not _INTERFACE.fullmatch(text):
        raise AddressError(f"interface '{text}': expected a name such as eth1")
    return text
