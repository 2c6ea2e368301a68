"""`inv boot-medium`: boot media that carry the address of one machine, for a network without DHCP."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from openssi.cluster.config import configuration, machine_tables
from openssi.core.errors import Error
from openssi.core.network.addresses import parse_ipv4
from openssi.netboot import media
from openssi.netboot.serial_console import FIRST_PORT, SerialConsole, find_serial_console
from openssi_build.boot import netboot_images
from openssi_build.project import Project


@dataclass(frozen=True)
class MediumRequest:
    """A medium for one machine: node ``node`` of the clustertab ``table``, or ``mac``, ``ip`` and ``server``."""

    node: int = 0
    mac: str = ""
    ip: str = ""
    server: str = ""
    table: Path | None = None
    kind: str = ""
    console: str = ""  # as after console= in the kernel's arguments

    def serial_console(self) -> SerialConsole:
        """Return the serial line of the medium's loaders; raises Error if they can't use it."""
        if not self.console:
            return FIRST_PORT
        console = find_serial_console(f"console={self.console}")
        if console is None:
            raise Error(
                f"boot medium: --console {self.console}: expected ttyS0 to ttyS3 and a speed, such as ttyS1,9600"
            )
        return console

    def identity(self) -> media.MediumIdentity:
        """Return the addresses to write on the medium; raises Error naming the missing or contradictory flag."""
        if bool(self.node) == bool(self.mac) or (self.mac and not (self.ip and self.server)):
            raise Error("boot medium: expected either --node and --table, or --mac, --ip and --server")
        if not self.node:
            return media.MediumIdentity(self.mac, self.ip, self.server, console=self.serial_console())
        if self.table is None:
            raise Error(
                f"boot medium: node {self.node}: expected --table", hint="--table /etc/clustertab of its init node"
            )
        rows = {row.number: row for row in machine_tables.read_table_nodes(self.table)}
        row = rows.get(self.node)
        if row is None:
            raise Error(f"{self.table}: no node {self.node} (there are: {', '.join(map(str, rows))})")
        servers = [other.ip for other in rows.values() if other.initnode and other.number != self.node]
        if not self.server and not servers:
            raise Error(f"{self.table}: no init node but node {self.node}", hint="--server ADDRESS")
        server = self.server or servers[0]
        ip = self.ip or f"{row.ip}/{_find_prefix(self.table, row.ip, server)}"
        if ip.partition("/")[0] != row.ip:
            raise Error(f"boot medium: --ip {ip}: node {row.number} has {row.ip} in {self.table}")
        return media.MediumIdentity(row.mac, ip, server, number=row.number, console=self.serial_console())


def _find_prefix(table: Path, address: str, server: str) -> int:
    """Return the prefix of the node at ``address``: that of the cluster if ``table`` lies in its tree, else 24; Error if that is too narrow."""
    root = table.absolute().parent.parent
    if table.absolute() == root / configuration.TABLE and (root / configuration.SETTINGS).exists():
        return configuration.load_cluster_settings(root).interconnect.prefixlen
    network, _, host = address.rpartition(".")
    if network != parse_ipv4(server).rpartition(".")[0] or host in ("0", "255"):
        raise Error(
            f"boot medium: {table} has no prefix, and {address} does not reach {server} with /24",
            hint=f"--ip {address}/PREFIX",
        )
    return 24


def make_boot_medium(project: Project, request: MediumRequest) -> list[Path]:
    """Make the media that ``request`` describes in out/media/<first MAC>, print their paths and return them."""
    identity = request.identity()
    choices = media.media_kinds([part.name for part in project.platform.media])
    if request.kind and request.kind not in choices:
        raise Error(f"boot medium: --kind {request.kind}: expected one of {', '.join(choices)}")
    loaders = netboot_images.fetch_loaders(project)
    directory = project.out / "media" / next(iter(identity.entries.values()))
    directory.mkdir(parents=True, exist_ok=True)
    kinds = (request.kind,) if request.kind else choices
    parts = media.find_medium_parts(loaders.tree, project.platform)
    paths = media.make_boot_media(directory, parts, identity, kinds=kinds)
    for path in paths:
        project.say(str(path.relative_to(project.root)))
    return paths
