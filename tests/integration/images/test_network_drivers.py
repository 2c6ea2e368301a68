"""Every network driver of Debian's kernels: alone in the list, it comes with all that brings its card up, by the kernel's own tables."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from support.images.initrd_peers import list_peer_modules
from support.tools import ROOT, exhaustive_except, needs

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
# By a module that a driver needs: the kind of partners that must come with it.
NEEDS = {"libphy": "PHY driver", "usbcore": "usb controller", "pci_hyperv_intf": "PCI on Hyper-V"}
# Where these cards are, PCI is a bus of Hyper-V.
ON_HYPERV = {"mana", "mlx5_core"}

Images = dict[str, dict[str, str]]  # by driver: the reason for each module of its image
Row = tuple[str, ...]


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


@pytest.fixture(scope="module", params=exhaustive_except(["trixie-amd64", "trixie-cloud-amd64"], "trixie-amd64"))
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


def _images(kernel: Modules, table: TableOfAliases) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield each driver of a card with the modules of its image and the reason for each."""
    for name in sorted(kernel.dependencies):
        if name not in NO_CARDS and network_drivers.is_for_cards(kernel, name) and table.buses(name) - {"devname"}:
            chosen = drivers.choose_drivers(drivers.parse_driver_list(name, "list"), kernel)
            yield name, selection.select_modules(kernel, chosen, table).why


def _partners(images: Iterable[dict[str, str]]) -> dict[str, set[str]]:
    """Return the partners in ``images`` by their kind, which begins the reason: "PHY driver: …", "usb controller, for …"."""
    partners: dict[str, set[str]] = {}
    for image in images:
        for name, reason in image.items():
            if not reason.startswith((selection.NEEDED_BY, "the driver list", "every")):
                partners.setdefault(re.split(r":|, for| of ", reason)[0], set()).add(name)
    return partners


def _when(name: str, image: dict[str, str], table: TableOfAliases) -> str:
    """Return when a device can load module ``name`` of ``image``."""
    if table.buses(name) & AT_POWER_ON:
        return "at the start"
    makers = {maker for bus in table.buses(name) for maker in MAKERS.get(bus, ()) if maker in image}
    return f"after {_words(makers)}" if makers else "after the NIC's driver"


def _words(names: Iterable[str]) -> str:
    return " ".join(sorted(names))


def _driver_rows(images: Images, table: TableOfAliases) -> set[Row]:
    classes: dict[Row, set[str]] = {}
    for name, image in images.items():
        key = (", ".join(sorted(table.buses(name))), ", ".join(sorted(_partners([image]))), _when(name, image, table))
        classes.setdefault(key, set()).add(name)
    return {(*key, _words(names)) for key, names in classes.items()}


def _partner_rows(images: Images, table: TableOfAliases) -> set[Row]:
    classes: dict[Row, set[str]] = {}
    for kind, names in _partners(images.values()).items():
        for name in names:
            image = next(image for image in images.values() if name in image)
            classes.setdefault((kind, _when(name, image, table)), set()).add(name)
    return {(*key, _words(names)) for key, names in classes.items()}


def _peer_rows(kernel: Modules, images: Images, table: TableOfAliases, peers: dict[str, set[str]]) -> set[Row]:
    """Return, for each peer, the drivers and partners that it lacks, and the drivers of cards and controllers that we lack."""

    def subsystem(name: str) -> str:
        return "/".join(kernel.dependencies[name][0].split("/")[1:3])

    ours = set(images).union(*_partners(images.values()).values())
    included = {name for image in images.values() for name in image}
    rows = set[Row]()
    for peer, theirs in peers.items():
        more = {
            name
            for name in theirs - included
            if subsystem(name) in set(map(subsystem, ours))
            and (
                table.buses(name) - {"devname"} if subsystem(name) == "drivers/net" else table.buses(name) & AT_POWER_ON
            )
        }
        rows.add((peer, _words(ours - theirs), _words(more)))
    return rows


def _documented(heading: str, kernel: Modules) -> set[Row]:
    """Return the rows for ``kernel`` of the table below ``heading`` in the page for developers, without their first cell."""
    text = (ROOT / "docs/dev/network-drivers.md").read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    start = "| cloud |" if "cloud" in kernel.version else "| amd64 |"
    return {
        tuple(cell.strip() for cell in line.split("|")[2:-1]) for line in text.splitlines() if line.startswith(start)
    }


def test_every_driver_is_loaded_and_has_the_partners_that_the_page_says(kernel: Modules) -> None:
    table = TableOfAliases(kernel)
    images = dict(_images(kernel, table))
    partners = _partners(images.values())
    for name, image in images.items():
        assert name in _loaded(image, kernel, table)
        for core in NEEDS.keys() & set(kernel.closure([name])):
            assert partners[NEEDS[core]] <= image.keys(), name
        assert name not in ON_HYPERV or {"hv_vmbus", "pci_hyperv"} <= image.keys()
    assert len(images) > 10
    assert _driver_rows(images, table) == _documented("Drivers", kernel)
    assert _partner_rows(images, table) == _documented("Partners", kernel)


@pytest.mark.exhaustive
def test_mkinitramfs_and_dracut_differ_from_us_only_as_the_page_says(kernel: Modules, project: Project) -> None:
    table = TableOfAliases(kernel)
    rows = _peer_rows(kernel, dict(_images(kernel, table)), table, list_peer_modules(project, kernel))
    assert rows == _documented("Beside mkinitramfs and dracut", kernel)
