"""The service address, in a network namespace: it comes back whatever removes it."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from support.cluster.clusters import make_cluster
from support.tools import ROOT, needs, unshare
from support.waiting import PATIENCE_S

from openssi.cluster.config import configuration
from openssi.core import run

pytestmark = pytest.mark.integration

_CHANGES = """
set -e
there() { until ip -o -4 address show dev "$1" | grep -q " $service/32 "; do sleep 0.05; done; }
ip link add eth1 type veth peer name other
"$@" &
ip address add 10.0.0.1/24 dev eth1
ip link set eth1 up
there eth1
# ifdown and ifup, systemd-networkd, NetworkManager, netplan apply; another address comes first now
ip link set eth1 down
ip address flush dev eth1
ip address add 192.0.2.1/24 dev eth1
ip address add 10.0.0.1/24 dev eth1
ip link set eth1 up
there eth1
# udev
ip link set eth1 down
ip link set eth1 name lan0
ip address del "$service/32" dev lan0
ip link set lan0 up
there lan0
kill $!
wait $!
! ip address show | grep "$service"
"""


def test_the_service_address_comes_back_whatever_removes_it(tmp_path: Path) -> None:
    needs("unshare", "ip")
    cluster = configuration.load_cluster(make_cluster(tmp_path))
    with (tmp_path / configuration.TABLE).open("a") as table:
        table.write("126\tfaulty\n")  # a node's line is none of its business
    program = [sys.executable, str(ROOT / "node/tools/usr/lib/openssi/hold-service-address")]
    run.run(
        [*unshare("--net", "--pid"), "sh", "-c", _CHANGES, "sh", *program],
        env={"OPENSSI_ROOT": str(tmp_path), "PYTHONPATH": str(ROOT / "src"), "service": cluster.service_address},
        timeout=PATIENCE_S,
    )  # fmt: skip


_TAKEN = """
"$@" >"$log" &
until grep -q "answers for" "$log"; do sleep 0.05; done
kill $!
wait $!
"""


def test_another_machine_with_the_service_address_is_named(tmp_path: Path) -> None:
    needs("unshare", "ip", "dnsmasq")
    settings = make_cluster(tmp_path / "root") / configuration.SETTINGS
    settings.write_text(settings.read_text().replace("10.0.0.254", "10.0.0.7"))
    neighbours = ["sh", str(ROOT / "tests/support/programs/neighbours.sh"), str(tmp_path)]
    program = ["sh", "-c", f"set -- {sys.executable} {ROOT}/node/tools/usr/lib/openssi/hold-service-address\n{_TAKEN}"]
    mac = run.output(
        [*unshare("--net", "--pid"), *neighbours, *program],
        env={"OPENSSI_ROOT": str(tmp_path / "root"), "PYTHONPATH": str(ROOT / "src"), "log": str(tmp_path / "log")},
        timeout=PATIENCE_S,
    ).decode().strip()  # fmt: skip
    assert (tmp_path / "log").read_text().splitlines() == [
        "10.0.0.7 is on eth1",
        f"{mac} on eth1 answers for 10.0.0.7, too: give that machine another address",
    ]


_ANNOUNCE = """
import subprocess, sys
from openssi.cluster.nfsroot.service_address import announce_address

subprocess.run("ip link add eth1 type veth peer name other && ip link set other up && ip link set eth1 up", shell=True, check=True)
subprocess.run(sys.argv[1:], check=True)
announce_address("eth1", "10.0.0.254")
print("goes on")
"""


# A queue without room gives ENOBUFS, as a card does in the moment when it loses its link.
@pytest.mark.parametrize(
    "change", ["tc qdisc add dev eth1 root pfifo limit 0", "ip link set eth1 down", "ip link delete eth1"]
)
def test_an_announcement_that_cannot_leave_the_card_does_not_end_its_daemon(change: str) -> None:
    needs("unshare", "ip", "tc")
    program = [*unshare("--net", "--pid"), sys.executable, "-c", _ANNOUNCE, *change.split()]
    assert run.output(program, env={"PYTHONPATH": str(ROOT / "src")}, timeout=PATIENCE_S) == b"goes on\n"
