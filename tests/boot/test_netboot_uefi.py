"""UEFI machines boot over the network and from our media; with Secure Boot only what Debian has signed."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest
from support.machines.network_boots import (
    NO_IPV6,
    NODES,
    TIMEOUT,
    NetbootDirectory,
    card,
    machine,
    uefi,
    up,
    without_dhcp,
)
from support.tools import exhaustive_except

from openssi.core.errors import Error
from openssi.core.qemu import Machine
from openssi.netboot import media
from openssi.netboot.media import MediumIdentity
from openssi_build.lab.isolated_server import BootServer, netdev_words

pytestmark = pytest.mark.boot
NO_PXE = [*NO_IPV6, "-fw_cfg", "name=opt/org.tianocore/IPv4PXESupport,string=n"]


def booted(
    server: BootServer, *words: str, secure: bool = False, node: str = "virtio-net-pci", medium: bool = False
) -> list[str | Path]:
    """Return the command of a UEFI machine on the server's cable; it boots from its card, or with ``medium`` from that."""
    nic = card("virtio-net-pci", NODES[node].mac, "romfile=", *([] if medium else ["bootindex=0"]))
    devices = [*uefi(server.directory, secure=secure), *words, *netdev_words(), *nic]
    return machine("uefi", *devices, memory_mib=1024, kind="q35,smm=on" if secure else "q35")


@contextmanager
def reaching(server: BootServer, argv: Sequence[str | Path], pattern: str) -> Iterator[Machine]:
    """Start the machine and wait until it prints ``pattern``.

    Its firmware gives a download up when a busy host lets it stand still, and starts a shell: the machine is started again then, twice
    at most.
    """
    for is_last in (False, False, True):
        with server.machine("uefi", argv) as node:
            try:
                node.wait(pattern, TIMEOUT, fail="Shell> ")
            except Error:
                if is_last or "Shell> " not in node.text:
                    raise
                continue
            yield node
            return


@pytest.mark.parametrize("firmware", exhaustive_except(["plain", "secure-boot"], "secure-boot"))
def test_shim_and_grub_boot_a_node_by_tftp(firmware: str, server: BootServer) -> None:
    secure = firmware == "secure-boot"
    with reaching(server, booted(server, *NO_IPV6, secure=secure), up(NODES["virtio-net-pci"])) as node:
        assert ("Kernel is locked down" in node.text) == secure


@pytest.mark.exhaustive
def test_uefi_boots_by_http(server: BootServer) -> None:
    with reaching(server, booted(server, *NO_PXE), up(NODES["virtio-net-pci"])):
        pass
    assert "shimx64.efi" not in server.log.read_text().replace(f"http://{server.on.http_server}/shimx64.efi", "")


@pytest.mark.exhaustive  # step 3.3 of the walk, with another loader
def test_a_machine_without_entry_says_its_address_by_uefi_http(server: BootServer) -> None:
    mac = "52:54:00:09:00:77"
    devices = [
        *uefi(server.directory),
        *NO_PXE,
        *netdev_words(),
        *card("virtio-net-pci", mac, "romfile=", "bootindex=0"),
    ]
    argv = machine("new", *devices, memory_mib=1024, kind="q35")
    with reaching(server, argv, rf"ssi: this machine: {mac}") as node:
        node.wait("ssi: waiting to be added: run ssi-addnode", TIMEOUT)
        assert "syntax error" not in node.text


def press(node: Machine, *keys: str) -> None:
    """Press keys of the keyboard, one after the other; firmware and GRUB both listen to the serial line, and may lose some."""
    for key in keys:
        node.monitor("send-key", keys=[{"type": "qcode", "data": key}])


@pytest.mark.exhaustive
def test_escape_shows_the_choices_and_the_rescue_shell_is_one(server: BootServer) -> None:
    with reaching(server, booted(server, *NO_IPV6), "Esc shows the choices") as node:
        press(node, "esc")
        node.wait("Rescue shell", TIMEOUT)
        press(node, "end", "ret")
        node.wait("ssi: ssi.rescue: the interconnect is up", TIMEOUT)


@pytest.mark.exhaustive
def test_ipxe_boots_a_node_that_asks_for_etherboot(server: BootServer) -> None:
    with reaching(server, booted(server, *NO_IPV6, node="etherboot"), up(NODES["etherboot"])):
        pass
    assert "snponly.efi" in server.log.read_text()


def test_secure_boot_refuses_ipxe(server: BootServer) -> None:
    with reaching(
        server, booted(server, *NO_IPV6, secure=True, node="etherboot"), "Access Denied|Security Violation"
    ) as node:
        assert "ssi:" not in node.text


def stick(image: Path) -> list[str]:
    drive = f"if=none,id=medium,format=raw,readonly=on,file={image}"
    return ["-drive", drive, "-device", "qemu-xhci", "-device", "usb-storage,drive=medium,bootindex=0"]


def disc(image: Path) -> list[str]:
    drive = f"if=none,id=medium,format=raw,media=cdrom,readonly=on,file={image}"
    return ["-drive", drive, "-device", "ide-cd,drive=medium,bootindex=0"]


# The ISO is written to a stick here; as a CD it boots below.
MEDIA = pytest.mark.parametrize("kind", [media.USB, media.ISO])


@pytest.mark.exhaustive
@MEDIA
def test_a_stick_boots_a_uefi_machine(kind: str, served: NetbootDirectory, server: BootServer) -> None:
    with server.machine("medium", booted(server, *stick(served.directory / kind), medium=True)) as node:
        node.wait(up(NODES["virtio-net-pci"]), TIMEOUT)


@pytest.mark.exhaustive
@MEDIA
def test_a_medium_under_secure_boot_says_why_it_finds_no_card(
    kind: str, served: NetbootDirectory, server: BootServer
) -> None:
    # This firmware starts a network card only when it boots from it, and iPXE, which has drivers, is refused.
    argv = booted(server, *stick(served.directory / kind), secure=True, medium=True)
    with server.machine("medium", argv) as node:
        node.wait("Secure Boot refuses iPXE and its drivers", TIMEOUT)


def test_a_cd_with_an_identity_needs_no_dhcp_under_uefi(
    served: NetbootDirectory, server: BootServer, tmp_path: Path
) -> None:
    row = NODES["virtio-net-pci"]
    identity = MediumIdentity(row.mac, f"{row.ip}/24", "10.9.0.1", number=row.number)
    (image,) = media.make_boot_media(tmp_path, served.parts, identity, kinds=(media.ISO,))
    without_dhcp(server)
    with server.machine("medium", booted(server, *disc(image), medium=True)) as node:
        node.wait(up(row), TIMEOUT)
    assert "DHCPACK" not in server.log.read_text()
