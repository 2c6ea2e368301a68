"""Bonded interconnects: what boot entries and images get, the first node on a bond, and HA nodes on bonds and bridges."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import replace
from ipaddress import IPv4Interface
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.ha.played_engine import SETTINGS, Engine, call

from openssi.cluster.boot import localboot
from openssi.cluster.boot.bonded_nodes import DRIVER_LIST
from openssi.cluster.checks import health
from openssi.cluster.config import configuration, interfaces
from openssi.cluster.etc.changes import CommandChange
from openssi.cluster.failover import enable
from openssi.cluster.nfsroot import service_address
from openssi.cluster.provision import answers, first_node
from openssi.cluster.provision.answers import Answers
from openssi.core import run
from openssi.initrd.drivers import parse_driver_list
from openssi.netboot import dhcp, kernel_images

Call = Callable[..., str]
PORTS = "52:54:00:00:00:02,52:54:00:00:01:02"
FIRST = ("52:54:00:00:00:01", "52:54:00:00:01:01")
NICS = {
    f"eth{number}/{name}": text
    for number, mac in enumerate(FIRST, start=1)
    for name, text in {"device": "", "address": FIRST[0], "bonding_slave/perm_hwaddr": mac}.items()
}
# Files below /sys/class/net; tests/failover/test_interconnects.py has those of a kernel.
BOND = NICS | {
    "bond0/uevent": "DEVTYPE=bond",
    "bond0/lower_eth1": "",
    "bond0/lower_eth2": "",
    "bond0/bonding/mode": "active-backup 1",
    "bond0/bonding/miimon": "0",
    "bond0/bonding/lacp_rate": "slow 0",
}
VLAN = BOND | {
    "vlan7/uevent": "DEVTYPE=vlan",
    "vlan7/lower_bond0": "",
    "/proc/net/vlan/vlan7": "vlan7  VID: 7\t REORDER",
}
BRIDGE = {"br0/uevent": "DEVTYPE=bridge", "br0/lower_vnet0": "", "vnet0/uevent": ""}
ROUTES = "Iface Destination Gateway Flags RefCnt Use Metric Mask\n"


@pytest.fixture
def command(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Call:
    """Return the function that runs a command line, checks its exit status, and returns all that it prints."""
    monkeypatch.setattr("openssi.cluster.membership.node_sets.living_nodes", lambda _: [1])

    def called(line: str, status: int = 0) -> str:
        assert call(line, monkeypatch) == status
        return "".join(capsys.readouterr())

    return called


@pytest.fixture
def builds(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The drivers of the bond's list at each run of mkinitrd, whose images have just these names."""
    lists = []

    def build(change: CommandChange, root: Path, _: object) -> bool:
        assert change.argv[:2] == ("mkinitrd", "--all")
        lists.append(" ".join(line.name for line in parse_driver_list((root / DRIVER_LIST).read_text(), "")))
        for image in root.glob("boot/openssi-initrd.img-*"):
            image.write_text(f"drivers: {lists[-1]}")
        return True

    monkeypatch.setattr(CommandChange, "apply", build)
    return lists


def test_each_entry_of_a_node_has_all_its_addresses(cluster_tree: Path, command: Call) -> None:
    command(f"ssi-chnode 2 --mac {PORTS}")
    for name in ("01-52-54-00-00-00-02", "01-52-54-00-00-01-02"):
        for path in (f"pxelinux.cfg/{name}", f"ipxe/{name}.ipxe", f"grub/{name}.cfg"):
            assert f" ssi.mac={PORTS} BOOTIF={name}" in (cluster_tree / "tftpboot" / path).read_text()
        assert f"ssi.mac={PORTS}" in (cluster_tree / "tftpboot/ssi" / name).read_text().split()


@pytest.mark.parametrize("nodes", ["", "-w 2"], ids=["all", "one"])
def test_images_have_the_driver_only_while_there_is_a_bond(
    nodes: str, cluster_tree: Path, builds: list[str], command: Call
) -> None:
    command(f"ssi-chnode 2 --mac {PORTS}")
    assert "! mkinitrd --all" in command(f"ssi-kernel set {nodes} --arguments ssi.bond=802.3ad --dry-run")
    assert not (cluster_tree / DRIVER_LIST).exists()
    assert "warning" not in command(f"ssi-kernel set {nodes} --arguments ssi.bond=802.3ad,miimon=50")
    assert (cluster_tree / "tftpboot/initrd.img").read_text() == "drivers: bonding"
    assert "ssi.bond=802.3ad,miimon=50" in (cluster_tree / "tftpboot/ssi/01-52-54-00-00-01-02").read_text()
    command("ssi-ksync")
    command(f"ssi-kernel set {nodes} --arguments ssi.bond=")
    assert builds == ["bonding", ""]


