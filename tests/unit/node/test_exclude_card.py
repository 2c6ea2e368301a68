"""ifupdown leaves alone the cards that a member's root depends on."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import ROOT

from openssi.core import run

PROGRAM = ROOT / "node/failover/usr/lib/openssi/exclude-card"


@pytest.mark.parametrize(
    ("more", "excluded"),
    [
        ({"run/ssi/failover": ""}, ["eth0"]),
        ({"run/ssi/failover": "", "run/ssi/disk-cards": "0a\n0c"}, ["eth0", "eth2"]),
        ({"run/ssi/role": "node", "cluster/etc/failover.fstab": ""}, ["eth0"]),
        ({"run/ssi/role": "node", "cluster/etc/failover.fstab": "", "run/ssi/nodenum": "2"}, []),
        ({"run/ssi/role": "init", "cluster/etc/failover.fstab": ""}, []),
        ({"run/ssi/role": "node"}, []),
    ],
)
def test_the_cards_of_the_boot_image_are_excluded(tmp_path: Path, more: dict[str, str], excluded: list[str]) -> None:
    cards = {"eth0": "0a", "eth1": "0b", "eth2": "0c", "tun0": ""}
    texts = {f"sys/class/net/{card}/address": mac for card, mac in cards.items()}
    texts |= {f"sys/class/net/{card}/device": "" for card in cards}
    texts |= {"run/ssi/nodenum": "1", "etc/clustertab": "1 10.0.0.1 0a P 1 -\n2 10.0.0.2 0d P 0 -"}
    for name, text in {**texts, "run/ssi/interconnect": "0a", **more}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    env = {"OPENSSI_ROOT": str(tmp_path), "PATH": run.PATH}
    assert [card for card in cards if run.run_status([PROGRAM, card], env=env)[0]] == excluded
    run.run([PROGRAM], env=env)
    lines = [path.read_text() for path in tmp_path.glob("run/ssi/networking")]
    assert lines == ([f"EXCLUDE_INTERFACES={' '.join(excluded)}\n"] if excluded else [])


def test_a_bond_that_has_changed_its_address_is_excluded_with_all_ports(tmp_path: Path) -> None:
    """With fail_over_mac=active each port keeps its own address, and the bond has that of the active one."""
    net = tmp_path / "sys/class/net"
    for name, mac in {"bond9": "0b", "eth0": "0a", "eth1": "0b", "eth2": "0c", "eth3": "0d"}.items():
        (net / name).mkdir(parents=True)
        (net / name / "address").write_text(f"{mac}\n")
    for port in (net / name for name in ("eth0", "eth1", "eth2")):
        for directory in ("device", "bonding_slave"):
            (port / directory).mkdir()
        (port / "bonding_slave/perm_hwaddr").symlink_to("../address")
        (port / "master").symlink_to("../bond9")
    (tmp_path / "run/ssi").mkdir(parents=True)
    (tmp_path / "run/ssi/failover").touch()
    (tmp_path / "run/ssi/interconnect").write_text("0a\n")
    run.run([PROGRAM], env={"OPENSSI_ROOT": str(tmp_path), "PATH": run.PATH})
    assert (tmp_path / "run/ssi/networking").read_text() == "EXCLUDE_INTERFACES=bond9 eth0 eth1 eth2\n"
