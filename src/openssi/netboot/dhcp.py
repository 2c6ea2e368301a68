"""dnsmasq's configuration: DHCP, TFTP and router advertisement, on the interconnect only."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path

from openssi.core import files
from openssi.core.network.addresses import parse_macs
from openssi.core.platforms import Architecture, host_architecture
from openssi.netboot.loaders import IPXE_SCRIPT
from openssi.netboot.network import NetbootNode, Network

CONFIGURATION = Path("cluster/etc/dnsmasq.conf")
ENVIRONMENT = Path("cluster/etc/netboot.env")
HOSTS = Path("cluster/etc/dhcp-hosts")
TREE = Path("tftpboot")
NO_LOADER = "no-loader-for-this-architecture"
LEASES = Path("var/lib/openssi/dnsmasq.leases")
# initrd/parts/waiting.sh; that of 3.0 sends no MAC address after the code
_CODE = re.compile(r"code-([0-9a-f]{4})(?:(?:-[0-9a-f]{2}){6})?")


@dataclass(frozen=True)
class DnsmasqPaths:
    """The directories and files that dnsmasq uses; on a node below ``/``."""

    tree: Path = Path("/") / TREE
    hosts: Path = Path("/") / HOSTS
    leases: Path = Path("/") / LEASES


@dataclass(frozen=True)
class DhcpLease:
    """One line of the lease file: a machine and the address leased to it."""

    expires: int  # seconds since 1970; 0: never
    mac: str
    ip: str
    name: str

    @property
    def code(self) -> str:
        """The code that the machine shows on its console while it waits to be added; empty before it does."""
        return match[1] if (match := _CODE.fullmatch(self.name)) else ""

    @property
    def boots(self) -> bool:
        """True for a boot ROM that we have a loader for, and for our initrd; see _naming()."""
        return bool(self.code) or self.name == self.mac.replace(":", "-")


def dnsmasq_config(
    boot_network: Network,
    places: DnsmasqPaths | None = None,
    *,
    bios: str = "",
    ipxe: bool = True,
    platform: Architecture | None = None,
) -> str:
    """Return the text of dnsmasq's configuration file.

    ``bios`` is the loader for BIOS machines (default: pxelinux.0; lpxelinux.0 fetches everything by HTTP). Without
    ``ipxe``, an iPXE in the ROM of a card gets that loader, as any other ROM does, instead of our script.
    """
    places, platform = places or DnsmasqPaths(), platform or host_architecture()
    lines = [
        "# Written by OpenSSI; changes are lost. Nothing but DHCP, TFTP and router advertisement, on the interconnect only.",
        "port=0",
        f"interface={boot_network.interface}",
        "except-interface=lo",
        "bind-dynamic",
        f"dhcp-range={boot_network.first},{boot_network.last},{boot_network.subnet.netmask},10m",
        "dhcp-authoritative",
        # dnsmasq would wait 3 s for the answer to a ping of each new address, and answer no other client meanwhile.
        "no-ping",
        # Only so the log has the boot file of an offer: a UEFI HTTP client without a loader never asks for that file.
        "log-dhcp",
        # ROM, loader and initrd of one machine send different client ids: one lease for each card, not for each program.
        "dhcp-ignore-clid",
        f"dhcp-hostsdir={places.hosts}",
        f"dhcp-leasefile={places.leases}",
        # The interconnect is isolated: no router and no name server.
        "dhcp-option=3",
        "dhcp-option=6",
        *([f"dhcp-option=26,{boot_network.mtu}"] if boot_network.mtu else []),
        "",
        "enable-tftp",
        f"tftp-root={places.tree}",
        # 125 nodes may start at once; the default is 50 transfers.
        "tftp-max=600",
        "tftp-no-fail",
        "",
        *_advertisement(boot_network),
        "",
        "# The kind of client: option 175 means iPXE, option 93 is the architecture (RFC 4578 and IANA's list).",
        "dhcp-match=set:ipxe,175",
        *_selection(boot_network, platform, bios or platform.bios, ipxe),
        "",
        *_naming(),
    ]
    return "\n".join(lines) + "\n"


def _advertisement(boot_network: Network) -> list[str]:
    """Return the lines for router advertisements, which would end dnsmasq on a kernel without IPv6.

    The shell decides when dnsmasq starts: any node may write this file, and the next boot may have other arguments.
    """
    options = [
        "enable-ra",
        "quiet-ra",
        f"dhcp-range={boot_network.ula.removesuffix('1')},ra-only",
        f"ra-param={boot_network.interface},0,0",
    ]
    echoes = " ".join(f"echo {option};" for option in options)
    return [
        "# iPXE waits 13 s for a router advertisement that never comes. Lifetime 0: a prefix, but no default route.",
        f'conf-script="if [ -d /proc/sys/net/ipv6 ]; then {echoes} fi"',
    ]


def _naming() -> list[str]:
    """Return the lines by which the lease file tells machines that boot from us from BMCs, switches and the like.

    The name is all that dnsmasq keeps of a request, so no client but our initrd may choose its own.
    """
    return [
        "# Only what boots from us has a name in the lease file: its MAC address, or the code that our initrd sends.",
        "dhcp-vendorclass=set:initrd,openssi",
        "dhcp-vendorclass=set:rom,PXEClient",
        "dhcp-vendorclass=set:rom,Etherboot",
        *(f"tag-if=set:boots,tag:{tag},tag:!foreign" for tag in ("initrd", "rom", "arch", "ipxe")),
        "dhcp-ignore-names=tag:!initrd",
        "dhcp-generate-names=tag:boots",
    ]


def _selection(boot_network: Network, platform: Architecture, bios: str, ipxe: bool) -> list[str]:
    lines = [f"dhcp-match=set:{client.tag},option:client-arch,{client.number}" for client in platform.clients]
    others = ",".join(dict.fromkeys(f"tag:!{client.tag}" for client in platform.clients))
    lines += [
        # A machine that no loader here is for gets the name of a file that is not there: its screen and our log show it.
        "dhcp-match=set:arch,option:client-arch",
        f"tag-if=set:foreign,tag:arch,{others}",
        f"dhcp-boot=tag:foreign,{NO_LOADER}",
    ]
    plain = "tag:!ipxe," if ipxe else ""
    if ipxe:
        # By TFTP, which is always available; the script itself fetches the kernel by HTTP where that works.
        lines.append(f"dhcp-boot=tag:ipxe,tag:!foreign,{IPXE_SCRIPT}")
        # ipxe.no-pxedhcp: otherwise it waits two seconds or more for the offer of a ProxyDHCP server.
        lines.append("dhcp-option=tag:ipxe,tag:!foreign,encap:175,176,1b")
    for client in platform.clients:
        if client.http and not boot_network.http:
            continue
        if client.http:
            # A UEFI HTTP client accepts an offer only if it repeats the client's vendor class.
            lines.append(f"dhcp-option-force=tag:{client.tag},60,HTTPClient")
            lines.append(f"dhcp-boot=tag:{client.tag},http://{boot_network.http_server}/{client.loader}")
        elif client.etherboot:
            lines.append(f"dhcp-boot=tag:{client.tag},tag:etherboot,{plain}{client.etherboot}")
            lines.append(f"dhcp-boot=tag:{client.tag},tag:!etherboot,{plain}{client.loader}")
        else:
            loader = bios if client.loader == platform.bios else client.loader
            lines.append(f"dhcp-boot=tag:{client.tag},{plain}{loader}")
            if loader and loader == platform.bios_http:
                # The path prefix of RFC 5071: everything after the loader is fetched by HTTP.
                lines.append(f"dhcp-option-force=tag:{client.tag},210,http://{boot_network.http_server}/")
    # A ROM that sends no architecture is an old BIOS one.
    if bios:
        lines.append(f"dhcp-boot={plain}tag:!arch,{bios}")
    return list(dict.fromkeys(lines))


def boot_server_environment(boot_network: Network) -> str:
    """Return the environment file of the boot server's units, as shell assignments."""
    return f"INTERFACE={boot_network.interface}\nHTTP={boot_network.http_server}\nULA={boot_network.ula}\n"