def test_a_bond_with_one_port_is_reported(cluster_tree: Path, builds: list[str], command: Call) -> None:
    warning = "warning: node 2: one MAC address, so the bond has one port"
    assert warning in command("ssi-kernel set --arguments ssi.bond=active-backup")


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("lacp", "expected the mode active-backup, or 802.3ad for LACP"),
        (",miimon=50", "expected the mode"),
        ("802.3ad,miimon", "expected OPTION=VALUE"),
        ("802.3ad,name=a/b", "expected a name such as"),
        ("802.3ad,mimon=50", "expected OPTION=VALUE with one of ad_select"),
    ],
)
def test_a_wrong_bond_reaches_no_entry(value: str, message: str, cluster_tree: Path, command: Call) -> None:
    before = machine_tree.picture(cluster_tree / "tftpboot")
    assert message in command(f"ssi-kernel set --arguments ssi.bond={value}", 1)
    with (cluster_tree / configuration.SETTINGS).open("a") as settings:
        settings.write(f'kernel-arguments = "ssi.bond={value}"\n')
    assert message in command("ssi-ksync", 1)
    assert machine_tree.picture(cluster_tree / "tftpboot") == before


@pytest.mark.parametrize("name", ["bond0", "bond0.7"])
def test_the_first_node_serves_on_a_bond(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Ports, bond and VLAN have one MAC address."""
    own = [{"family": "inet", "local": "10.0.0.1", "prefixlen": 24, "scope": "global"}]
    links = [
        {"ifname": link, "link_type": "ether", "address": "52:54:00:00:00:01", "addr_info": []}
        for link in ("eth1", "eth2", "bond0", "bond0.7")
    ]
    next(link for link in links if link["ifname"] == name)["addr_info"] = own
    with monkeypatch.context() as patch:
        patch.setattr(run, "output", lambda *_, **__: json.dumps(links).encode())
        cards = interfaces.list_interfaces()
    assert [card.name for card in cards] == [name]
    root = machine_tree.make(tmp_path)
    checked = answers.check_answers(Answers(1, name, "P", "", "galaxy", False), cards, {})
    assert first_node.create_cluster(root, checked, lambda _: None) == []
    assert f"interface={name}" in (root / dhcp.CONFIGURATION).read_text().splitlines()
    cluster = configuration.load_cluster(root)
    own.append({"family": "inet", "local": cluster.service_address, "prefixlen": 32, "scope": "global"})
    monkeypatch.setattr(run, "output", lambda *_, **__: json.dumps(links).encode())
    assert list(health.address_problems(cluster, service_address.list_addresses(cluster))) == []


@pytest.fixture
def before_failover(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The tree of a cluster that is ready for ssi-failover on."""
    enable.remove_configuration(engine.root)
    engine.view = ""
    monkeypatch.setattr(enable, "find_root_device", lambda: SETTINGS.device)
    return engine.root


def _build(root: Path, name: str, texts: dict[str, str]) -> None:
    """Give the first node these links, and ``name`` as its interconnect."""
    for path, text in texts.items():
        file = root / (path[1:] if path[0] == "/" else f"sys/class/net/{path}")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{text}\n")
    if (root / configuration.SETTINGS).exists():
        settings = replace(configuration.load_cluster(root).settings, interface=name)
        (root / configuration.SETTINGS).write_text(settings.text)


def _register_ports(root: Path) -> None:
    table = root / configuration.TABLE
    table.write_text(table.read_text().replace(FIRST[0], ",".join(FIRST)))


def _entry(root: Path, number: int) -> str:
    """Return the initrd's arguments on the boot device of a node, from its MAC addresses on."""
    cluster = configuration.load_cluster(root)
    images = [replace(image, variant="failover") for image in kernel_images.find_kernel_images(root)]
    text = localboot.grub_configuration(cluster, cluster.node(number), images)
    return " ".join(re.findall(r"ssi\.\S+", re.findall(r"ssi\.mac=.*", text)[0].replace(" openssi.", " ")))


@pytest.mark.parametrize(
    ("name", "texts", "words", "drivers"),
    [
        ("bond0", BOND, "ssi.bond=active-backup", ["bonding"]),
        (
            "bond0",
            BOND | {"bond0/bonding/mode": "802.3ad 4", "bond0/bonding/xmit_hash_policy": "layer3+4 1"},
            "ssi.bond=802.3ad,lacp_rate=slow,xmit_hash_policy=layer3+4",
            ["bonding"],
        ),
        (
            "bond1",
            {path.replace("bond0", "bond1"): text for path, text in BOND.items()}
            | {"bond1/bonding/arp_interval": "200", "bond1/bonding/arp_ip_target": "10.0.0.8 10.0.0.9"},
            "ssi.bond=active-backup,name=bond1,arp_interval=200,arp_ip_target=+10.0.0.8,arp_ip_target=+10.0.0.9",
            ["bonding"],
        ),
        (
            "br0",
            VLAN
            | BRIDGE
            | {
                "br0/lower_vlan7": "",
                "/proc/net/route": f"{ROUTES}br0 00000000 FE00000A 3 0 0 0 00000000\nbr0 0000000A 00000000 1 0 0 0 00FFFFFF\n"
                "br0 0000010A FD00000A 3 0 0 100 0000FFFF\neth0 0000020A 0100A8C0 3 0 0 0 0000FFFF",
            },
            "ssi.bond=active-backup ssi.vlan=7 ssi.bridge=br0 ssi.route=0.0.0.0/0,10.0.0.254",
            ["bonding", "bridge"],
        ),
    ],
    ids=["active-backup", "LACP", "another name", "bridge on a VLAN"],
)
def test_the_first_node_boots_with_the_interconnect_that_it_has(
    name: str, texts: dict[str, str], words: str, drivers: list[str], before_failover: Path, command: Call
) -> None:
    root = before_failover
    _build(root, name, texts)
    _assert_refused("ssi-create --yes registers them", root, command)
    _register_ports(root)
    command("ssi-failover on --witness 3")
    assert _entry(root, 1) == f"ssi.mac={','.join(FIRST)} {words}"
    assert "ssi.bond" not in _entry(root, 2)
    assert (root / enable.CONFIGURATION / "modules.d/interconnect").read_text().split() == drivers


def test_the_note_stays_when_the_initrd_has_built_a_part_only(before_failover: Path, command: Call) -> None:
    root = before_failover
    _build(root, "bond0", BOND)
    _register_ports(before_failover)
    command("ssi-failover on --witness 3")
    _build(root, "eth1", {"/run/ssi/failover": ""})
    command("ssi-failover update")
    assert _entry(root, 1).endswith(" ssi.bond=active-backup")


def test_the_bond_of_the_other_nodes_is_not_that_of_the_first(
    before_failover: Path, builds: list[str], command: Call
) -> None:
    command("ssi-kernel set --arguments ssi.bond=802.3ad")
    command("ssi-failover on --witness 3")
    assert _entry(before_failover, 1).endswith(" ssi.bond=802.3ad ssi.bond=")
    assert _entry(before_failover, 2).endswith(" ssi.bond=802.3ad")


def test_ha_nodes_get_a_bond_or_a_bridge_later(engine: Engine, builds: list[str], command: Call) -> None:
    assert "node 1: one MAC address" in command("ssi-kernel set -w 1 --arguments ssi.bond=802.3ad")
    assert "expected a name such as" in command("ssi-kernel set -w 2 --arguments ssi.bridge=a/b", 1)
    command("ssi-kernel set -w 2 --arguments ssi.bridge=br0")
    assert builds == ["bonding", "bonding bridge"]


def test_ssi_create_registers_the_nics_under_the_interconnect(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    _build(root, "br0", VLAN | BRIDGE | {"br0/lower_vlan7": ""})
    card = interfaces.Interface("br0", "7a:00:00:00:00:99", IPv4Interface("10.0.0.1/24"))
    checked = answers.check_answers(Answers(1, "br0", "P", "", "galaxy", False), [card], {})
    assert first_node.create_cluster(root, checked, lambda _: None) == []
    assert configuration.load_cluster(root).init_node.mac == ",".join(FIRST)


def test_the_whole_interconnect_stays_up_until_the_restart(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    _build(cluster_tree, "br0", VLAN | BRIDGE | {"br0/lower_vlan7": ""})
    card = interfaces.Interface("br0", FIRST[0], IPv4Interface("10.0.0.1/24"))
    monkeypatch.setattr(interfaces, "find_card_on", lambda _: card)
    enable.keep_card(configuration.load_cluster(cluster_tree))
    assert (cluster_tree / "run/ssi/networking").read_text() == "EXCLUDE_INTERFACES=br0 vlan7 bond0 eth1 eth2\n"


def _assert_refused(message: str, root: Path, command: Call) -> None:
    before = machine_tree.picture(root)
    assert message in command("ssi-failover on --witness 3", 1)
    after = machine_tree.picture(root)
    assert {name for name in {*before, *after} if before.get(name) != after.get(name) and "lock" not in name} == set()


@pytest.mark.parametrize(
    ("name", "texts", "message"),
    [
        ("bond0", BOND | {"bond0/bonding/mode": "balance-rr 0"}, "bonding mode balance-rr"),
        ("br0", NICS | BRIDGE | {"br0/lower_eth1": "", "br0/lower_eth2": ""}, "br0: lies on eth1, eth2"),
        ("br0", BRIDGE, "br0: lies on no NIC"),
        ("br0", BOND | BRIDGE | {"br0/lower_bond0": "", "br0/bridge/vlan_filtering": "1"}, "VLAN-aware bridge"),
        ("team0", NICS | {"team0/lower_eth1": ""}, "team0: an HA node cannot build it"),
        ("ovsbr0", {"ovsbr0/uevent": ""}, "ovsbr0: an HA node cannot build it"),
        (
            "vlan7",
            {path.replace("vlan7/lower_bond0", "vlan7/lower_br0"): text for path, text in VLAN.items()}
            | BRIDGE
            | {"br0/lower_bond0": ""},
            "br0: an HA node cannot build it",
        ),
        ("vlan7", VLAN | {"/proc/net/route": f"{ROUTES}bond0 0000A8C0 0 1 0 0 0 00FFFFFF"}, "lose 192.168.0.0/24"),
    ],
)
def test_what_the_initrd_cannot_build_is_refused(
    name: str, texts: dict[str, str], message: str, before_failover: Path, command: Call
) -> None:
    _register_ports(before_failover)
    _build(before_failover, name, texts)
    _assert_refused(message, before_failover, command)
