"""Every network driver of Debian's kernels: alone in the list, it comes with all that brings its card up, by the kernel's own tables."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.tools import ROOT, needs

from openssi.initrd import drivers, selection
from openssi.kernel import network_drivers
from openssi.kernel.modinfo_cache import ModinfoCache
from openssi.kernel.modules import Modules, find_kernel_modules
from openssi_build.boot import qualified_kernels
from openssi_build.project import Project
from openssi_build.settings import Settings

pytestmark = pytest.mark.integration

# Buses whose devices are there before any module is loaded, in Debian's kernels.
AT_POWER_ON = {"acpi*", "eisa", "of", "pci", "platform", "pnp", "xen"}
# By bus: the modules one of which must be loaded, by a device of its own, before the bus has devices.
MAKERS = {
    "auxiliary": {"mlx4_core", "mlx5_core", "ice"},
    "pcmcia": {"yenta_socket"},
    "tbsvc": {"thunderbolt"},
    "usb": {"xhci_pci"},
    "vmbus": {"hv_vmbus"},
    "virtio": {"virtio_mmio"},
}
# A modem's, and the other end of a virtual card.
NO_CARDS = {"mhi_net", "xen_netback"}
# By a module that a driver needs: the directories of which initramfs-tools 0.148 (MODULES=netboot, auto_add_modules in hook-functions)
# and dracut 106 (kernel-modules and kernel-network-modules) include all modules, whatever the card; and those that they leave out.
PEERS = {
    "libphy": ("kernel/drivers/net/phy/", "kernel/drivers/net/mdio/"),
    "usbcore": ("kernel/drivers/usb/host/",),
    "pci_hyperv_intf": ("kernel/drivers/pci/controller/",),
}
PEERS_LEAVE_OUT = {"sl811_cs", "sl811_hcd"}
# A controller of disks.
NOT_FOR_CARDS = {"vmd"}
# Where these cards are, PCI is a bus of Hyper-V.
ON_HYPERV = {"mana", "mlx5_core"}


class TableOfAliases(ModinfoCache):
    """The aliases of modules.alias: reading every module would take a minute."""

    def __init__(self, kernel: Modules) -> None:
        super().__init__(kernel, None)
        self.aliases: dict[str, list[str]] = {}
        for line in (kernel.directory / "modules.alias").read_text().splitlines():
            word, pattern, name = line.split()[:3]
            if word == "alias":
                self.aliases.setdefault(name, []).append(pattern)

    def read_field(self, name: str, field: str) -> list[str]:
        """Return the aliases of module ``name``."""
        assert field == "alias"
        return self.aliases.get(name, [])

    def buses(self, name: str) -> set[str]:
        """Return the buses with devices for module ``name``."""
        return {alias.partition(":")[0] for alias in self.read_field(name, "alias") if ":" in alias}


@pytest.fixture(scope="module", params=["trixie-amd64", "trixie-cloud-amd64"])
def kernel(
    request: pytest.FixtureRequest, root: Path, cache: Path, tmp_path_factory: pytest.TempPathFactory
) -> Modules:
    """A kernel of Debian, held by a tree of the test's own."""
    needs("depmod")
    top = tmp_path_factory.mktemp("tree")
    (top / "kernels").symlink_to(root / "kernels")
    held = qualified_kernels.fetch_kernel(Project(top, cache, Settings()), request.param)
    return find_kernel_modules(held.tree, held.abi)


def test_the_shipped_list_makes_an_image_for_each_kernel(kernel: Modules) -> None:
    chosen = drivers.choose_drivers(drivers.read_driver_list(ROOT / "initrd/modules.default"), kernel)
    assert {"virtio_net", "hv_vmbus"} <= selection.select_modules(kernel, chosen, TableOfAliases(kernel)).why.keys()


def _loaded(image: dict[str, str], kernel: Modules, table: TableOfAliases) -> set[str]:
    """Return the modules of ``image`` that devices load, one bus after the other, and those that they need."""
    buses, loaded = set(AT_POWER_ON), set[str]()
    while True:
        found = {name for name in image if table.buses(name) & buses}
        now = loaded.union(kernel.closure(found))
        buses |= {bus for bus, makers in MAKERS.items() if makers & now}
        if now == loaded:
            return loaded
        loaded = now


def _rows(kernel: Modules, table: TableOfAliases) -> Iterator[tuple[str, dict[str, str], set[str]]]:
    """Yield each driver of a card with the modules of its image and those of them that are loaded."""
    for name in sorted(kernel.dependencies):
        if name not in NO_CARDS and network_drivers.is_for_cards(kernel, name) and table.buses(name) - {"devname"}:
            chosen = drivers.choose_drivers(drivers.parse_driver_list(name, "list"), kernel)
            image = selection.select_modules(kernel, chosen, table).why
            yield name, image, _loaded(image, kernel, table)


def _kinds(image: dict[str, str]) -> str:
    """Return the kinds of partners in ``image``, by the reason for each: "PHY driver: …", "usb controller, for …"."""
    reasons = {reason for reason in image.values() if not reason.startswith(("needed by", "the driver list", "every"))}
    return ", ".join(sorted({re.split(r":|, for| of ", reason)[0] for reason in reasons}))


def _documented() -> dict[str, tuple[str, str]]:
    """Return buses and partners by driver, from the table for developers."""
    text = (ROOT / "docs/dev/network-drivers.md").read_text()
    rows = [[cell.strip() for cell in line.split("|")[1:4]] for line in text.splitlines() if line.startswith("| ")]
    return {name: (buses, partners) for buses, partners, names in rows[1:] for name in names.split()}


def test_every_driver_is_loaded_and_has_beside_it_what_initramfs_tools_and_dracut_include(kernel: Modules) -> None:
    table = TableOfAliases(kernel)
    rows = {}
    for name, image, loaded in _rows(kernel, table):
        assert name in loaded
        rows[name] = (", ".join(sorted(table.buses(name))), _kinds(image))
        needed = kernel.closure([name])
        for core in PEERS.keys() & set(needed):
            theirs = {module for directory in PEERS[core] for module in kernel.list_directory(directory)}
            theirs = {module for module in theirs if table.buses(module)} - PEERS_LEAVE_OUT - NOT_FOR_CARDS
            assert theirs <= image.keys(), name
        assert name not in ON_HYPERV or {"hv_vmbus", "pci_hyperv"} <= image.keys()
    assert len(rows) > 10
    documented = _documented()
    assert rows == {name: row for name, row in documented.items() if name in rows or "cloud" not in kernel.version}
