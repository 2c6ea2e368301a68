"""BIOS machines boot over the network from a real dnsmasq, with each card."""

from dataclasses import replace
from pathlib import Path

import pytest
from support.machines.network_boots import CARDS, NODES, TIMEOUT, NetbootDirectory, card, machine, up

from openssi.netboot import dhcp
from openssi_build.lab.isolated_server import BootServer, netdev_words

pytestmark = pytest.mark.boot
# tulip has no ROM in Debian: see the floppy.
ROMS = [name for name in CARDS if name != "tulip"]


@pytest.mark.exhaustive  # the next test boots by PXE, too
@pytest.mark.parametrize("name", ROMS)
def test_a_node_boots_by_pxe(name: str, server: BootServer) -> None:
    # These ROMs are iPXE's. Here they are taken for any maker's, so that pxelinux uses the card through them; with iPXE's
    # own drivers each card boots from the floppy.
    server.prepare(list(NODES.values()), ipxe=False)
    row = NODES[name]
    argv = machine(name, "-boot", "n", *netdev_words(), *card(name, row.mac))
    with server.machine(name, argv) as node:
        node.wait(up(row), TIMEOUT)


def test_lpxelinux_takes_all_by_http_on_the_second_card_of_a_node_with_two_switches(
    served: NetbootDirectory, tmp_path: Path
) -> None:
    server = BootServer(served.on, served.tree, tmp_path)
    server.prepare(list(NODES.values()), bios="lpxelinux.0", ipxe=False)
    row = NODES["two cards"]
    first, second = row.mac.split(",")
    # The other switch has a DHCP server too, but no cluster. The first card boots a medium in test_netboot_media.
    other = ["-netdev", "user,id=other,restrict=on", "-device", f"e1000,netdev=other,mac={first},romfile="]
    cards = [*other, *netdev_words(), *card("e1000", second, "bootindex=0")]
    with server.machine("http", machine("http", "-boot", "n", *cards)) as node:
        node.wait(up(replace(row, mac=second)), TIMEOUT)
    assert "vmlinuz" not in server.log.read_text()


@pytest.mark.exhaustive  # steps 3.3 and 3.4 of the walk, with another card
def test_a_machine_without_entry_says_its_address_and_goes_on_when_it_is_added(
    served: NetbootDirectory, server: BootServer
) -> None:
    mac = "52:54:00:09:00:77"
    entry = served.tree / "ssi/01-52-54-00-09-00-77"
    with server.machine("new", machine("new", "-boot", "n", *netdev_words(), *card("e1000", mac))) as node:
        node.wait(rf"ssi: this machine: {mac}", TIMEOUT)
        node.wait("ssi: waiting to be added: run ssi-addnode", TIMEOUT)
        [lease] = dhcp.read_leases(server.leases)
        assert lease.boots and f"this machine: {lease.mac}, code {lease.code}" in node.text and lease.code
        entry.write_text("ssi.node=77 ssi.ip=10.9.0.77/24 ssi.server=10.9.0.1\n")
        try:
            node.wait("ssi: added as node 77", TIMEOUT)
        finally:
            entry.unlink()
