"""Agents of Debian's serf, configured as a node's are, in a network namespace of their own."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest
from support.cluster.package_chroot import small_base
from support.tools import ROOT, needs, unshare

from openssi.cluster.etc import derived_files
from openssi.core import run
from openssi.core.platforms import host_architecture
from openssi_build.upstream import chroot

pytestmark = pytest.mark.integration

_PROGRAM = ROOT / "tests/support/programs/members.py"


_RULES = derived_files.port_rules(["10.0.0.1", "10.0.0.2"], "10.0.0.254", "10.0.0.0/24")
# Agents of nodes 1 and 2, and what happens to connections: by root and by a user on the node, and from a machine that is no node.
_AGENTS = """
ip link set lo up
for number in 1 2 9 254; do ip address add 10.0.0.$number/32 dev lo; done
{load}
{load}
for number in 1 2; do
    serf agent -node=$number -bind=10.0.0.$number:7946 -rpc-addr=127.0.0.1:737$((number + 2)) -retry-join=10.0.0.1 >/$number.log 2>&1 &
    agents="$agents $!"
done
until [ "$(serf members -rpc-addr=127.0.0.1:7373 -status=alive | wc -l)" = 2 ]; do sleep 0.1; done
python3 -c "$1" &
agents="$agents $!"
until [ -e /listening ]; do sleep 0.1; done
for port in 127.0.0.1:7373 10.0.0.1:7946 10.0.0.2:7946 10.0.0.254:2049 10.0.0.1:338; do
    for user in root nobody; do runuser -u $user -- python3 -c "$0" ${{port%:*}} ${{port#*:}} ""; done
done
for source in 10.0.0.2 10.0.0.9; do python3 -c "$0" 10.0.0.1 7946 $source; done
kill $agents
"""
_CONNECT = """
import socket, sys
address, port, source = sys.argv[1:]
try:
    socket.create_connection((address, int(port)), source_address=(source, 0)).close()
    print("reached")
except ConnectionRefusedError:
    print("refused")
"""
_SERVERS = """
import pathlib, signal, socket
servers = [socket.create_server(place) for place in (("10.0.0.254", 2049), ("10.0.0.1", 338))]
pathlib.Path("/listening").touch()
signal.pause()
"""
_LOADED = "/usr/lib/openssi/guard-ports"
# What systemd runs for `systemctl reload nftables`, by Debian's unit and our addition to it.
_RELOADED = "sed -n 's/^ExecReload=-*//p' /usr/lib/systemd/system/nftables.service /openssi.conf | sh -e"


@pytest.mark.parametrize("load", [_LOADED, _RELOADED], ids=["loaded", "firewall-reloaded"])
def test_an_agent_answers_root_and_nodes_alone(cache: Path, load: str) -> None:
    needs("mmdebstrap")
    with chroot.Chroot(small_base(cache)) as session:
        session.copy_in(ROOT / "node/tools/usr/lib/openssi/guard-ports", _LOADED)
        session.copy_in(ROOT / "node/tools/usr/lib/systemd/system/nftables.service.d/openssi.conf", "/openssi.conf")
        for path, text in (("run/ssi/nodenum", "1\n"), (derived_files.PORTS, _RULES)):
            (session.path / path).parent.mkdir(parents=True, exist_ok=True)
            (session.path / path).write_text(text)
        output = session.output(["sh", "-c", _AGENTS.format(load=load), _CONNECT, _SERVERS], timeout=1800).decode()
    assert output.split() == ["reached", "refused"] * 6


# Root connects to a user's servers. A socket belongs to the user who made it.
_IMPOSTOR = """
import os, socket
for place in ("127.0.0.1", 7373), ("10.0.0.254", 2049), ("10.0.0.1", 2049):
    os.seteuid(65534)
    server = socket.create_server(place)
    os.seteuid(0)
    try:
        socket.create_connection(place, timeout=2)
        print("reached")
    except TimeoutError:
        print("silent")
"""


def run_with_rules(cache: Path, program: str) -> list[str]:
    """Return the words that the Python ``program`` prints on a node that has the rules."""
    needs("mmdebstrap")
    script = 'ip link set lo up; ip address add 10.0.0.1/24 dev lo; nft --file /rules; python3 -c "$0"'
    with chroot.Chroot(small_base(cache)) as session:
        (session.path / "rules").write_text(_RULES)
        return session.output(["sh", "-ec", script, program], timeout=1800).decode().split()


def test_a_user_does_not_answer_for_the_agent_or_the_server_of_the_root(cache: Path) -> None:
    assert run_with_rules(cache, _IMPOSTOR) == ["silent", "silent", "reached"]


# A user, a stranger, and root on a node send to corosync, DRBD and the list of members; the first that arrives is printed.
# For that list, a machine on the interconnect that is no node is a stranger, too.
_SENDERS = """
import contextlib, os, socket
corosync, drbd = socket.socket(type=socket.SOCK_DGRAM), socket.create_server(("10.0.0.1", 7788))
corosync.bind(("10.0.0.1", 5405))
members = socket.create_server(("10.0.0.1", 405))
strangers = [(65534, "10.0.0.1"), (0, "127.0.0.1")]
for server, further in (corosync, []), (drbd, []), (members, [(0, "10.0.0.9")]):
    for user, source in *strangers, *further, (0, "10.0.0.2"):
        os.seteuid(user)
        with contextlib.suppress(OSError), socket.socket(type=server.type) as client:
            client.bind((source, 0))
            client.connect(server.getsockname())
            client.send(b"x")
print(corosync.recvfrom(1)[1][0], drbd.accept()[1][0], members.accept()[1][0])
"""


def test_corosync_and_drbd_hear_root_on_the_interconnect_alone(cache: Path) -> None:
    assert run_with_rules(cache, _SENDERS) == ["10.0.0.2"] * 3


def test_agents_find_each_other_again_after_a_restart_and_with_a_new_key(cache: Path, tmp_path: Path) -> None:
    needs("unshare", "ip", "mmdebstrap")
    with chroot.Chroot(small_base(cache)) as session:
        platform = host_architecture()
        libraries = session.path / "usr/lib" / platform.triplet
        serf = [libraries / platform.linker, "--library-path", libraries, session.path / "usr/bin/serf"]
        output = run.output(
            [*unshare("--net", "--pid"), sys.executable, _PROGRAM, json.dumps(list(map(str, serf))), tmp_path],
            timeout=1800,
        )  # fmt: skip
    assert output.split() == [b"3"] * 6
