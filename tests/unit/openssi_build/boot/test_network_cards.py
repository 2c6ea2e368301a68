"""Reading the cards that iPXE drives from its binary, and which cards the user means."""

import json
import struct
from collections.abc import Sequence
from pathlib import Path

import pytest
from support.images.module_files import elf
from support.machines import network_boots

from openssi.core.errors import Error
from openssi.kernel.modules import Modules
from openssi_build.boot import ipxe_cards, network_cards
from openssi_build.boot.network_cards import NetworkCard
from openssi_build.project import Project
from openssi_build.settings import Settings

LSPCI = (
    "00:02.0 VGA compatible controller [0300]: Device [1234:1111] (rev 02)\n",
    "00:03.0 Ethernet controller [0200]: Intel Corporation 82540EM Gigabit [8086:100e] (rev 03)\n",
    "00:04.0 Network controller [0280]: Intel Corporation Wi-Fi 6 AX200 [8086:2723] (rev 1a)\n",
)


def binary(*records: tuple[str, int, int]) -> bytes:
    """Return a PE32+ file with one section: names, then a table of PCI ids as iPXE has it."""
    names, table = b"", b""
    for name, vendor, device in records:
        table += struct.pack("<QHHIQ", 0x1000 + len(names), vendor, device, 0, 0)
        names += name.encode() + b"\0"
    names = names.ljust(256, b"\0")
    content = names + table + bytes(64)
    header = b"MZ".ljust(0x3C, b"\0") + struct.pack("<I", 0x40)
    header += b"PE\0\0" + struct.pack("<HHIIIHH", 0x8664, 1, 0, 0, 0, 112, 0) + struct.pack("<H", 0x20B) + bytes(110)
    header += b".data\0\0\0" + struct.pack("<IIII", len(content), 0x1000, len(content), 0x400) + bytes(16)
    return header.ljust(0x400, b"\0") + content


def test_cards_are_read_from_the_tables_of_the_binary(tmp_path: Path) -> None:
    path = tmp_path / "ipxe.efi"
    path.write_bytes(binary(("82540em", 0x8086, 0x100E), ("pcnet32", 0x1022, 0x2000), ("3c509 (EISA)", 0x6D50, 1)))
    assert ipxe_cards.read_ipxe_cards(path) == {"8086:100e": "82540em", "1022:2000": "pcnet32"}


@pytest.mark.parametrize("content", [b"", b"MZ" + bytes(200), binary(("other", 1, 1))])
def test_what_is_no_ipxe_is_refused(content: bytes, tmp_path: Path) -> None:
    path = tmp_path / "x.efi"
    path.write_bytes(content)
    with pytest.raises(Error, match=r"x\.efi"):
        ipxe_cards.read_ipxe_cards(path)


def test_a_card_that_the_image_has_no_driver_for_says_what_to_do() -> None:
    lines = "\n".join(NetworkCard("1022:2000", "pcnet32", ("pcnet32",), included=False).lines())
    assert "etherboot.dsk" in lines
    assert "not in the boot image: add it to drivers" in lines
    assert "no driver in the kernel" in "\n".join(NetworkCard("1:1", "x", (), included=False).lines())


@pytest.fixture
def kernel(tmp_path: Path) -> Modules:
    """A kernel with Ethernet drivers of several buses, a Wi-Fi and a sound driver."""
    drivers = {
        "e1000": ("drivers/net/ethernet/intel/e1000/e1000.ko", ("8086:100e", "8086:100f")),
        "r8152": ("drivers/net/usb/r8152.ko", ("0bda:8153",)),
        "iwlwifi": ("drivers/net/wireless/intel/iwlwifi/iwlwifi.ko", ("8086:2723",)),
        "snd_hda_intel": ("sound/pci/hda/snd-hda-intel.ko", ("8086:2668",)),
        "mlx5_core": ("drivers/net/ethernet/mellanox/mlx5_core.ko", ("15b3:1017", "auxiliary:mlx5_core.eth")),
        "hv_netvsc": ("drivers/net/hyperv/hv_netvsc.ko", ("vmbus:635161f83edfc546913ff2d2f965ed0e",)),
    }
    directory = tmp_path / "6.1-test"
    aliases = ""
    for name, (path, ids) in drivers.items():
        form = "usb:v{}p{}d*dc*dsc*dp*ic*isc*ip*in*" if "/usb/" in path else "pci:v0000{}d0000{}sv*sd*bc*sc*i*"
        devices = [
            identifier
            if identifier.startswith(("auxiliary:", "vmbus:"))
            else form.format(*identifier.upper().split(":"))
            for identifier in ids
        ]
        target = directory / "kernel" / path
        target.parent.mkdir(parents=True)
        target.write_bytes(elf(modinfo_text="".join(f"alias={alias}\0" for alias in devices).encode()))
        aliases += "".join(f"alias {alias} {name}\n" for alias in devices)
    (directory / "modules.dep").write_text("".join(f"kernel/{path}:\n" for path, _ in drivers.values()))
    (directory / "modules.alias").write_text(aliases)
    for table in ("softdep", "symbols", "builtin"):
        (directory / f"modules.{table}").write_text("")
    return Modules(directory)


