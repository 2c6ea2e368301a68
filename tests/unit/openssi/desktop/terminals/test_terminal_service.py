"""ssi-desktop terminals on the tree of a cluster, with a played network and a played mmdebstrap."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Interface
from pathlib import Path
from typing import Any

import pytest
from support.cluster import machine_tree
from support.machines.terminals import CVIP, make_terminal_cluster

from openssi.cluster.config import configuration
from openssi.commands import serve_terminals
from openssi.core import run
from openssi.core.errors import CommandError, Error
from openssi.core.network.network_links import LinkAddress, NetworkLink
from openssi.desktop import certificate
from openssi.desktop.terminals import apt_sources, boot_server, image, service, settings

_READ_FINGERPRINT = certificate.read_fingerprint


def _link(name: str, *addresses: str, connected: bool = True) -> NetworkLink:
    entries = tuple(LinkAddress(IPv4Interface(address), "global", False) for address in addresses)
    return NetworkLink(name, "ether", "52:54:00:00:00:07", entries, connected=connected)


@dataclass
class Room:
    root: Path
    links: list[NetworkLink]
    dhcp_servers: dict[str, str] = field(default_factory=dict)
    neighbours: set[str] = field(default_factory=set)
    sockets: str = ""
    fingerprint: str = bytes(range(32)).hex(":")
    free_gib: float = 10
    failure: BaseException | None = None
    builds: int = 0

    def serve(self, interface: str = "eth0", **options: Any) -> list[str]:
        said: list[str] = []
        service.serve_terminals(self.root, interface, say=said.append, **options)
        return said

    def bootstrap(self, argv: Sequence[Any], log_to: Path) -> None:
        self.builds += 1
        served = argv[-2] / "srv/served"
        served.mkdir(parents=True)
        for name in image.SERVED:
            (served / name).write_text(f"build {self.builds}")
        if self.failure:
            log_to.parent.mkdir(exist_ok=True)
            log_to.write_text(
                "I: running apt-get update...\nE: Failed to fetch http://me:pw@mirror.invalid\nE: failed\n"
            )
            raise self.failure

    def list_served(self) -> list[str]:
        return [path.read_text() for path in (self.root / image.IMAGES).glob("*/root.img")]


@pytest.fixture
def room(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Room:
    links = [_link("eth0", "192.168.1.5/24", f"{CVIP}/32"), _link("eth1", "10.0.0.1/24"), _link("eth2")]
    room = Room(make_terminal_cluster(tmp_path, "potato"), [*links, _link("eth3", "172.16.0.1/16", connected=False)])
    real_run = run.run
    played = {
        "core.network.network_links.list_links": lambda: room.links,
        "cluster.config.interfaces.list_links": lambda: room.links,
        "core.network.link_probes.find_dhcp_servers": lambda *_, seconds: room.dhcp_servers,
        "core.network.link_probes.find_owners": lambda *words: dict.fromkeys(room.neighbours & set(words[2]), ""),
        "cluster.checks.health.list_sockets": lambda: room.sockets,
        "desktop.certificate.read_fingerprint": lambda _: room.fingerprint,
        "desktop.terminals.apt_sources.read_apt_options": lambda: "",
        "core.run.find_program": Path,
        "core.run.run": lambda argv, **more: (
            room.bootstrap(argv, more["log_to"]) if "mmdebstrap" in argv else real_run(argv)
        ),
    }
    for name, function in played.items():
        monkeypatch.setattr(f"openssi.{name}", function)
    monkeypatch.setattr(
        os, "statvfs", lambda _: os.statvfs_result((0, 2**20, 0, 0, int(room.free_gib * 1024), *[0] * 5))
    )
    return room


def _refuse(room: Room, message: str, interface: str = "eth0", **options: Any) -> None:
    before = machine_tree.picture(room.root)
    with pytest.raises(Error) as refusal:
        room.serve(interface, **options)
    assert message in str(refusal.value)
    assert machine_tree.picture(room.root) == before


@pytest.mark.parametrize(
    ("interface", "message"),
    [
        ("eth9", "interface eth9: this node has none of that name (name one of: eth0, eth3)"),
        ("eth1", "interface eth1: the interconnect"),
        ("eth2", "interface eth2: expected Ethernet with an IPv4 address"),
        ("eth3", "interface eth3: no link"),
        ("eth0\ndhcp-script=x", "expected a name such as eth1"),
    ],
)
def test_a_wrong_interface_is_refused(room: Room, interface: str, message: str) -> None:
    _refuse(room, message, interface)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "expected FIRST-LAST, such as 192.168.1.128-192.168.1.254"),
        ("192.168.1.20-30", "expected FIRST-LAST"),
        ("192.168.1.30-192.168.1.20", "the lower one first"),
        ("192.168.1.200-192.168.1.255", "expected addresses from 192.168.1.1 to 192.168.1.254"),
        ("192.168.1.2-192.168.1.9", "contains 192.168.1.5, the address of eth0"),
        ("192.168.1.90-192.168.1.100", f"contains {CVIP}, the CVIP"),
    ],
)
def test_a_wrong_range_is_refused(room: Room, text: str, message: str) -> None:
    _refuse(room, message, lease_range=text)


def test_a_cluster_without_a_cvip_or_desktops_is_refused(room: Room, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(certificate, "read_fingerprint", _READ_FINGERPRINT)
    _refuse(room, "ssi-desktop enable")
    path = room.root / configuration.SETTINGS
    path.write_text(path.read_text().replace("cvip =", "# cvip ="))
    _refuse(room, "no cvip")


def test_another_dhcp_server_needs_proxy_dhcp_and_the_interconnects_is_refused(room: Room) -> None:
    assert room.serve(proxy_dhcp=True, dry_run=True)[0].startswith("warning: no DHCP server answers on eth0")
    room.dhcp_servers = {"192.168.1.1": "52:54:00:00:00:99"}
    _refuse(room, "192.168.1.1 (52:54:00:00:00:99) is a DHCP server there (add --proxy-dhcp")
    _refuse(room, "leave one of them out", proxy_dhcp=True, lease_range="192.168.1.20-192.168.1.30")
    assert room.serve(proxy_dhcp=True)[-1] == "terminals boot from eth0 (192.168.1.0/24), proxy DHCP"
    room.dhcp_servers = {"10.0.0.1": "52:54:00:00:00:01"}
    _refuse(room, "on the same switch as the interconnect", proxy_dhcp=True)


def test_a_port_that_another_server_has_is_refused_but_not_our_own(room: Room) -> None:
    line = 'udp UNCONN 0 0 0.0.0.0%{}:67 0.0.0.0:* users:(("dnsmasq",pid=7,fd=4))\n'
    room.sockets = line.format("eth0")
    _refuse(room, "dnsmasq has udp 67")
    room.sockets = line.format("eth1")
    room.serve()
    room.sockets += line.format("eth0")
    room.serve()


def test_a_full_disk_is_refused_only_if_an_image_must_be_built(room: Room) -> None:
    room.free_gib = 1.5
    _refuse(room, "1.5 GiB free: building the terminals' image needs 3 GiB (free some space)")
    room.free_gib = 3
    room.serve()
    room.free_gib = 0.1
    room.serve()
    _refuse(room, "0.1 GiB free", rebuild=True)


def test_a_dry_run_changes_nothing(room: Room) -> None:
    before = machine_tree.picture(room.root)
    assert room.serve(dry_run=True) == [
        "would build the terminals' image in /var/lib/openssi-terminals/images",
        "would serve terminals on eth0 (192.168.1.0/24), DHCP range 192.168.1.128-192.168.1.254",
    ]
    assert machine_tree.picture(room.root) == before


def test_the_range_spares_other_machines_and_stays_when_terminals_answer(room: Room) -> None:
    room.neighbours = {"192.168.1.140", "192.168.1.250"}
    assert room.serve()[-1].endswith("192.168.1.141-192.168.1.249")
    room.neighbours.add("192.168.1.200")
    assert room.serve()[-1].endswith("192.168.1.141-192.168.1.249")
    service.stop_terminals(room.root, lambda _: None)
    (room.root / boot_server.LEASES).write_text("1 52:54:00:00:00:99 192.168.1.200 * *\n")
    assert room.serve()[-1].endswith("192.168.1.141-192.168.1.249")


def test_the_image_is_built_again_only_when_asked_or_for_another_recipe(room: Room) -> None:
    room.serve()
    room.fingerprint = bytes(32).hex(":")
    assert "former certificate" in str(service.terminals_line(room.root))
    room.serve(lease_range="192.168.1.20-192.168.1.30")
    assert service.terminals_line(room.root) == "terminals: 192.168.1.0/24, DHCP range 192.168.1.20-192.168.1.30"
    assert room.list_served() == ["build 1"]
    room.serve(rebuild=True)
    assert room.list_served() == ["build 2"]
    (room.root / "etc/os-release").write_text("VERSION_CODENAME=woody\n")
    assert "earlier version" in str(service.terminals_line(room.root))
    room.serve()
    assert room.list_served() == ["build 3"]


@pytest.mark.parametrize("failure", [KeyboardInterrupt(), CommandError("failed", status=1)], ids=["interrupt", "apt"])
def test_a_build_that_does_not_finish_leaves_the_served_image(room: Room, failure: BaseException) -> None:
    room.serve()
    before, room.failure = service.describe_terminals(room.root), failure
    with pytest.raises((Error, KeyboardInterrupt)) as problem:
        room.serve(rebuild=True)
    if isinstance(failure, Error):
        assert "image: Failed to fetch http://***@mirror.invalid (see /var/log/" in str(problem.value)
    assert service.describe_terminals(room.root) == before and room.list_served() == ["build 1"]
    assert not (room.root / image.STATE / "build").exists()


def test_off_keeps_the_image_and_may_be_repeated(room: Room) -> None:
    room.serve()
    for _ in range(2):
        service.stop_terminals(room.root, lambda _: None)
        assert service.describe_terminals(room.root) is service.terminals_line(room.root) is None
    room.serve()
    assert room.builds == 1


def test_another_node_serves_by_its_own_interface_and_address(room: Room, monkeypatch: pytest.MonkeyPatch) -> None:
    (room.root / "etc/default").mkdir(exist_ok=True)
    keyboard = 'XKBMODEL="pc105"\nXKBLAYOUT="de, us"\nXKBVARIANT=""\nXKBOPTIONS="x || shell"\n'
    (room.root / "etc/default/keyboard").write_text(keyboard)
    room.serve()
    room.links = [_link("eth0", "10.0.0.2/24"), _link("enp3s0", "192.168.1.6/24")]
    started: list[list[str]] = []
    monkeypatch.setenv("OPENSSI_ROOT", str(room.root))
    monkeypatch.setattr(os, "execv", lambda _, command: started.append(command))
    serve_terminals.main(["dnsmasq"])
    serve_terminals.main(["httpd"])
    assert "\ninterface=enp3s0\n" in Path(started[0][2].partition("=")[2]).read_text()
    assert "192.168.1.6:338" in started[1]
    kernel = (room.root / boot_server.RUNTIME / "tftp" / boot_server.SCRIPT).read_text().splitlines()[1]
    assert kernel.startswith("kernel http://192.168.1.6:338/")
    told = f"ssi.cvip={CVIP} ssi.fingerprint={room.fingerprint} ssi.cluster=galaxy ssi.model=pc105 ssi.layout=de,us"
    assert kernel.endswith(f"{told} || goto failed")


def test_settings_that_were_edited_are_reported_and_replaced(room: Room) -> None:
    room.serve()
    path = room.root / settings.FILE
    path.write_text(path.read_text().replace("galaxy", "a init=/bin/sh"))
    with pytest.raises(Error, match="cluster: not as ssi-desktop terminals writes it"):
        service.terminals_line(room.root)
    room.serve()
    assert "init=" not in path.read_text()


def test_apt_gets_the_nodes_sources_without_discs_and_our_repository(tmp_path: Path) -> None:
    parts = tmp_path / "etc/apt/sources.list.d"
    parts.mkdir(parents=True)
    (parts.parent / "sources.list").write_text("deb cdrom:[Debian]/ potato main\ndeb file:/srv/debian potato main\n")
    (parts / "debian.sources").write_text("URIs: mirror+file:/etc/apt/mirrors\n")
    (parts / "openssi.sources").write_text("URIs: http://repository.example.org\n")
    directory = apt_sources.write_apt_configuration(tmp_path, tmp_path / "apt", "").parent
    assert (directory / "sources.list").read_text().strip() == "deb copy:/srv/debian potato main"
    assert [path.read_text() for path in directory.glob("sources.list.d/*")] == ["URIs: mirror+file:/etc/apt/mirrors\n"]
    assert directory.stat().st_mode & 0o077 == 0
