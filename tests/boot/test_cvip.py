"""The CVIP with Debian's kernel: three nodes and a client in network namespaces of one machine; the tests share it, in this order."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.tools import HA_RUNTIME, ROOT, needs

from openssi.cluster.etc import derived_files
from openssi.core.qemu import Machine
from openssi.cvip.port_weights import CvipSettings, PortWeight
from openssi_build.boot import qualified_kernels
from openssi_build.lab.debian_machine import run_debian_machine
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.boot

BALANCED = CvipSettings((), (PortWeight(80, 81),))
_HTTP = "80:2=1 80:3=1"
_MODULES = (
    "bridge",
    "ip_vs",
    "ip_vs_mh",
    "nf_tables",
    "nfsd",
    "nfsv4",
    "nft_reject_inet",
    "tcp_diag",
    "udp_diag",
    "veth",
)


class Nodes:
    """The nodes of tests/support/programs/cvip_nodes.sh."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine

    def do(self, line: str) -> str:
        """Run ``line`` with the functions of the script; return its output; fail unless it exits 0."""
        status, output = self._machine.command(line)
        assert status == 0, output + self._machine.command("tail /nodes/*.log")[1]
        return output.strip()

    def write(self, settings: CvipSettings) -> None:
        """Write ``settings`` as the commands do, which take their time here."""
        text = shlex.quote(settings.text.replace("\n", "\\n"))
        self.do(f"printf %b {text} >/nodes/cvip.toml; mv /nodes/cvip.toml /nodes/shared/cluster/etc/")


