"""What an interface of this machine is made of, by sysfs: a bridge on a VLAN on a bond of NICs, or a part of that."""

from __future__ import annotations

import re
import socket
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path

from openssi.cluster.config import bond_argument
from openssi.core.errors import Error
from openssi.core.files import read_text_or_empty

_LINKS = "sys/class/net"
_MANUAL = "see README.network-bonding"


@dataclass(frozen=True)
class LinkStack:
    """The ``names`` of its links from the top down, and the values of ssi.bridge=, ssi.vlan= and ssi.bond= that build it."""

    names: tuple[str, ...]
    bridge: str = ""
    vlan: str = ""
    bond: str = ""


def list_port_macs(root: Path, name: str) -> list[str]:
    """Return the own MAC addresses of the NICs under the interface ``name``; none if that is a NIC itself, or absent."""
    link = root / _LINKS / name
    # A port has the address of its bond.
    return [_read(nic / "bonding_slave/perm_hwaddr") or _read(nic / "address") for nic in _nics(link) if nic != link]


def list_link_names(root: Path, name: str) -> list[str]:
    """Return ``name`` and the names of all links between it and its NICs, with these; a bridge's guests are not among them."""
    return [name, *(found for lower in _uplinks(root / _LINKS / name) for found in list_link_names(root, lower.name))]


def read_link_stack(root: Path, name: str) -> LinkStack:
    """Return the stack of the interface ``name``, a NIC if it is absent; Error if the initrd cannot build it."""
    link, values = root / _LINKS / name, {}
    for kind, describe in (("bridge", _describe_bridge), ("vlan", _describe_vlan)):
        if _kind(link) == kind:
            values[kind] = describe(root, link)
            link = _only_uplink(link)
    nics = [link] if link.exists() else []
    if _kind(link) == "bond":
        values["bond"] = _describe_bond(link)
        nics = _uplinks(link) or nics
    for odd in (nic for nic in nics if not _is_nic(nic)):
        raise Error(
            f"interface {odd.name}: an HA node cannot build it at boot: "
            "expected NICs, then at most a bond, a VLAN and a Linux bridge, in this order",
            hint=f"rebuild the interconnect from these; {_MANUAL}",
        )
    return LinkStack(tuple(list_link_names(root, name)), **values)


def list_routes(root: Path, name: str) -> Iterator[tuple[IPv4Network, str]]:
    """Yield network and router of each route on the interface ``name``; an attached network has no router.

    A route by a router and with a metric is left out: it stands back for one on another interface.
    """
    for line in read_text_or_empty(root / "proc/net/route").splitlines()[1:]:
        link, network, router, _, _, _, metric, mask, *_ = line.split()
        if link == name and not (int(router, 16) and int(metric)):
            yield IPv4Network(f"{_dotted(network)}/{_dotted(mask)}"), _dotted(router) if int(router, 16) else ""


def _dotted(number: str) -> str:
    return socket.inet_ntoa(int(number, 16).to_bytes(4, sys.byteorder))


def _read(path: Path) -> str:
    return read_text_or_empty(path).strip()


def _kind(link: Path) -> str:
    found = re.search(r"^DEVTYPE=(.*)", _read(link / "uevent"), re.MULTILINE)
    return found[1] if found else ""


def _is_nic(link: Path) -> bool:
    return (link / "device").exists()


def _nics(link: Path) -> list[Path]:
    return [link] if _is_nic(link) else [nic for lower in _uplinks(link) for nic in _nics(lower)]


def _uplinks(link: Path) -> list[Path]:
    """Return the links right under ``link`` that lead to a NIC."""
    lowers = [link.with_name(path.name.removeprefix("lower_")) for path in sorted(link.glob("lower_*"))]
    return [] if _is_nic(link) else [lower for lower in lowers if _nics(lower)]


def _only_uplink(link: Path) -> Path:
    uplinks = _uplinks(link)
    if len(uplinks) != 1:
        raise Error(
            f"interface {link.name}: lies on {', '.join(lower.name for lower in uplinks) or 'no NIC'}: "
            "expected one NIC or bond for root failover",
            hint=f"join several NICs in a bond; {_MANUAL}",
        )
    return uplinks[0]


def _describe_bridge(_: Path, link: Path) -> str:
    if _read(link / "bridge/vlan_filtering") == "1":
        raise Error(
            f"interface {link.name}: an HA node cannot build a VLAN-aware bridge at boot",
            hint=f"give the interconnect a plain bridge on its VLAN; {_MANUAL}",
        )
    return link.name


def _describe_vlan(root: Path, link: Path) -> str:
    path = root / "proc/net/vlan" / link.name
    found = re.search(r"\bVID: (\d+)", _read(path))
    if not found:
        raise Error(f"{path}: expected the ID of that VLAN")
    return found[1]


def _describe_bond(link: Path) -> str:
    # Files with names for their values have the number after the name.
    mode, *_ = _read(link / "bonding/mode").split() or ["unknown"]
    if mode not in bond_argument.MODES:
        raise Error(
            f"interface {link.name}: bonding mode {mode}: expected active-backup or 802.3ad for root failover",
            hint=f"change bond-mode in /etc/network/interfaces, and reboot; {_MANUAL}",
        )
    words = [mode, *([] if link.name == "bond0" else [f"name={link.name}"])]
    for option, default in bond_argument.DRIVER_OPTIONS.items():
        values = _read(link / "bonding" / option).split()
        if option == "arp_ip_target":
            words += [f"{option}=+{address}" for address in values]
        # The initrd's miimon stands in for none: such a bond would keep a port without a cable.
        elif values and values[0] not in (default, "0") and (option != "lacp_rate" or mode == "802.3ad"):
            words.append(f"{option}={values[0]}")
    return ",".join(words)
