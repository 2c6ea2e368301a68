"""The CVIP behind Debian's ufw and firewalld on its director, with their default rules: two nodes and a client in one machine."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import pytest
from support.tools import ROOT, needs

from openssi.core.qemu import Machine
from openssi.cvip.conntrack_rules import TABLE
from openssi.cvip.port_weights import FILE, CvipSettings, PortWeight
from openssi_build.boot import qualified_kernels
from openssi_build.lab.debian_machine import run_debian_machine
from openssi_build.packages.depends import list_debian_depends
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = [pytest.mark.boot, pytest.mark.exhaustive]

_PACKAGES = [
    "busybox-static", "firewalld", "nftables", "ufw",
    *list_debian_depends(ROOT, ["openssi-cvip", "openssi-tools"]),
]  # fmt: skip
_MODULES = (
    "bridge", "ip6t_REJECT", "ip6t_rt", "ip_vs", "ip_vs_mh", "ipt_REJECT", "nf_log_syslog", "nft_chain_nat", "nft_compat",
    "nft_ct", "nft_fib_inet", "nft_limit", "nft_log", "nft_reject_inet", "tcp_diag", "udp_diag", "veth", "xt_LOG",
    "xt_addrtype", "xt_conntrack", "xt_hl", "xt_limit", "xt_tcpudp",
)  # fmt: skip
_CLOSED = 83  # balanced, and opened in no firewall
_OWN = 84  # not balanced, and opened in both
# Node 2 is the interconnect, which is trusted. The last rule of each is that of README.CVIP for the director's own connections.
_SETTINGS = """
ufw allow from 10.0.0.2
ufw allow 81/tcp
ufw allow 84/tcp
ufw allow proto tcp from 10.0.0.100 port 81
sed -i s/^ENABLED=no/ENABLED=yes/ /etc/ufw/ufw.conf
firewall-offline-cmd --zone=trusted --add-source=10.0.0.2
firewall-offline-cmd --add-port=82/tcp --add-port=84/tcp
firewall-offline-cmd --add-rich-rule='rule family=ipv4 source address=10.0.0.100 source-port port=82 protocol=tcp accept'
"""


@dataclass(frozen=True)
class Firewall:
    """The port that a firewall admits, and its commands."""

    port: int
    start: str
    reload: str
    stop: str


UFW = Firewall(81, *(f"on 1 /usr/lib/ufw/ufw-init {verb}" for verb in ("start", "force-reload", "flush-all")))
FIREWALLD = Firewall(
    82,
    "mkdir /run/dbus && dbus-daemon --system && on 1 firewalld && until firewall-cmd --state; do sleep 1; done",
    "firewall-cmd --reload",
    "kill $(cat /run/firewalld.pid)",
)


@pytest.fixture(scope="module")
def machine(project: Project, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    """The machine of tests/support/programs/cvip_nodes.sh, in which nodes 1 and 2 serve the ports 81 to 83."""
    needs("qemu-system-x86_64", "mmdebstrap")
    kernel = qualified_kernels.fetch_kernel(project)
    with Chroot(project.chroot_base(_PACKAGES)) as session:
        for path in ("node/cvip", "src", "tests/support/programs/cvip_nodes.sh", "tests/support/programs/cvip_peer.py"):
            session.copy_in(ROOT / path, f"/{(ROOT / path).name}")
        (session.path / "cvip.toml").write_text(CvipSettings((), (PortWeight(81, _CLOSED),)).text)
        session.run(["python3", "-m", "compileall", "-q", "/src/openssi"])
        session.run(["sh", "-ec", _SETTINGS])
        with run_debian_machine(kernel, session, tmp_path_factory.mktemp("firewalls"), _MODULES) as machine:
            machine.output(f". /cvip_nodes.sh; cp /cvip.toml /nodes/shared/{FILE}; take_over 1 1 2; serve 1; serve 2")
            machine.output(
                "for n in 1 2; do for p in 81 82 83; do on $n python3 /cvip_peer.py serve '' $p $n & done; done"
            )
            machine.output(f"{{ on 1 python3 /cvip_peer.py serve '' {_OWN} 1 & }}")
            machine.output("until_pool '81:1=1 81:2=1 82:1=1 82:2=1 83:1=1 83:2=1'", 180)
            machine.output(f"until on 1 nft list table {TABLE}; do sleep 1; done")
            yield machine


@pytest.fixture(scope="module", params=[UFW, FIREWALLD], ids=["ufw", "firewalld"])
def port(machine: Machine, request: pytest.FixtureRequest) -> Iterator[int]:
    """The open port of a firewall that has been started and reloaded on the director."""
    firewall: Firewall = request.param
    machine.output(firewall.start)
    machine.output(firewall.reload)
    yield firewall.port
    machine.output(firewall.stop)


def _use_connections(machine: Machine, client: int, port: int) -> list[str]:
    """Return the nodes that answer connections which the ``client`` then ends."""
    return machine.output(f"on {client} python3 /cvip_peer.py close $cvip {port} 32", 120).split()


def _count_open(machine: Machine, port: int) -> int:
    """Return the number of connections that the director takes for open."""
    return int(machine.output(f"on 1 ipvsadm -Lnc | grep 'ESTABLISHED.* '$cvip':{port} ' | wc -l"))


def test_connections_end_when_the_client_ends_them(machine: Machine, port: int) -> None:
    assert _use_connections(machine, 9, port) == ["1", "2"]
    assert _count_open(machine, port) == 0
    assert machine.output(f"for n in 1 2; do on $n ss -Htn state established sport = {port}; done").split() == []


@pytest.mark.usefixtures("port")
def test_conntrack_follows_connections_to_a_port_that_is_not_balanced(machine: Machine) -> None:
    assert _use_connections(machine, 9, _OWN) == ["1"]
    states = machine.output(f"on 1 awk '/ dport={_OWN} / {{ print $6 }}' /proc/net/nf_conntrack | sort -u").split()
    assert "TIME_WAIT" in states
    assert "ESTABLISHED" not in states


@pytest.mark.usefixtures("port")
def test_a_port_that_the_firewall_does_not_admit_stays_closed(machine: Machine) -> None:
    machine.output(f"! on 9 busybox nc -w 2 $cvip {_CLOSED} </dev/null")
    machine.output(f"! on 1 ipvsadm -Lnc | grep $cvip:{_CLOSED}")


def test_icmp_errors_reach_the_real_server(machine: Machine, port: int) -> None:
    """As those by which it finds the path's MTU: here the client's answer to each SYN-ACK."""
    rule = f"type filter hook input priority 0; tcp sport {port} reject with icmp host-unreachable;"
    machine.output(
        f"on 9 sysctl net.ipv4.icmp_ratelimit=0; on 2 nstat -n; on 9 nft 'table inet client {{ chain input {{ {rule} }}; }}'"
    )
    machine.output(
        f"on 9 sh -c 'for _ in $(seq 20); do busybox nc -w 2 $0 {port} & done; wait' $cvip; on 9 nft flush ruleset"
    )
    assert "IcmpInDestUnreachs" in machine.output("on 2 nstat IcmpInDestUnreachs")


def test_the_programs_of_the_director_are_clients_too(machine: Machine, port: int) -> None:
    assert _use_connections(machine, 1, port) == ["1", "2"]


def test_without_the_table_connections_stay_open_and_the_daemon_loads_it_again(machine: Machine, port: int) -> None:
    before = _count_open(machine, port)
    machine.output(f"kill -STOP $(cat /nodes/1.pid); on 1 nft delete table {TABLE}")
    _use_connections(machine, 9, port)
    after = _count_open(machine, port)
    machine.output(f"kill -CONT $(cat /nodes/1.pid); until on 1 nft list table {TABLE}; do sleep 1; done")
    assert after > before
    machine.output("until grep 'removed by another program' /nodes/1.log; do sleep 1; done")