@pytest.fixture(scope="module")
def nodes(project: Project, root: Path, cache: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    """Nodes of which 2 and 3 serve http at the CVIP, and all answer with their numbers at port 81."""
    needs("qemu-system-x86_64", "mmdebstrap")
    kernel = qualified_kernels.fetch_kernel(project)
    with Chroot(package_chroot.machine_base(root, cache)) as session:
        for path in ("node/cvip", "src"):
            session.copy_in(ROOT / path, f"/{Path(path).name}")
        for name in ("cvip_nodes.sh", "cvip_peer.py", "init_node.sh", "listens.py"):
            session.copy_in(ROOT / "tests/support/programs" / name, f"/{name}")
        session.copy_in(HA_RUNTIME / "lib/failover/stop-outside", "/stop-outside")
        session.copy_in(ROOT / "node/failover/usr/lib/systemd/system/openssi-nfs.service.d", "/openssi-nfs.service.d")
        for path in (
            "node/cvip/usr/lib/openssi/nfs-network",
            "node/cvip/usr/lib/openssi/nfs.conf.d",
            "node/cvip/usr/lib/openssi/serve-nfs",
            "node/tools/usr/lib/openssi/require-inodes",
        ):
            session.copy_in(ROOT / path, f"/usr/lib/openssi/{Path(path).name}")
        session.run(["python3", "-m", "compileall", "-q", "/src/openssi"])
        with run_debian_machine(kernel, session, tmp_path_factory.mktemp("cvip"), _MODULES) as machine:
            cluster = Nodes(machine)
            cluster.do(
                "own_kernel=yes; . /cvip_nodes.sh; take_over 1 1 2 3; for number in 1 2 3; do serve $number; done"
            )
            cluster.do("for number in 2 3; do on $number busybox httpd -p 80 -h /nodes/$number/www; done")
            cluster.do("for number in 1 2 3; do on $number python3 /cvip_peer.py serve '' 81 $number & done")
            cluster.write(BALANCED)
            cluster.do(f"until_pool '{_HTTP} 81:1=1 81:2=1 81:3=1'")
            yield cluster


def test_nodes_that_listen_answer_for_the_cluster(nodes: Nodes) -> None:
    assert nodes.do("ask 16") == "2 3"


def test_the_programs_of_the_director_are_clients_too(nodes: Nodes) -> None:
    assert nodes.do("ask 16 1") == "2 3"


def test_the_kernel_tells_the_daemon_of_each_listen_and_of_no_connection(nodes: Nodes) -> None:
    nodes.do("ls /nodes/sys/kernel/tracing/instances/openssi_cvip_2 && ! grep 'polling the sockets' /nodes/?.log")
    assert nodes.do("on 2 python3 /listens.py").split() == ["listen", "close"]
    nodes.do("! grep test/ /nodes/sys/kernel/tracing/kprobe_events")


def test_all_open_connections_to_other_nodes_survive_the_director(nodes: Nodes) -> None:
    nodes.do("open_connections 300")
    before = nodes.do("cat /held")
    nodes.do(f"switch_off 1; take_over 2 2 3; until_pool '{_HTTP} 81:2=1 81:3=1'")
    assert set(before) == set("123")
    assert nodes.do("use_connections; cat /held") == before.replace("1", "-")


def test_connections_that_avoided_a_drained_node_survive_a_move_of_the_director(nodes: Nodes) -> None:
    nodes.do(f"switch_on 1; take_over 2 1 2 3; until_pool '{_HTTP} 81:1=1 81:2=1 81:3=1'")
    nodes.write(BALANCED.with_drained([3], drained=True))
    nodes.do("until_pool '80:2=1 81:1=1 81:2=1'; open_connections 100")
    before = nodes.do("cat /held")
    nodes.do("take_over 1 1 2 3; until_pool '80:2=1 81:1=1 81:2=1'")
    nodes.do("while on 2 ip address show eth0 | grep -q 10.0.0.100; do sleep 1; done")
    assert nodes.do("use_connections; cat /held") == before
    assert nodes.do("on 2 ip route show table local dev eth0 10.0.0.100") == ""


def test_a_node_with_a_card_outside_answers_there_what_the_director_passes_over_the_interconnect(nodes: Nodes) -> None:
    nodes.write(BALANCED)
    nodes.do("for number in 1 2; do on $number sysctl net.ipv4.conf.all.rp_filter=2; done")  # as on Debian
    nodes.do("separate; restart 3 2 1; until_pool '80:2=1 81:1=1 81:2=1'")
    nodes.do("until ip -n node1 address show eth1 | grep -q $cvip; do sleep 1; done")
    assert nodes.do("ask 8") == "2"
    nodes.do("set_cvip 10.0.0.100; ip link set port9 up; restart 1")
    nodes.do("until ip -n node1 address show eth0 | grep -q $cvip; do sleep 1; done")


def test_a_client_outside_sees_its_export_alone_and_keeps_its_lock_over_a_restart(nodes: Nodes) -> None:
    nodes.do(
        "leave 2; leave 3; boot; echo '/home 10.0.0.9(rw,no_root_squash,fsid=5,subtree_check)' >/nodes/root/cluster/etc/exports"
    )
    nodes.do("inside systemctl start openssi-nfs")
    nodes.do("mkdir /home9 /seen && on_network 9 mount -o vers=4.2 10.0.0.100:/home /home9 && echo kept >/home9/file")
    assert nodes.do("cat /nodes/root/home/file") == "kept"
    # the root's server goes on beside it, for the nodes alone
    assert nodes.do("on_network 9 mount -o vers=4.2 10.0.0.100:/ /seen; ls /seen; umount /seen") == "home"
    nodes.do("! on_network 9 mount -o vers=4.2 10.0.0.100:/etc /seen")
    nodes.do("! on_network 9 mount -o vers=4.2 10.0.0.254:/ /seen")
    assert "etc" in nodes.do("on_network 2 mount -o vers=4.2 10.0.0.254:/ /seen; ls /seen").split()
    # held by the client while the server is another one, with another name, on a root of which a user has taken each inode
    nodes.do("exec 4>/home9/lock; flock 4; hostname other; inside systemctl stop openssi-nfs")
    nodes.do("mount -o remount,nr_inodes=500 /nodes/root; while true >/nodes/root/flood$((i += 1)); do :; done")
    nodes.do("! inside systemctl start openssi-nfs && grep 'free inodes' /nodes/nfs.log")
    nodes.do("inside systemctl stop openssi-nfs; rm /nodes/root/flood*; inside systemctl reset-failed")
    nodes.do("inside systemctl start openssi-nfs; cat /home9/file")
    lock = "import fcntl; fcntl.lockf(open('/home/lock', 'r+'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
    assert "BlockingIOError" in nodes.do(f'! inside python3 -c "{lock}" 2>&1')
    nodes.do(f'exec 4>&-; inside python3 -c "{lock}"')
    assert "etc" in nodes.do("ls /seen").split()


def test_with_root_failover_a_client_outside_is_served_from_the_disk_until_the_root_leaves(nodes: Nodes) -> None:
    nodes.do("inside sh /layer.sh & until inside test -e /run/ssi/root/served-here; do sleep 1; done")
    nodes.do("inside systemctl restart openssi-nfs")
    nodes.do("cat /home9/file; echo '/home 10.0.0.9(ro,fsid=5,subtree_check)' >/nodes/root/cluster/etc/exports")
    nodes.do("inside systemctl reload openssi-nfs; ! touch /home9/file")
    nodes.do("inside rm /run/ssi/root/served-here; inside sh /stop-outside")
    nodes.do(
        "inside systemctl start openssi-nfs; until [ $(inside systemctl is-active openssi-nfs) = inactive ]; do sleep 1; done"
    )
    # nobody has the disk but the layer
    assert nodes.do("inside sh -c 'grep -l /srv/root /proc/[0-9]*/mountinfo | wc -l'") == "1"


def test_the_server_of_the_root_answers_the_interconnect_alone(nodes: Nodes) -> None:
    for number in 1, 9:
        nodes.do(f"ip -n node{number} address add 192.0.2.{number}/24 dev eth0")
    nodes.do("ip -n node9 route add 10.0.0.254 via 192.0.2.1 src 192.0.2.9")
    ask = "on 9 busybox nc 10.0.0.254 2049 </dev/null"
    nodes.do(ask)
    rules = derived_files.port_rules(["10.0.0.1"], "10.0.0.254", "10.0.0.0/24").replace("\n", "\\n")
    nodes.do(f"printf %b {shlex.quote(rules)} | inside nft --file - && ! {ask}")
    nodes.do("on 2 busybox nc 10.0.0.254 2049 </dev/null")
