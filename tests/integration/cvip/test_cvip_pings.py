"""The director's pings with real sockets, in a network namespace."""

import subprocess
import sys

import pytest
from support.tools import ROOT, needs
from support.waiting import PATIENCE_S

pytestmark = pytest.mark.integration

# The stranger's replies fill the socket just before each ping is sent.
_FLOOD = """
import socket, subprocess, sys
from openssi.cvip.server_pings import ServerPings

subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
stranger = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
stranger.bind(("127.0.0.9", 0))

def flood(event, arguments):
    if event == "socket.sendto" and arguments[0] is not stranger:
        for _ in range(2000):
            stranger.sendto(bytes.fromhex("0000ffff00000000"), ("127.0.0.1", 0))

pings = ServerPings()
pings.ping_servers(["127.0.0.2"])
sys.addaudithook(flood)
print(any(pings.ping_servers(["127.0.0.2"]) for _ in range(6)))
with open("/proc/sys/net/ipv4/icmp_echo_ignore_all", "w") as option:
    option.write("1")
print(any(pings.ping_servers(["127.0.0.2"]) for _ in range(6)))
"""


def test_replies_of_a_stranger_make_no_server_silent_and_hide_no_silence(monkeypatch: pytest.MonkeyPatch) -> None:
    needs("unshare", "ip")
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "src"))
    argv = ["unshare", "--map-root-user", "--net", sys.executable, "-c", _FLOOD]
    assert subprocess.check_output(argv, text=True, timeout=PATIENCE_S).split() == ["False", "True"]
