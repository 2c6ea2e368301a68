"""`inv nics`: how a network card can boot a node, and its driver in the kernel, read from the packages."""

from __future__ import annotations

import json
import sys
import textwrap
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass

from openssi.core.errors import Error
from openssi.kernel import network_drivers
from openssi.kernel.card_ids import find_card_id
from openssi.kernel.modules import Modules
from openssi.netboot import media
from openssi_build.boot import initrd_images, ipxe_cards, netboot_images, qualified_kernels
from openssi_build.project import Project

# Results of the boot tests in qemu (tests/boot), by id.
TESTED = {
    "8086:100e": "PXE, floppy, USB, CD",
    "8086:10d3": "PXE, floppy",
    "10ec:8139": "PXE, floppy",
    "1022:2000": "PXE, floppy",
    "1af4:1000": "PXE, floppy, UEFI with and without Secure Boot, USB and CD by UEFI",
    "10ec:8029": "PXE, floppy",
    "15ad:07b0": "PXE, floppy",
    "8086:1229": "PXE, floppy",
    "8086:1209": "PXE, floppy",
    "8086:2449": "PXE, floppy",
    "1011:0019": "floppy, up to the kernel only: its driver finds no cable in qemu's card",
}
# The PCI ids of a virtio card, whose driver has an id of the virtio bus.
_VIRTIO = ("1af4:1000", "1af4:1041")


@dataclass(frozen=True)
class NetworkCard:
    """One card: its name in iPXE (empty: iPXE has no driver) and the kernel's modules for it."""

    id: str
    ipxe: str
    modules: tuple[str, ...]
    included: bool  # one of the modules is in the boot image
    name: str = ""

    @property
    def tested(self) -> str:
        """The ways by which a boot test has booted this card; empty: none."""
        return TESTED.get(self.id, "")

    def title(self) -> str:
        """Return the id and the name."""
        return f"{self.id} {self.name or self.ipxe}".rstrip()

    def lines(self) -> list[str]:
        """Return the report lines for this card, without its title."""
        if not self.ipxe and not self.modules:
            return ["  unknown    neither iPXE nor the kernel has a driver for this id: unusable for a node"]
        ways = ["PXE, where the card or the firmware has a boot ROM", "UEFI, where the firmware drives it"]
        if self.ipxe:
            ways.append(f"without one: {media.FLOPPY}, {media.USB}, {media.ISO} (iPXE drives it)")
        if not self.modules:
            driver = "no driver in the kernel: unusable for a node"
        elif self.included:
            driver = f"{', '.join(self.modules)}, in the boot image"
        else:
            driver = f"{', '.join(self.modules)}, not in the boot image: add it to drivers in openssi.toml"
        return [
            *(f"  boots by   {way}" for way in ways),
            f"  driver     {driver}",
            f"  tested     {self.tested or 'by no boot test'}",
        ]


def report_lines(cards: Iterable[NetworkCard]) -> list[str]:
    """Return the report on ``cards``; cards with the same lines share them."""
    alike: dict[tuple[str, ...], list[str]] = {}
    for nic in cards:
        alike.setdefault(tuple(nic.lines()), []).append(nic.title())
    return [line for lines, titles in alike.items() for line in (*_wrapped(titles), *lines)]


def _wrapped(titles: Sequence[str]) -> list[str]:
    return textwrap.wrap(", ".join(titles), 100, break_long_words=False, break_on_hyphens=False)


def match_card_ids(card: str, listing: Iterable[str], ipxe_table: Mapping[str, str], kernel: Modules) -> dict[str, str]:
    """Return the names by id of the cards that ``card`` selects, an id or part of a name; else those of the lines ``listing``.

    Both are in any spelling that openssi.kernel.card_ids knows. Lines about devices that are not network cards are ignored.
    """
    if not card:
        cards = [device for line in listing if (device := find_card_id(line))]
        return {
            device.id: device.name
            for device in cards
            if device.is_network or device.id in ipxe_table or network_drivers.find_network_drivers(kernel, device.id)
        }
    if device := find_card_id(card):
        return {device.id: device.name}
    names = {identifier: "" for identifier, name in ipxe_table.items() if card.lower() in name.lower()}
    for driver in network_drivers.find_network_drivers(kernel, card):
        for identifier in driver.ids:
            bus, _, device_id = identifier.partition(":")
            names |= dict.fromkeys(_VIRTIO if bus == "virtio" else [device_id] if device_id else [], "")
    return dict(sorted(names.items()))


def print_cards(project: Project, card: str, *, as_json: bool = False) -> None:
    """Print the report on the cards that ``card`` selects; without it, on those of ``lspci -nn`` or the like on standard input."""
    listing = [] if card or sys.stdin.isatty() else sys.stdin.readlines()
    if as_json:
        cards = find_cards(project.with_messages_on_stderr(), card, listing)
        project.say(json.dumps([asdict(nic) | {"tested": nic.tested} for nic in cards], indent=2))
        return
    for line in report_lines(find_cards(project, card, listing)):
        project.say(line)


def print_drivers(project: Project, pattern: str, kernel: str, *, as_json: bool = False) -> None:
    """Print the network drivers of kernels/``kernel``.toml that ``pattern`` selects; without it, all."""
    modules = initrd_images.fetch_kernel_modules(project.with_messages_on_stderr() if as_json else project, kernel)
    project.say(network_drivers.format_network_drivers(modules, pattern, as_json=as_json))


def find_cards(project: Project, card: str, listing: Iterable[str]) -> list[NetworkCard]:
    """Return the cards that ``card`` or ``listing`` select; raises Error if none match."""
    first = project.settings.initrd[0]
    loaders = netboot_images.fetch_loaders(project)
    ipxe_table = ipxe_cards.read_ipxe_cards(media.find_medium_parts(loaders.tree, project.platform)["ipxe.efi"])
    kernel = initrd_images.fetch_kernel_modules(project)
    inputs, _ = initrd_images.fetch_initrd_inputs(project, first, qualified_kernels.fetch_kernel(project, first.kernel))
    return describe_cards(
        match_card_ids(card, listing, ipxe_table, kernel),
        ipxe_table,
        kernel,
        set(inputs.chosen.modules),
        card or "stdin",
    )


def describe_cards(
    names: Mapping[str, str], ipxe_table: Mapping[str, str], kernel: Modules, included: Collection[str], where: str
) -> list[NetworkCard]:
    """Return the cards ``names`` (by id); raises Error, beginning with ``where``, if none is an Ethernet card.

    ``ipxe_table`` are the names that iPXE has, ``included`` the modules of the boot image.
    """
    descriptions, others = [], set[str]()
    for identifier, name in names.items():
        modules = tuple(driver.module for driver in network_drivers.find_network_drivers(kernel, identifier))
        vendor, device = (int(part, 16) for part in identifier.split(":"))
        if not modules and (other := kernel.of_device(vendor, device)):
            others.update(other)
            continue
        descriptions.append(
            NetworkCard(
                identifier, ipxe_table.get(identifier, ""), modules, not set(included).isdisjoint(modules), name
            )
        )
    if not descriptions:
        raise Error(
            f"{where}: no Ethernet card" + (f": its driver is {', '.join(sorted(others))}" if others else " found"),
            hint="give an id such as 8086:100e, a driver's name, or: (lspci -nn; lsusb) | inv nics",
        )
    return descriptions
