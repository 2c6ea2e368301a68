"""The modules beside a driver without which its card does not work."""

from __future__ import annotations

from pathlib import Path

import pytest

from openssi.kernel.modules import Modules, normalize_module_name
from openssi.kernel.partners import find_partners

ALIASES = {
    "net/ethernet/tg3": ["pci:v000014E4d1*"],
    "net/ethernet/mlx4_core": ["pci:v000015B3d1*"],
    "net/ethernet/mlx4_en": ["auxiliary:mlx4_core.eth"],
    "infiniband/mlx4_ib": ["auxiliary:mlx4_core.ib"],
    "net/phy/libphy": [],
    "net/phy/broadcom": ["mdio:0000*"],
    "net/phy/phylink": [],
    "net/usb/r8152": ["usb:v0BDA*"],
    "usb/host/xhci-pci": ["pci:v*d*sv*sd*bc0Csc03i30*"],
    "usb/host/xhci-hcd": [],
    "usb/host/sl811_cs": ["pcmcia:m1*"],
    "virtio/virtio_mmio": ["acpi*:LNRO0005:*"],
    "virtio/virtio_balloon": ["virtio:d00000005v*"],
    "net/virtio_net": ["virtio:d00000001v*"],
    "ssb/ssb": ["pcmcia:m2*", "pci:v000014E4d2*"],
    "net/ethernet/mana": ["pci:v00001414d000000BA*"],
    "net/ethernet/tulip": ["pci:v00001011d9*", "pci:v00001414d1*"],
    "net/ethernet/xircom_cb": ["pci:v0000115Dd3*"],
    "pci/controller/pci-hyperv-intf": [],
    "pci/controller/pci-hyperv": ["vmbus:1df6*"],
    "pcmcia/yenta_socket": ["pci:v*d*sv*sd*bc06sc07i*"],
    "char/ipmi/ipmi_msghandler": [],
    "char/ipmi/ipmi_watchdog": [],
    "char/ipmi/ipmi_si": ["acpi*:IPI0001:*"],
    "scsi/scsi_mod": [],
    "scsi/sd_mod": ["scsi:t-0x00*"],
    "scsi/sr_mod": ["scsi:t-0x05*"],
}


@pytest.fixture
def kernel(tmp_path: Path) -> Modules:
    directory = tmp_path / "6.1-test"
    directory.mkdir()
    (directory / "modules.dep").write_text("".join(f"kernel/drivers/{name}.ko:\n" for name in ALIASES))
    lines = [f"alias {alias} {Path(name).name}" for name, aliases in ALIASES.items() for alias in aliases]
    (directory / "modules.alias").write_text("# aliases\n" + "\n".join(lines) + "\n")
    return Modules(directory)


@pytest.mark.parametrize(
    ("module", "partners"),
    [
        ("mlx4_core", {"mlx4_en": "network interface of mlx4_core"}),
        ("libphy", {"broadcom": "PHY driver: all are included, as by MODULES=netboot"}),
        ("r8152", {"xhci_pci": "usb controller, for r8152"}),
        ("virtio_net", {"virtio_mmio": "virtio controller, for virtio_net"}),
        ("mana", {"pci_hyperv": "PCI on Hyper-V, for mana"}),
        ("pci_hyperv_intf", {"pci_hyperv": "PCI on Hyper-V, for pci_hyperv_intf"}),
        ("ipmi_msghandler", {"ipmi_si": "interface to the BMC"}),  # ipmi_watchdog needs it
        ("scsi_mod", {"sd_mod": "disks of a SCSI, SATA or USB controller"}),
        ("xircom_cb", {"yenta_socket": "pcmcia controller, for xircom_cb"}),
        ("tulip", {}),  # Microsoft sold such cards for any machine
        ("ssb", {}),  # on PCI as well, which is always there
        ("tg3", {}),
    ],
)
def test_a_module_has_the_partners_of_its_devices(module: str, partners: dict[str, str], kernel: Modules) -> None:
    aliases = {normalize_module_name(name): values for name, values in ALIASES.items()}
    assert dict(find_partners(kernel, [module], aliases.__getitem__)) == partners


def test_where_the_kernel_contains_libphy_every_ethernet_driver_may_have_a_phy(kernel: Modules) -> None:
    (kernel.directory / "modules.builtin").write_text("kernel/drivers/net/phy/libphy.ko\n")
    aliases = {normalize_module_name(name): values for name, values in ALIASES.items()}
    assert "broadcom" in dict(find_partners(kernel, ["tg3"], aliases.__getitem__))
    assert "broadcom" not in dict(find_partners(kernel, ["virtio_net"], aliases.__getitem__))


@pytest.mark.parametrize("line", ["alias pci:v000014E4d1* tg3_dkms", "blacklist tg3", "install tg3 /bin/false"])
def test_a_driver_that_modprobe_d_puts_in_the_place_of_a_listed_one_comes_with_it(line: str, kernel: Modules) -> None:
    with (kernel.directory / "modules.dep").open("a") as table:
        table.write("updates/dkms/tg3_dkms.ko:\n")
    with (kernel.directory / "modules.alias").open("a") as table:
        table.write("alias pci:v000014E4d1* tg3_dkms\n")
    configured = Modules(kernel.directory, [line.split()])
    aliases: dict[str, list[str]] = {normalize_module_name(name): [] for name in ALIASES}
    aliases |= {"tg3": ["pci:v000014E4d1*"], "tg3_dkms": ["pci:v000014E4d1*"]}
    assert dict(find_partners(configured, ["tg3"], aliases.__getitem__)) == {
        "tg3_dkms": "in place of tg3, by modprobe.d"
    }
    assert dict(find_partners(configured, ["tg3_dkms"], aliases.__getitem__)) == {}