def report(card: str, kernel: Modules) -> list[str]:
    known = {"8086:100e": "82540em", "168c:0030": "ar9300"}
    return network_cards.report_lines(
        network_cards.describe_cards(
            network_cards.match_card_ids(card, [], known, kernel), known, kernel, {"e1000"}, card
        )
    )


def described(listing: Sequence[str], kernel: Modules) -> dict[str, str]:
    names = network_cards.match_card_ids("", listing, {}, kernel)
    return {card.id: card.name for card in network_cards.describe_cards(names, {}, kernel, (), "stdin")}


def test_of_a_listing_only_ethernet_cards_count(kernel: Modules) -> None:
    assert described(LSPCI, kernel) == {"8086:100e": "Intel Corporation 82540EM Gigabit"}
    lsusb = (
        "Bus 001 Device 001: ID 1d6b:0002 Linux Foundation 2.0 root hub\n",
        "Bus 002 Device 003: ID 0bda:8153 Realtek Semiconductor Corp. RTL8153 Gigabit Ethernet Adapter\n",
    )
    assert described(lsusb, kernel) == {"0bda:8153": "Realtek Semiconductor Corp. RTL8153 Gigabit Ethernet Adapter"}


@pytest.mark.parametrize(("driver", "card"), [("r8152", "0bda:8153"), ("mlx5_core", "15b3:1017")])
def test_a_driver_has_its_cards_on_usb_and_pci(driver: str, card: str, kernel: Modules) -> None:
    assert report(driver, kernel)[0] == card


def test_cards_with_the_same_lines_share_them(kernel: Modules) -> None:
    with_ipxe, *_ = text = report("e1000", kernel)
    assert with_ipxe == "8086:100e 82540em"
    assert [line.split()[0] for line in text if not line.startswith(" ")] == ["8086:100e", "8086:100f"]
    same = [
        NetworkCard(f"8086:{number:04x}", f"card{number}", ("e1000",), included=True)
        for number in range(0x1020, 0x1040)
    ]
    lines = network_cards.report_lines(same)
    assert sum("boots by" in line for line in lines) == 3
    assert len(lines) < 20
    assert all(nic.id in "\n".join(lines) for nic in same)


@pytest.mark.parametrize(
    ("card", "error"),
    [
        ("snd_hda_intel", "snd_hda_intel: no Ethernet card found (give an id"),
        ("zzz", "zzz: no Ethernet card found (give an id"),
        ("iwlwifi", "iwlwifi: no Ethernet card found (give an id"),
        ("hv_netvsc", "hv_netvsc: no Ethernet card found (give an id"),
        ("8086:2723", "8086:2723: no Ethernet card: its driver is iwlwifi (give an id"),
    ],
)
def test_what_is_no_ethernet_card_is_refused(card: str, error: str, kernel: Modules) -> None:
    with pytest.raises(Error) as caught:
        report(card, kernel)
    assert str(caught.value).startswith(error)


def test_an_id_that_nobody_knows_is_reported_as_unknown(kernel: Modules) -> None:
    title, line = report("1b21:1142", kernel)
    assert title == "1b21:1142"
    assert line.startswith("  unknown    neither iPXE nor the kernel has a driver for this id")


def test_the_report_in_json_has_what_is_known_of_each_card(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    cards = [NetworkCard("8086:100e", "82540em", ("e1000",), included=True), NetworkCard("1b21:1142", "", (), False)]
    monkeypatch.setattr(network_cards, "find_cards", lambda *_: cards)
    lines: list[str] = []
    network_cards.print_cards(Project(tmp_path, tmp_path, Settings(), lines.append), "any", as_json=True)
    known, unknown = json.loads(lines[0])
    assert known["modules"] == ["e1000"]
    assert known["tested"] == network_cards.TESTED["8086:100e"]
    assert (unknown["id"], unknown["included"], unknown["tested"]) == ("1b21:1142", False, "")


def test_only_cards_that_boot_tests_have_are_shown() -> None:
    qemu = {
        "8086:100e": "e1000", "8086:10d3": "e1000e", "10ec:8139": "rtl8139", "1022:2000": "pcnet",
        "1af4:1000": "virtio-net-pci", "10ec:8029": "ne2k_pci", "15ad:07b0": "vmxnet3",
        "8086:1229": "i82559c", "8086:1209": "i82559er", "8086:2449": "i82801", "1011:0019": "tulip",
    }  # fmt: skip
    # i82557b has the id of i82559c
    assert {qemu.get(card) for card in network_cards.TESTED} == set(network_boots.CARDS) - {"i82557b"}
