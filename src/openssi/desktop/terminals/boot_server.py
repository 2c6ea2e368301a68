"""The terminals' boot server: dnsmasq for DHCP and TFTP, busybox for HTTP, on the interface that this node has in their network."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from ipaddress import IPv4Network
from pathlib import Path

from openssi.cluster.config import interfaces
from openssi.cluster.config.interfaces import Interface
from openssi.cluster.nfsroot import service_address
from openssi.core import files
from openssi.core.platforms import host_architecture
from openssi.desktop.terminals.image import BIOS_LOADER, IMAGES, STATE, UEFI_LOADER
from openssi.desktop.terminals.settings import TerminalSettings
from openssi.netboot.network import HTTP_PORT
from openssi.netboot.tftp_tree import template_directory

UNITS = ("openssi-terminals.service", "openssi-terminals-httpd.service")
LEASES = f"{STATE}/leases"
RUNTIME = "run/openssi-terminals"  # what depends on the node that serves
SCRIPT = "terminal.ipxe"


def dnsmasq_config(settings: TerminalSettings, card: Interface, root: Path) -> str:
    """Return dnsmasq's configuration: a boot ROM gets iPXE, and an iPXE that can boot by HTTP gets the script."""
    lines = [
        "port=0",
        # With one interface alone dnsmasq binds to the device, and shares its ports with that of the interconnect.
        f"interface={card.name}",
        "except-interface=lo",
        "bind-dynamic",
        "enable-tftp",
        f"tftp-root={root / RUNTIME}/tftp",
        "tftp-max=300",
        f"dhcp-leasefile={root / LEASES}",
        # The features of iPXE, in option 175: HTTP, and the kernel's format for BIOS or for UEFI.
        "dhcp-match=set:http,175,19",
        "dhcp-match=set:bzimage,175,24",
        "dhcp-match=set:efiimage,175,36",
        "tag-if=set:ipxe,tag:http,tag:bzimage",
        "tag-if=set:ipxe,tag:http,tag:efiimage",
        *(_own_lines(settings, card) if settings.pool else _proxy_lines(card)),
    ]
    return "\n".join(lines) + "\n"


def _list_loaders(*, http: bool = False) -> list[tuple[int, str]]:
    """Return DHCP's number of each kind of machine that boots by PXE, or by UEFI's ``http``, with its loader."""
    platform = host_architecture()
    clients = (client for client in platform.clients if client.http == http)
    return [(client.number, BIOS_LOADER if client.loader == platform.bios else UEFI_LOADER) for client in clients]


def _own_lines(settings: TerminalSettings, card: Interface) -> list[str]:
    lines = [
        f"dhcp-range={settings.pool[0]},{settings.pool[1]},{card.network.netmask},10m",
        "dhcp-authoritative",
        # ROM, iPXE, initramfs and systemd send different client ids.
        "dhcp-ignore-clid",
        # This node has the CVIP, in whichever network that is.
        f"dhcp-option=option:router,{card.ip}",
        f"dhcp-boot=tag:ipxe,{SCRIPT},,{card.ip}",
        "dhcp-option=tag:ipxe,encap:175,176,1b",  # no wait for a proxy's offer
    ]
    for number, loader in _list_loaders():
        lines.append(f"dhcp-match=set:arch{number},option:client-arch,{number}")
        lines.append(f"dhcp-boot=tag:arch{number},tag:!ipxe,{loader},,{card.ip}")
    for number, loader in _list_loaders(http=True):
        lines.append(f"dhcp-match=set:arch{number},option:client-arch,{number}")
        lines.append(f"dhcp-option-force=tag:arch{number},tag:!ipxe,60,HTTPClient")
        lines.append(f"dhcp-boot=tag:arch{number},tag:!ipxe,{_image_url(settings, card)}/{loader}")
    return lines


def _proxy_lines(card: Interface) -> list[str]:
    lines = [f"dhcp-range={card.network.network_address},proxy,{card.network.netmask}"]
    for number, loader in _list_loaders():
        lines.append(f'pxe-service=tag:!ipxe,{number},"OpenSSI terminal",{loader}')
        lines.append(f'pxe-service=tag:ipxe,{number},"OpenSSI terminal",{SCRIPT}')
    return lines


def _image_url(settings: TerminalSettings, card: Interface) -> str:
    return f"http://{card.ip}:{HTTP_PORT}/{settings.image}"


def boot_script(settings: TerminalSettings, card: Interface) -> str:
    """Return the iPXE script. The kernel's command line is all that a terminal learns of the cluster."""
    url = _image_url(settings, card)
    own = [f"cvip={settings.cvip}", f"fingerprint={settings.fingerprint}", f"cluster={settings.cluster}"]
    arguments = [
        "initrd=ltsp.img initrd=initrd.img",
        "boot=http ltsp.image=/image/root.img BOOTIF=01-${netX/mac:hexhyp}",
        "quiet panic=30",  # a boot that fails starts again, and offers no shell
        *(f"ssi.{word}" for word in (f"image={url}/root.img", *own, *settings.keyboard)),
    ]
    lines = [
        "#!ipxe",
        f"kernel {url}/vmlinuz {' '.join(arguments)} || goto failed",
        f"initrd {url}/ltsp.img || goto failed",
        f"initrd {url}/initrd.img || goto failed",
        "boot ||",
        ":failed",
        f"echo OpenSSI: {url}: not booted (error ${{errno}}). Next attempt in 30 s.",
        "sleep 30",
        "reboot",
    ]
    return "\n".join(lines) + "\n"


def prepare_dnsmasq(root: Path, settings: TerminalSettings, card: Interface) -> list[str]:
    """Write dnsmasq's configuration and the files of TFTP for ``card``; return the command that serves them."""
    tftp, configuration = root / RUNTIME / "tftp", root / RUNTIME / "dnsmasq.conf"
    tftp.mkdir(parents=True, exist_ok=True)
    for loader in (BIOS_LOADER, UEFI_LOADER):
        shutil.copyfile(root / IMAGES / settings.image / loader, tftp / loader)
    files.write_file(tftp / SCRIPT, boot_script(settings, card), durable=False)
    files.write_file(configuration, dnsmasq_config(settings, card, root), durable=False)
    return ["dnsmasq", "--keep-in-foreground", f"--conf-file={configuration}", "--pid-file="]


def httpd_command(root: Path, card: Interface) -> list[str]:
    """Return the command that serves the images at the address of ``card``."""
    options = template_directory() / "httpd.conf"
    return ["busybox", "httpd", "-f", "-p", f"{card.ip}:{HTTP_PORT}", "-c", str(options), "-h", str(root / IMAGES)]


def wait_for_card(settings: TerminalSettings, say: Callable[[str], None]) -> Interface:
    """Return this node's interface in the terminals' network, once it has one; ``say`` gets a line if that is not at once."""
    network = IPv4Network(settings.network)
    with service_address.watch_addresses() as changes:
        if (card := interfaces.find_card_on(network)) is None:
            say(f"waiting for an interface in {network}: until this node has one, no terminal boots")
        while card is None:
            service_address.wait_for_change(changes)
            card = interfaces.find_card_on(network)
    return card
