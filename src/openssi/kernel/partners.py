"""Drivers in two parts: the modules beside a driver without which its card or disk never appears, or has no link.

modules.dep names what a module needs to load, not what its device needs to work: a driver for the controller of its bus, for its PHY, for
the network interface on an auxiliary bus, or for the disks of a controller. The buses in the aliases of the modules, and the kernel's
directories, identify these.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from openssi.kernel.modules import Modules

# By bus, as aliases begin: the directory with the drivers of its controllers.
_CONTROLLERS = {
    "ieee1394": "kernel/drivers/firewire/",
    "pci": "kernel/drivers/pci/controller/",
    "pcmcia": "kernel/drivers/pcmcia/",
    "usb": "kernel/drivers/usb/host/",
    "virtio": "kernel/drivers/virtio/",
}
# Buses whose devices the firmware or the board describes; a controller on another one needs a controller itself.
_ROOTS = frozenset({"acpi*", "of", "pci"})
# On Hyper-V, PCI is a bus behind its own: for Microsoft's cards, and for drivers that read their settings through it.
_HYPERV = "pci_hyperv"
_HYPERV_SETTINGS = "pci_hyperv_intf"
_MICROSOFT = "pci:v00001414"
# A CardBus card is a PCI device behind a PCMCIA controller: only the name of a driver says that it has no other cards.
_CARDBUS = "_cb"
_PHY_LIBRARY = "libphy"
# By a module that drivers need: the directory or file with the drivers of the devices behind it, and the reason to include them.
_BEHIND = {
    _PHY_LIBRARY: ("kernel/drivers/net/phy/", "PHY driver: all are included, as by MODULES=netboot"),
    "ipmi_msghandler": ("kernel/drivers/char/ipmi/", "interface to the BMC"),
    "scsi_mod": ("kernel/drivers/scsi/sd_mod.ko", "disks of a SCSI, SATA or USB controller"),
}
_NETWORK = "kernel/drivers/net/"

Aliases = Callable[[str], Sequence[str]]


def find_partners(kernel: Modules, names: Iterable[str], aliases: Aliases) -> Iterator[tuple[str, str]]:
    """Yield each partner of the modules ``names`` of ``kernel``, with the reason; ``aliases`` returns those of a module."""
    buses: dict[str, str] = {}
    needed: set[str] = set()
    for name in names:
        buses.setdefault("pcmcia" if name.endswith(_CARDBUS) else _only_bus(aliases(name)), name)
        for driver in kernel.find_replacements(name, aliases(name)):
            yield driver, f"in place of {name}, by modprobe.d"
        only_microsoft = aliases(name) and all(alias.startswith(_MICROSOFT) for alias in aliases(name))
        if _HYPERV in kernel.dependencies and (name == _HYPERV_SETTINGS or only_microsoft):
            yield _HYPERV, f"PCI on Hyper-V, for {name}"
        if name in _BEHIND:
            needed.add(name)
        elif _PHY_LIBRARY in kernel.builtin and _is_for_ethernet(kernel, name):
            needed.add(_PHY_LIBRARY)
        for driver in kernel.auxiliary_drivers.get(name, ()):
            # Not the InfiniBand driver of the same card. Modules from elsewhere (updates/) have no such directories.
            if kernel.dependencies[driver][0].startswith(_NETWORK) or not kernel.dependencies[driver][0].startswith(
                "kernel/"
            ):
                yield driver, f"network interface of {name}"
    for bus in sorted(buses.keys() & _CONTROLLERS.keys()):
        for module in kernel.list_directory(_CONTROLLERS[bus]):
            if _buses(aliases(module)) & _ROOTS - {bus}:
                yield module, f"{bus} controller, for {buses[bus]}"
    for path, reason in (_BEHIND[name] for name in sorted(needed)):  # no table tells which of them a machine has
        for module in kernel.list_directory(path):
            if aliases(module):
                yield module, reason


def _buses(aliases: Sequence[str]) -> set[str]:
    return {alias.partition(":")[0] for alias in aliases if ":" in alias}


def _only_bus(aliases: Sequence[str]) -> str:
    """Return the bus on which all devices with ``aliases`` appear, or an empty string if there are several or none."""
    buses = _buses(aliases)
    return buses.pop() if len(buses) == 1 else ""


def _is_for_ethernet(kernel: Modules, name: str) -> bool:
    return kernel.dependencies[name][0].startswith((f"{_NETWORK}ethernet/", f"{_NETWORK}usb/"))
