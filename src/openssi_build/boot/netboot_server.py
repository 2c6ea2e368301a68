"""`inv serve-netboot`: DHCP, TFTP and HTTP for out/netboot on one interface, with the configuration that nodes have."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path

from openssi.cluster.config import machine_tables
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.network.network_links import NetworkLink, list_links
from openssi.core.platforms import Architecture
from openssi.netboot import dhcp
from openssi.netboot.network import Network, derive_network
from openssi.netboot.tftp_tree import template_directory
from openssi_build.boot import manifest, netboot_images
from openssi_build.project import Project
from openssi_build.signing import signers


def find_interconnect(interface: str, links: Sequence[NetworkLink], platform: Architecture) -> Network:
    """Return the network of ``interface``, one of ``links``; raises Error if it has no IPv4 address."""
    by_name = {link.name: link for link in links if link.kind != "loopback"}
    if interface not in by_name:
        choices = ", ".join(by_name) or "none"
        raise Error(f"--interface {interface}: no interface to other machines", hint=f"there are: {choices}")
    for address in by_name[interface].addresses:
        arguments = netboot_images.console_arguments(platform)
        return derive_network(interface, str(address.interface), arguments=arguments)
    raise Error(f"--interface {interface}: no IPv4 address", hint=f"ip address add 10.1.0.1/24 dev {interface}")


def server_commands(boot_network: Network, tree: Path, configuration: Path) -> list[list[str | Path]]:
    """Return the commands of the two servers."""
    return [
        [
            "dnsmasq",
            "--keep-in-foreground",
            "--log-facility=-",
            "--user=root",
            f"--conf-file={configuration}",
            "--pid-file=",
        ],
        [
            "busybox",
            "httpd",
            "-f",
            "-p",
            boot_network.http_server,
            "-c",
            template_directory() / "httpd.conf",
            "-h",
            tree,
        ],
    ]


def serve_netboot_images(project: Project, interface: str, nodes: Path | None) -> None:
    """Make out/served for the machines on ``interface`` and serve it until interrupted; the servers end with it."""
    if os.geteuid() != 0:
        raise Error("inv serve-netboot: DHCP and TFTP have ports that only root may open", hint="run it as root")
    links = list_links()
    boot_network = find_interconnect(interface, links, project.platform)
    rows = machine_tables.read_table_nodes(nodes, project.say) if nodes else []
    for row in rows:
        if IPv4Address(row.ip) not in boot_network.subnet:
            raise Error(
                f"{nodes}: node {row.number} has {row.ip}: expected an address in {boot_network.subnet}, as {interface} has"
            )
    out = project.out / "served"
    images = out / "images"
    with signers.open_signer(project.settings.signing, project.root) as signer:
        netboot_images.update_netboot_images(project, signer, out=images, boot_network=boot_network, nodes=rows)
        manifest.check_manifest(images, signer.public_keys())  # loaders look for more files than we write
    places = dhcp.DnsmasqPaths(images / manifest.TREE, out / "hosts", out / "leases")
    dhcp.write_dhcp_hosts(places.hosts, rows)
    configuration = out / "dnsmasq.conf"
    files.write_if_changed(configuration, dhcp.dnsmasq_config(boot_network, places, platform=project.platform))
    running: list[tuple[str, run.Process]] = []
    try:
        with _router(boot_network, links):
            for argv in server_commands(boot_network, places.tree, configuration):
                running.append((Path(argv[0]).name, run.start_program(argv, log_to=out / f"{Path(argv[0]).name}.log")))
            project.say(
                f"{interface} {boot_network.address}: DHCP ({boot_network.first} to {boot_network.last}), TFTP and HTTP; {len(rows)} nodes; "
                "Ctrl-C ends it"
            )
            _watch(out, running)
    finally:
        for _, process in running:
            run.stop_program(process)


@contextlib.contextmanager
def _router(boot_network: Network, links: Sequence[NetworkLink]) -> Iterator[None]:
    """Give the interface the IPv6 address that dnsmasq advertises during the block."""
    words = [f"{boot_network.ula}/64", "dev", boot_network.interface]
    with contextlib.suppress(Error):  # without IPv6 iPXE waits for a router advertisement, no more
        run.run(["ip", "-6", "address", "replace", *words], timeout=20)
    try:
        yield
    finally:
        if not any(IPv6Address(boot_network.ula) in link.ipv6_addresses for link in links):
            with contextlib.suppress(Error):
                run.run(["ip", "-6", "address", "delete", *words], timeout=20)


def _watch(out: Path, running: list[tuple[str, run.Process]]) -> None:
    while True:
        for name, process in running:
            if process.poll() is not None:
                log = out / f"{name}.log"
                last = log.read_text("utf-8", "replace").strip().rpartition("\n")[2]
                raise Error(f"{name}: ended with status {process.returncode}: {last}", hint=f"see {log}")
        time.sleep(1)