def dhcp_host_line(node: NetbootNode) -> str:
    """Return the line of ``dhcp-hostsdir`` that reserves ``node``'s own address for its cards.

    The lease ends as any other: an infinite one would keep the address from the card that replaces this one.
    """
    tags = "set:node,set:etherboot" if node.protocol == "E" else "set:node"
    return f"{parse_macs(node.mac)},{tags},{node.ip}\n"


def write_dhcp_hosts(directory: Path, nodes: Iterable[NetbootNode]) -> list[str]:
    """Write one file per node into ``directory`` and remove the files of other nodes; return the names that changed.

    dnsmasq notices new and changed files by itself, but drops a removed one only on SIGHUP
    (``systemctl reload openssi-dnsmasq``).
    """
    directory.mkdir(parents=True, exist_ok=True)
    entries = {f"node{node.number}": dhcp_host_line(node) for node in nodes}
    changed = [name for name, line in entries.items() if files.write_if_changed(directory / name, line)]
    for path in sorted(directory.glob("node*")):
        if path.name not in entries:
            path.unlink()
            changed.append(path.name)
    return changed


def read_leases(path: Path) -> list[DhcpLease]:
    """Return the leases in dnsmasq's lease file ``path``; none if the file does not exist.

    A line is: expiry, hardware address, address, name or ``*``, client id (dnsmasq(8), --dhcp-leasefile).
    """
    try:
        text = path.read_text(errors="replace")
    except FileNotFoundError:
        return []
    leases = []
    for line in text.splitlines():
        words = line.split()
        if len(words) >= 4 and words[0].isdigit() and "." in words[2]:
            leases.append(DhcpLease(int(words[0]), words[1].lower(), words[2], "" if words[3] == "*" else words[3]))
    return leases


