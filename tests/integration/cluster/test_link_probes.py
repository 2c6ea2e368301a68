"""Questions to a real network: a neighbour with an address and a DHCP server, beside a server of our own."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest
from support.tools import ROOT, needs, unshare
from support.waiting import PATIENCE_S

from openssi.core import run

pytestmark = pytest.mark.integration

_ASK = """
import json, sys
from openssi.core.network import link_probes
owners = link_probes.find_owners("eth1", sys.argv[1], ["10.0.0.1", "10.0.0.7", "10.0.0.8"], seconds=3)
print(json.dumps([owners, link_probes.find_dhcp_servers("eth1", sys.argv[1], seconds=6)]))
"""


_BOOT = """
. "$1"
arping() { busybox arping "$@"; }
interface=eth1
for ssi_ip in 10.0.0.7/24 10.0.0.8/24; do use_address "$ssi_ip"; done
wait
"""


def test_a_node_names_the_machine_that_has_its_address(tmp_path: Path) -> None:
    needs("unshare", "ip", "dnsmasq", "busybox")
    part = tmp_path / "network.sh"
    part.write_text(
        (ROOT / "initrd/parts/network.sh").read_text().replace("/dev/kmsg", str(tmp_path / "log")).replace(">/", ">>/")
    )
    neighbours = [*unshare("--net", "--pid"), "sh", str(ROOT / "tests/support/programs/neighbours.sh"), str(tmp_path)]
    mac = run.output([*neighbours, "sh", "-c", _BOOT, "sh", str(part)], timeout=PATIENCE_S).decode().split()[0]
    assert (tmp_path / "log").read_text() == (
        f"<3>ssi: error: {mac} on eth1 has the address 10.0.0.7 of this node, too: give that machine another\n"
    )


def test_a_neighbour_is_known_by_its_address_and_by_what_it_lends(tmp_path: Path) -> None:
    needs("unshare", "ip", "dnsmasq")
    argv = [
        *unshare("--net", "--pid"),
        "sh",
        str(ROOT / "tests/support/programs/neighbours.sh"),
        str(tmp_path),
        sys.executable,
        "-c",
        _ASK,
    ]
    mac, answer = run.output(argv, env={"PYTHONPATH": str(ROOT / "src")}, timeout=PATIENCE_S).decode().splitlines()
    assert json.loads(answer) == [{"10.0.0.7": mac}, {"10.0.0.7": mac}]
