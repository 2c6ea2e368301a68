"""Tasks of the boot images: make, check and serve them, and look up network cards."""

from __future__ import annotations

from pathlib import Path

from openssi_build.project import Project
from openssi_build.tasks.decorator import DRY_RUN_HELP, task


@task()
def initrd(project: Project) -> None:
    """Make the boot images in out/initrd: kernel and initrd."""
    from openssi_build.boot import initrd_images

    initrd_images.make_initrds(project)


@task()
def netboot_images(project: Project) -> None:
    """Make out/netboot: tftp tree, floppy, USB stick, CD, signed."""
    from openssi_build.boot.netboot_images import make_netboot_images

    make_netboot_images(project)


@task(
    help={
        "node": "number of a node in --table",
        "mac": "the machine's hardware address (several with commas), instead of a node",
        "ip": "its address with the prefix: 10.1.0.2/24; a node's default is the cluster's if --table lies in its root, else 24",
        "server": "the boot server's address; by default that of the table's first init node",
        "table": "the cluster's /etc/clustertab, or a table such as CSV",
        "kind": "etherboot.dsk, etherboot.usb or etherboot.iso; by default all",
        "console": "the serial line of its loaders, as the kernel has it: ttyS1,9600; by default ttyS0,115200",
    }
)
def boot_medium(
    project: Project,
    node: int = 0,
    mac: str = "",
    ip: str = "",
    server: str = "",
    table: Path | None = None,
    kind: str = "",
    console: str = "",
) -> None:
    """Make boot media for one machine on a network without DHCP.

    The address is iPXE's: where Secure Boot is on, it refuses iPXE, and GRUB on the stick and the CD needs DHCP all the same.
    """
    from openssi_build.boot.boot_medium import MediumRequest, make_boot_medium

    make_boot_medium(project, MediumRequest(node, mac, ip, server, table, kind, console))


@task(
    help={
        "directory": "by default out/netboot",
        "keyring": "public keys to check by; by default those of [signing]",
        "json": "the directory and the number of its files, as JSON",
    }
)
def verify_netboot(
    project: Project, directory: Path | None = None, keyring: Path | None = None, json: bool = False
) -> None:
    """Check the signature of boot images and then each file."""
    from openssi_build.boot import netboot_images

    netboot_images.verify_netboot_images(project, directory, keyring, as_json=json)


@task(
    word="interface",
    help={
        "interface": "the interface with the machines; it must have an address",
        "table": "a clustertab, or a table such as CSV",
    },
)
def serve_netboot(project: Project, interface: str, table: Path | None = None) -> None:
    """Serve out/netboot by DHCP, TFTP and HTTP, as root."""
    from openssi_build.boot import netboot_server

    netboot_server.serve_netboot_images(project, interface, table)


@task(
    word="card",
    former=("wanted", "w"),
    help={
        "card": "an id (8086:100e), a name or a line of lspci; without one, lspci -nn, lsusb or dmesg is read from stdin",
        "json": "as JSON",
    },
)
def nics(project: Project, card: str = "", json: bool = False) -> None:
    """Show how a network card can boot a node, and its driver."""
    from openssi_build.boot import network_cards

    network_cards.print_cards(project, card, as_json=json)


@task(
    word="pattern",
    former=("wanted", "w"),
    help={
        "pattern": "an id (8086:100e), a name or a pattern",
        "kernel": "of kernels/NAME.toml",
        "json": "as JSON",
    },
)
def nic_drivers(project: Project, pattern: str = "", kernel: str = "", json: bool = False) -> None:
    """List the network drivers of a kernel, with ids and firmware."""
    from openssi_build.boot import network_cards

    network_cards.print_drivers(project, pattern, kernel, as_json=json)


@task(help={"dry_run": DRY_RUN_HELP})
def firmware_files(project: Project, dry_run: bool = False) -> None:
    """Renew the list of firmware files and their Debian packages."""
    from openssi_build.boot.firmware_files import write_firmware_files

    write_firmware_files(project, dry_run=dry_run)
