"""When the root's monitor takes a disk or the NFS server for hanging: the script with a played kernel, clock and Pacemaker."""

from __future__ import annotations

import fcntl
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.tools import HA_RUNTIME, needs

from openssi.core import run

TOOLS = """
timeout() { shift; "$@"; }
crm_mon() { cat report; }
wget() { cat successor; }
dd() { :; }
nc() { :; }
"""
REPORT = """<pacemaker-result><nodes>
<node name="node1" online="true" standby="false" maintenance="false"/>
<node name="node2" online="true" standby="false" maintenance="false"/>
<node name="node3" online="true" standby="false" maintenance="false"/>
</nodes></pacemaker-result>"""
EQUAL = " 0: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----\n    ns:8 lo:1 pe:0 ua:0\n"


@dataclass
class Server:
    """Node 1, whose files are in ``top``; ``requests`` are those that wait."""

    top: Path
    requests: ExitStack

    def write(self, name: str, text: str) -> None:
        (self.top / name).parent.mkdir(parents=True, exist_ok=True)
        (self.top / name).write_text(text)

    def count(self, disk: str, *, writes: int = 0, in_flight: int = 0) -> None:
        self.write(f"{disk}/stat", f"7 0 0 0 {writes} 0 0 0 {in_flight} 0 0\n")

    def hold(self, name: str) -> None:
        """Let the request to ``name`` get no answer."""
        fcntl.flock(self.requests.enter_context((self.top / f"probe.{name}.lock").open("w")), fcntl.LOCK_EX)

    def watch(
        self, before_each: Callable[[int], object] = lambda _: None, seconds: Iterable[int] = (0, 90, 120)
    ) -> tuple[int, str] | None:
        """Monitor at these ``seconds``; return when the script names what hangs, and its line."""
        script = (HA_RUNTIME / "lib/failover/find-hang").read_text().replace("/dev/kmsg", ">kmsg")
        for directory in ("/etc/", "/var/run/", "/proc/", "/sys/class/block/"):
            script = script.replace(directory, "./")
        script = script.replace("/lib/failover/", f"{HA_RUNTIME}/lib/failover/")
        for second in seconds:
            self.write("uptime", f"{1000 + second}.00 0\n")
            before_each(second)
            if line := run.output(["sh", "-c", f"{TOOLS}{script}wait"], cwd=self.top).decode():
                return second, line
        return None


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    needs("xsltproc")
    with ExitStack() as requests:
        server = Server(tmp_path, requests)
        for name, text in {
            "failover.conf": "address=10.0.0.100\nhang=120\n",
            "failover.members": "1 10.0.0.1 1\n2 10.0.0.2 1\n3 10.0.0.3 0\n",
            "mounts": "/dev/sda /srv/root ext4\n/dev/sdb /srv/root/home ext4\n/dev/sdc /srv/rooted ext4\n",
            "net/rpc/nfsd": "net 9 0 9 1\nrpc 9 0 0 0 0\n",
            "sys/kernel/hostname": "node1\n",
            "report": REPORT,
            "successor": "readable\n",
        }.items():
            server.write(name, text)
        for disk in ("sda", "sdb"):
            server.count(disk)
        yield server


@pytest.mark.parametrize(
    ("name", "subject"), [("sda", "the disk /dev/sda"), ("sdb", "the disk /dev/sdb"), ("server", "the NFS server")]
)
def test_what_completes_nothing_hangs(server: Server, name: str, subject: str) -> None:
    server.hold(name)
    assert server.watch() == (120, f"{subject} has not answered for 120 s\n")


def test_what_answers_needs_no_counters_and_other_disks_do_not_matter(server: Server) -> None:
    server.hold("sdc")
    assert server.watch() is None


def test_a_busy_disk_excuses_itself_and_the_threads_that_wait_for_it(server: Server) -> None:
    server.hold("sda")
    server.hold("server")
    assert server.watch(lambda second: server.count("sda", writes=second, in_flight=9)) is None


def test_a_server_that_works_for_others_does_not_hang(server: Server) -> None:
    server.hold("server")
    assert server.watch(lambda second: server.write("net/rpc/nfsd", f"rpc {second} 0\n")) is None


def test_an_array_that_comes_back_for_another_node_first_leaves_this_one_half_of_the_time(server: Server) -> None:
    server.hold("sda")
    verdict = server.watch(
        lambda second: server.write("successor", "readable\n" if second > 150 else ""), (0, 90, 150, 180, 210)
    )
    assert verdict == (210, "the disk /dev/sda has not answered for 120 s\n")
    assert (server.top / "kmsg").read_text().count("no other node can take the root") == 1


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ('"node2" online="true"', '"node2" online="false"'),
        ('"node2" online="true" standby="false"', '"node2" online="true" standby="true"'),
        ("</nodes>", '</nodes><bans><ban resource="root" node="node2"/></bans>'),
        ("</nodes>", '</nodes><failures><failure op_key="root_start_0" node="node2"/></failures>'),
    ],
)
def test_a_server_without_a_successor_waits(server: Server, old: str, new: str) -> None:
    server.hold("sda")
    server.write("report", REPORT.replace(old, new))
    assert server.watch() is None


@pytest.mark.parametrize(
    ("state", "hangs"),
    [
        (EQUAL, True),
        (EQUAL.replace("pe:0", "pe:12"), False),
        (" 0: cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C s---F-\n    ns:8 lo:0 pe:0 ua:0\n", False),
        (f"{EQUAL} 1: cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----\n", False),
    ],
)
def test_a_primary_that_waits_for_its_peer_or_has_the_only_replica_stays(
    server: Server, state: str, hangs: bool
) -> None:
    server.hold("sda")
    for name, text in {"failover.mirror": "", "drbd": state, "successor": ""}.items():
        server.write(name, text)
    assert bool(server.watch()) == hangs
