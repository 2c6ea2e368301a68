"""terminal_network.py ROOT own|proxy COMMAND...: become COMMAND, a qemu on the tap t0, beside the cluster of the tree ROOT.

Runs as root in namespaces of its own. eth0 is the terminals' network; eth1 is the interconnect, whose dnsmasq runs too. With
``proxy`` another machine leases the addresses. What ssi-desktop terminals says is in ROOT/said, the servers' logs are ROOT/*.log.
"""

import os
import sys
import time
from pathlib import Path
from unittest.mock import patch

from openssi.core import run
from openssi.core.errors import Error
from openssi.desktop.terminals import boot_server, service, settings
from openssi.netboot import dhcp
from openssi.netboot.network import derive_network

_LINKS = """
link set lo up
link add eth0 type bridge
link add room type veth peer name other
link add eth1 type veth peer name inside
tuntap add dev t0 mode tap
link set t0 master eth0 up
link set room master eth0 up
address add 192.168.1.5/24 dev eth0
address add 10.0.0.1/24 dev eth1
link set eth0 up
link set eth1 up
link set inside up
link set other up
"""
_OTHER = """
echo waiting; until ip link set other up 2>/dev/null; do sleep 0.1; done
ip address add 192.168.1.1/24 dev other
exec dnsmasq -d --conf-file=/dev/null --port=0 --leasefile-ro --dhcp-range=192.168.1.20,192.168.1.30
"""
root, mode, command = Path(sys.argv[1]), sys.argv[2], sys.argv[3:]


def start(name: str, argv: list[str], ready: str) -> run.Process:
    process = run.start_program(argv, log_to=root / f"{name}.log")
    wait(name, process, ready)
    return process


def wait(name: str, process: run.Process, text: str) -> None:
    while text not in (log := (root / f"{name}.log").read_text()):
        assert process.poll() is None, log
        time.sleep(0.05)


run.run(["ip", "-batch", "-"], input=_LINKS.encode())
if mode == "proxy":
    other = start("other", ["unshare", "--net", "sh", "-ec", _OTHER], "waiting")
    run.run(["ip", "link", "set", "other", "netns", str(other.pid)])
    wait("other", other, "IP range")
places = dhcp.DnsmasqPaths(root / dhcp.TREE, root / dhcp.HOSTS, root / "node.leases")
(root / "node.conf").write_text(dhcp.dnsmasq_config(derive_network("eth1", "10.0.0.1/24"), places))
# -d: in a user namespace dnsmasq cannot change its group
start("interconnect", ["dnsmasq", "-d", f"--conf-file={root}/node.conf"], "bound exclusively")
while b"LOWER_UP" not in run.output(["ip", "link", "show", "eth0"]):
    time.sleep(0.05)

said: list[str] = []
with patch("openssi.desktop.certificate.read_fingerprint", return_value=bytes(32).hex(":")):
    try:
        service.serve_terminals(root, "eth0", say=said.append)
    except Error as problem:
        said.append(str(problem))
        service.serve_terminals(root, "eth0", proxy_dhcp=True, say=said.append)
(root / "said").write_text("".join(f"{line}\n" for line in said))
chosen = settings.read_terminal_settings(root)
card = boot_server.wait_for_card(chosen, print)
run.start_program([*boot_server.httpd_command(root, card), "-vv"], log_to=root / "httpd.log")
start("terminals", [*boot_server.prepare_dnsmasq(root, chosen, card), "-d"], "TFTP root")
os.execvp(command[0], command)
