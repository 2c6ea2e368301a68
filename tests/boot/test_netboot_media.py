"""Machines without a boot ROM boot from our media: floppy with each card, USB stick, CD, under BIOS and UEFI."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest
from support.machines.network_boots import CARDS, NODES, TIMEOUT, NetbootDirectory, card, machine, up, without_dhcp

from openssi.core.qemu import Machine
from openssi.netboot import media
from openssi.netboot.media import MediumIdentity
from openssi_build.lab.isolated_server import BootServer, netdev_words

pytestmark = pytest.mark.boot


def floppy(image: Path) -> list[str]:
    return ["-boot", "a", "-drive", f"if=floppy,format=raw,readonly=on,file={image}"]


def usb(image: Path) -> list[str]:
    drive = f"if=none,id=stick,format=raw,readonly=on,file={image}"
    return ["-drive", drive, "-device", "qemu-xhci", "-device", "usb-storage,drive=stick,bootindex=0"]


def iso(image: Path) -> list[str]:
    return ["-boot", "d", "-cdrom", str(image)]


@pytest.mark.exhaustive  # the walk boots from a floppy, too
@pytest.mark.parametrize("name", CARDS)
def test_a_node_without_a_rom_boots_from_the_floppy(name: str, slirp: NetbootDirectory, tmp_path: Path) -> None:
    row = NODES[name]
    net = ["-netdev", f"user,id=net,restrict=on,tftp={slirp.tree},bootfile=pxelinux.0"]
    argv = machine(name, *floppy(slirp.directory / media.FLOPPY), *net, *card(name, row.mac, "romfile="))
    with Machine(name, argv, tmp_path) as node:
        # qemu's tulip brings a machine up to the kernel; the kernel's driver finds no cable in it
        node.wait("ssi: openssi initrd, kernel" if name == "tulip" else up(row), TIMEOUT)


@pytest.mark.parametrize(
    ("kind", "words"),
    [
        pytest.param(media.USB, usb, id="usb"),
        pytest.param(media.ISO, iso, id="iso", marks=pytest.mark.exhaustive),
        pytest.param(media.ISO, usb, id="iso-stick", marks=pytest.mark.exhaustive),
    ],
)
def test_usb_stick_and_cd_boot_a_bios_machine(
    kind: str, words: object, served: NetbootDirectory, server: BootServer
) -> None:
    row = NODES["two cards"]
    first, second = row.mac.split(",")
    devices: Sequence[str] = words(served.directory / kind)  # type: ignore[operator]
    # The second card has no cable.
    cards = [*netdev_words(), *card("e1000", first, "romfile="), "-device", f"e1000,mac={second},romfile="]
    with server.machine(kind, machine(kind, *devices, *cards)) as node:
        node.wait(up(replace(row, mac=first)), TIMEOUT)


@pytest.mark.exhaustive  # test_netboot_uefi.py boots a CD with an identity
def test_a_medium_with_an_identity_needs_no_dhcp(
    served: NetbootDirectory, server: BootServer, root: Path, tmp_path: Path
) -> None:
    row = NODES["e1000"]
    identity = MediumIdentity(row.mac, f"{row.ip}/24", "10.9.0.1", number=row.number)
    (image,) = media.make_boot_media(tmp_path, served.parts, identity, kinds=(media.FLOPPY,))
    without_dhcp(server)
    argv = machine("identity", *floppy(image), *netdev_words(), *card("e1000", row.mac, "romfile="))
    with server.machine("identity", argv) as node:
        node.wait(up(row), TIMEOUT)
    assert "DHCPACK" not in server.log.read_text()


@pytest.mark.exhaustive
def test_a_medium_with_an_identity_takes_the_second_card_if_the_first_has_no_cable(
    served: NetbootDirectory, server: BootServer, tmp_path: Path
) -> None:
    row = NODES["two cards"]
    first, second = row.mac.split(",")
    identity = MediumIdentity(row.mac, f"{row.ip}/24", "10.9.0.1", number=row.number)
    (image,) = media.make_boot_media(tmp_path, served.parts, identity, kinds=(media.FLOPPY,))
    without_dhcp(server)
    cards = ["-device", f"e1000,mac={first},romfile=", *netdev_words(), *card("e1000", second, "romfile=")]
    with server.machine("cards", machine("cards", *floppy(image), *cards)) as node:
        node.wait(up(replace(row, mac=second)), TIMEOUT)
