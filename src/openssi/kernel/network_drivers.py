"""The network drivers of a kernel: the devices that each drives and the firmware that it requests."""

from __future__ import annotations

import fnmatch
import json
import re
from collections.abc import Iterator
from dataclasses import asdict, dataclass

from openssi.core.errors import Error
from openssi.kernel.card_ids import find_card_id, find_driver_name
from openssi.kernel.firmware import firmware_package
from openssi.kernel.modules import Modules, normalize_module_name

# Directories of kernel/drivers/net whose interfaces no node can boot from.
_OTHERS = ("wireless/", "can/", "phy/", "mdio/", "pcs/", "ieee802154/", "hamradio/", "wan/", "ppp/", "slip/", "team/",
           "bonding/", "wireguard/", "wwan/", "ipvlan/", "netdevsim/", "dsa/", "ovpn/")  # fmt: skip
# Buses without vendors: of virtual machines, of other drivers, and of Thunderbolt.
_VIRTUAL = ("auxiliary", "tbsvc", "virtio", "vmbus", "xen")
_PCI = re.compile(r"pci:v0000([0-9A-F]{4})d0000([0-9A-F]{4})")
_USB = re.compile(r"usb:v([0-9A-F]{4})p([0-9A-F]{4})")


@dataclass(frozen=True)
class NetworkDriver:
    """One network driver. ``ids`` are bus, vendor and device in lower case, such as pci:8086:100e, or the bus alone."""

    module: str
    description: str
    ids: tuple[str, ...]
    firmware: tuple[str, ...]
    packages: tuple[str, ...]  # Debian packages that contain the firmware


def list_network_drivers(kernel: Modules) -> Iterator[NetworkDriver]:
    """Yield the network drivers of ``kernel``, sorted by name."""
    for name in sorted(kernel.dependencies):
        if is_for_cards(kernel, name):
            driver = read_network_driver(kernel, name)
            if driver.ids:
                yield driver


def is_for_cards(kernel: Modules, name: str) -> bool:
    """Return True if module ``name`` may drive a network card that a node can boot with."""
    _, net, below = kernel.dependencies[name][0].partition("drivers/net/")
    return bool(net) and not below.startswith(_OTHERS)


def read_network_driver(kernel: Modules, name: str) -> NetworkDriver:
    """Return the driver that is module ``name`` of ``kernel``."""
    information = kernel.information(name)
    firmware = tuple(dict.fromkeys(information.get("firmware", [])))
    return NetworkDriver(
        module=name,
        description=" ".join(" ".join(information.get("description", [])).split()),
        ids=tuple(dict.fromkeys(id_ for alias in information.get("alias", []) if (id_ := _id(alias)))),
        firmware=firmware,
        packages=tuple(sorted({package for file in firmware if (package := firmware_package(file))})),
    )


def _id(alias: str) -> str:
    if match := _PCI.match(alias):
        return f"pci:{match[1]}:{match[2]}".lower()
    if match := _USB.match(alias):
        return f"usb:{match[1]}:{match[2]}".lower()
    bus = alias.partition(":")[0]
    return bus if bus in _VIRTUAL else ""


def find_network_drivers(kernel: Modules, query: str) -> list[NetworkDriver]:
    """Return the drivers that match ``query``: an id (``8086:100e``), a name or a pattern of names; all if it is empty.

    Lines of lspci, lsusb or the kernel's log stand for the id or driver in them.
    Modules that drive no network card, or a wireless one, are left out.
    """
    if card := find_card_id(query):
        vendor, device = (int(number, 16) for number in card.id.split(":"))
        names = kernel.of_device(vendor, device)
    elif (query := find_driver_name(query)) and not any(letter in query for letter in "*?["):
        match = kernel.find(query)
        names = match.modules if match else ()
    else:
        return [
            driver
            for driver in list_network_drivers(kernel)
            if not query or fnmatch.fnmatchcase(driver.module, normalize_module_name(query))
        ]
    return [read_network_driver(kernel, name) for name in names if is_for_cards(kernel, name)]


def format_network_drivers(kernel: Modules, query: str, *, as_json: bool) -> str:
    """Return the report on the drivers of ``kernel`` that match ``query``, with their ids if there is one; Error if none matches."""
    matches = find_network_drivers(kernel, query)
    if not matches:
        raise Error(f"kernel {kernel.version}: no driver for {query or 'any NIC'}")
    if as_json:
        return json.dumps([asdict(driver) for driver in matches], indent=2)
    lines = []
    for driver in matches:
        lines.append(f"{driver.module:<16} {driver.description}")
        if query:
            lines += [f"  ids: {' '.join(driver.ids) or 'none'}", *(f"  firmware: {name}" for name in driver.firmware)]
        if driver.packages:
            lines.append(f"  firmware package: {' '.join(driver.packages)}")
    return "\n".join(lines)
