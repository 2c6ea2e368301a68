"""Checks of the addresses and names that a network card has; each returns the canonical form."""

from __future__ import annotations

import re
from ipaddress import AddressValueError, IPv4Address

from openssi.core.errors import Error

ETHERNET_MTU = 1500  # RFC 894
# The lengths of the groups of digits: Linux and Windows; labels; Cisco and Huawei; HP; and after the ARP type 01,
# as in pxelinux's BOOTIF and in DHCP's client identifiers.
_MAC_GROUPS = ([2] * 6, [12], [4] * 3, [6] * 2)
_TYPED_MAC_GROUPS = ([2] * 7, [14], [4, 4, 4, 2])
_MAC_SEPARATOR = "[-:. \u00a0\u2010-\u2015]"  # word processors make dashes of hyphens
# Linux takes more (dev_valid_name), but ifupdown, dnsmasq and a boot menu's line do not.
_INTERFACE = re.compile(r"[A-Za-z0-9_.:@-]{1,15}")


class AddressError(Error, ValueError):
    """The text is not such an address or name; a ValueError for the checks of tables, settings and prompts."""


def find_mac(text: str) -> str | None:
    """Return ``text`` in lower case with colons if it is six bytes in a usual spelling of a MAC; None otherwise."""
    groups = re.split(_MAC_SEPARATOR, text.strip().lower().removeprefix("0x"))
    # BSD and macOS drop every leading zero. Where another pair has one, a single digit is a slip.
    if len(groups) == 6 and all(re.fullmatch("0|[1-9a-f][0-9a-f]?", group) for group in groups):
        groups = [group.zfill(2) for group in groups]
    lengths, digits = [len(group) for group in groups], "".join(groups)
    typed = lengths in _TYPED_MAC_GROUPS and digits.startswith("01")
    if not (typed or lengths in _MAC_GROUPS) or not re.fullmatch("[0-9a-f]+", digits):
        return None
    return bytes.fromhex(digits[-12:]).hex(":")


def parse_mac(text: str) -> str:
    """Return the MAC ``text``, in any spelling that find_mac() knows, in lower case with colons.

    Raises AddressError if it is not a MAC, or not a card's own: a multicast or null address.
    """
    mac = find_mac(text)
    if mac is None:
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
