"""The initrd's bond, with a directory for sysfs; tests/boot/test_initrd.py has the real driver."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import ROOT

from openssi.core import run

_PORTS = "ssi.mac=52:54:00:00:00:01,52:54:00:00:00:02 BOOTIF=01-52-54-00-00-00-02"
_STAND_INS = """
say() { echo "$*"; }
complain() { echo "$*"; }
load() { :; }
load_for_devices() { [ "$waited" != 20 ] || [ ! -e /sys/class/net/.late ] || mv /sys/class/net/.late /sys/class/net/eth0; }
usleep() { waited=$((waited + 1)); }
add_port() { ln -s ../bond0 "/sys/class/net/$1/master"; }
start_interfaces() { echo "on$interfaces"; }
find_interfaces
"""


@pytest.fixture
def net(tmp_path: Path) -> Path:
    """A machine with the driver and three NICs, of which eth2 is on another network."""
    for number in range(3):
        (tmp_path / f"eth{number}/device").mkdir(parents=True)
        (tmp_path / f"eth{number}/address").write_text(f"52:54:00:00:00:0{number + 1}\n")
    (tmp_path / "bond0/bonding").mkdir(parents=True)
    (tmp_path / "bonding_masters").touch()
    return tmp_path


def _boot(net: Path, parameters: str) -> list[str]:
    parts = [(ROOT / f"initrd/parts/{name}.sh").read_text() for name in ("parameters", "network", "bond")]
    script = "\n".join([*parts, f"read_parameters '{parameters}'", _STAND_INS]).replace("/sys/class/net", str(net))
    return run.output(["sh", "-c", script], timeout=60).decode().splitlines()


def _list_ports(net: Path) -> list[str]:
    return sorted(path.name for path in net.iterdir() if (path / "master").exists())


@pytest.mark.parametrize(
    ("bond", "options"),
    [
        ("active-backup", {"mode": "active-backup", "miimon": "100"}),
        ("802.3ad", {"mode": "802.3ad", "miimon": "100", "lacp_rate": "fast"}),
        ("802.3ad,lacp_rate=slow,miimon=50", {"mode": "802.3ad", "miimon": "50", "lacp_rate": "slow"}),
    ],
)
def test_the_nics_of_the_node_and_no_others_become_ports(net: Path, bond: str, options: dict[str, str]) -> None:
    assert _boot(net, f"{_PORTS} ssi.bond={bond}") == ["on bond0"]
    assert _list_ports(net) == ["eth0", "eth1"]
    assert {path.name: path.read_text().strip() for path in (net / "bond0/bonding").iterdir()} == options


def test_a_bond_may_have_another_name(net: Path) -> None:
    (net / "bond1/bonding").mkdir(parents=True)
    _boot(net, f"{_PORTS} ssi.bond=active-backup,name=bond1,updelay=200")
    assert sorted(path.name for path in (net / "bond1/bonding").iterdir()) == ["miimon", "mode", "updelay"]
    assert list((net / "bond0/bonding").iterdir()) == []


def test_a_nic_that_appears_late_becomes_a_port(net: Path) -> None:
    (net / "eth0").rename(net / ".late")
    assert _boot(net, f"{_PORTS} ssi.bond=802.3ad") == ["on bond0"]
    assert _list_ports(net) == ["eth0", "eth1"]


def test_a_node_boots_without_a_broken_nic_and_says_so(net: Path) -> None:
    (net / "eth0").rename(net / ".broken")
    missing, chosen = _boot(net, f"{_PORTS} ssi.bond=802.3ad")
    assert missing.startswith("bond0 lacks the port 52:54:00:00:00:01:") and chosen == "on bond0"


def test_without_the_driver_a_node_boots_by_one_nic(net: Path) -> None:
    (net / "bonding_masters").unlink()
    complaint, chosen = _boot(net, f"{_PORTS} ssi.bond=802.3ad")
    assert complaint.startswith("no bond: this image lacks the driver") and chosen == "on eth1"


def test_without_mac_addresses_no_bond_joins_all_networks(net: Path) -> None:
    complaint, chosen = _boot(net, "ssi.bond=802.3ad")
    assert complaint.startswith("no bond: expected the MAC addresses") and chosen == "on eth0 eth1 eth2"


def test_a_later_empty_argument_cancels_the_bond(net: Path) -> None:
    assert _boot(net, f"{_PORTS} ssi.bond=802.3ad ssi.bond=") == ["on eth1"]


def test_the_bond_of_a_hook_takes_the_place_of_its_ports(net: Path) -> None:
    (net / "eth1/bonding_slave").mkdir()
    (net / "eth1/address").rename(net / "eth1/bonding_slave/perm_hwaddr")
    (net / "eth1/address").write_text("52:54:00:00:00:01\n")
    (net / "eth1/master").symlink_to("../bond0")
    assert _boot(net, "BOOTIF=01-52-54-00-00-00-02") == ["on bond0"]