def find_waiting_machines(root: Path, nodes: Iterable[NetbootNode]) -> list[DhcpLease]:
    """Return the leases of machines that boot from us and are not nodes: ssi-addnode offers them."""
    return [lease for lease in find_pool_leases(root, nodes) if lease.boots]


def find_pool_leases(root: Path, nodes: Iterable[NetbootNode]) -> list[DhcpLease]:
    """Return the leases of all that are not nodes: waiting machines, and other devices."""
    node_macs = {mac for node in nodes for mac in parse_macs(node.mac).split(",")}
    return [lease for lease in read_leases(root / LEASES) if lease.mac not in node_macs]


def find_stale_leases(
    leases: Iterable[DhcpLease], nodes: Iterable[NetbootNode], boot_network: Network
) -> list[DhcpLease]:
    """Return the leases that contradict the table: of a node's card or address, but not both, or outside the pool.

    While dnsmasq keeps such a lease, the node that should have the address gets one of the pool, which no other node expects.
    """
    addresses = {mac: node.ip for node in nodes for mac in parse_macs(node.mac).split(",")}
    used_addresses = set(addresses.values())
    first, last = IPv4Address(boot_network.first), IPv4Address(boot_network.last)
    stale = []
    for lease in leases:
        if lease.mac in addresses:
            right = lease.ip == addresses[lease.mac]
        else:
            right = lease.ip not in used_addresses and first <= IPv4Address(lease.ip) <= last and lease.expires != 0
        if not right:
            stale.append(lease)
    return stale


def release_command(interface: str, lease: DhcpLease) -> list[str]:
    """Return the command that makes the running dnsmasq drop ``lease``; it does so for no signal."""
    return ["dhcp_release", interface, lease.ip, lease.mac]
