"""Bonded interconnects: what boot entries and images get, the first node on a bond, and root failover, which refuses one."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.ha.played_engine import SETTINGS, Engine, call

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
from openssi.netboot import dhcp

Call = Callable[..., str]
PORTS = "52:54:00:00:00:02,52:54:00:00:01:02"
REFUSAL = "root failover does not work on a bonded interconnect"


@pytest.fixture
def command(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Call:
    """Return the function that runs a command line, checks its exit status, and returns all that it prints."""
    monkeypatch.setattr("openssi.cluster.membership.node_sets.living_nodes", lambda _: [1])

    def called(line: str, status: int = 0) -> str:
        assert call(line, monkeypatch) == status
        return "".join(capsys.readouterr())

    return called


@pytest.fixture
def builds(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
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


def test_a_bond_with_one_port_is_reported(builds: list[str], command: Call) -> None:
    warning = "warning: node 2: one MAC address, so the bond has one port"
    assert warning in command("ssi-kernel set --arguments ssi.bond=active-backup")


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("lacp", "expected the mode active-backup, or 802.3ad for LACP"),
        (",miimon=50", "expected the mode"),
        ("802.3ad,miimon", "expected OPTION=VALUE"),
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


def _assert_refused(line: str, root: Path, command: Call) -> None:
    before = machine_tree.picture(root)
    assert REFUSAL in command(line, 1)
    after = machine_tree.picture(root)
    assert {name for name in {*before, *after} if before.get(name) != after.get(name) and "lock" not in name} == set()


@pytest.mark.parametrize(
    "line",
    [
        "ssi-kernel set --arguments ssi.bond=802.3ad",
        "ssi-kernel set -w 3 --arguments ssi.bond=active-backup",
        "ssi-create --yes --interconnect eth1,52:54:00:00:00:01,10.0.0.1/24 --kernel-arguments ssi.bond=802.3ad",
    ],
)
def test_an_ha_node_gets_no_bond(line: str, failover_tree: Path, command: Call) -> None:
    _assert_refused(line, failover_tree, command)


def test_a_bonded_node_does_not_become_an_ha_node(engine: Engine, command: Call) -> None:
    command("ssi-kernel set -w 4 --arguments ssi.bond=802.3ad")
    _assert_refused("ssi-chnode 4 --failover", engine.root, command)


@pytest.mark.parametrize("bond", ["eth1/bonding", "eth1/lower_bond0/bonding", "node 2"])
def test_root_failover_is_not_enabled_on_a_bond(
    bond: str, engine: Engine, command: Call, monkeypatch: pytest.MonkeyPatch
) -> None:
    enable.remove_configuration(engine.root)
    engine.view = ""
    monkeypatch.setattr(enable, "find_root_device", lambda: SETTINGS.device)
    if bond == "node 2":
        command("ssi-kernel set -w 2 --arguments ssi.bond=802.3ad")
    else:
        (engine.root / "sys/class/net" / bond).mkdir(parents=True)
    _assert_refused("ssi-failover on --witness 3", engine.root, command)
