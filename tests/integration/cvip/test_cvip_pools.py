"""Which nodes serve a port of the CVIP, seen by the director: three nodes in network namespaces, without the kernel's table."""

from __future__ import annotations

import pytest
from support.tools import ROOT, needs, unshare
from support.waiting import PATIENCE_S

from openssi.core import run

pytestmark = pytest.mark.integration

_START = r"""
set -e
mount -t tmpfs tmpfs /run
mkdir /run/nodes
. "$script"
balance() { printf "$1"'\n[[ports]]\nfirst = 80\nlast = 89\n'"$2" >/run/new; mv /run/new /run/nodes/shared/cluster/etc/cvip.toml; }
pool() { until grep -qF "\"services\": [$1]" /run/nodes/1/run/ssi/cvip.json 2>/dev/null; do sleep 0.1; done; echo "$1"; }
http() { pool "{\"protocol\": \"tcp\", \"port\": 80, \"nodes\": {$1}}"; }
"""

_CHANGES = r"""
for number in 1 2 3; do serve $number; done
balance
pool
for number in 2 3; do on $number busybox httpd -f -p 80 & done
http '"2": 1, "3": 1'
# a node that dies gets no new connections while the others don't know yet that it is gone, once it has answered a ping
until [ "$(on 3 nstat -asz IcmpInEchos | awk '/Icmp/ { print $2 }')" -gt 2 ]; do sleep 0.1; done
state=/run/nodes/1/run/ssi/cvip.json
while ip link set port3 down; do
    while grep -qF '"3": 1' $state; do sleep 0.1; done
    ! grep -qF '"3": 0' $state || break
    ip link set port3 up # a machine that stood still for seconds: once more
    http '"2": 1, "3": 1'
done
http '"2": 1, "3": 0'
ip link set port3 up
http '"2": 1, "3": 1'
until ip -n node2 address show dev lo | grep -q 10.0.0.100/32; do sleep 0.1; done
balance 'drained = [3]' '[[ports]]\nfirst = 80\nlast = 80\nweight = 4\nnodes = [2]\n'
http '"2": 4, "3": 0'
# a change that stat does not show, as on a node whose NFS client has cached the file's attributes
settings=/run/nodes/shared/cluster/etc/cvip.toml
cp -p $settings /run/old
sed 's/weight = 4/weight = 5/' /run/old | dd of=$settings conv=notrunc status=none
touch -r /run/old $settings
http '"2": 5, "3": 0'
balance
http '"2": 1, "3": 1'
# WireGuard's, among those that the kernel gives to clients
on 3 python3 -c 'import signal, socket; server = socket.socket(type=socket.SOCK_DGRAM); server.bind(("", 51820)); signal.pause()' &
balance '' '[[ports]]\nfirst = 51820\nlast = 51820\n'
pool '{"protocol": "tcp", "port": 80, "nodes": {"2": 1, "3": 1}}, {"protocol": "udp", "port": 51820, "nodes": {"3": 1}}'
balance '' 'by-load = true'
http '"2": 1, "3": 1'
# until 2286; each node reads the loads that its own exchange has written
load() { printf '{"number": %s, "load": %s, "when": 1e10, "kernel": "", "cpus": 1, "cpus_configured": 1, "memory_mib": 1, "free_mib": 1, "uptime_s": 1, "tasks": 1}' $1 $2; }
echo "[$(load 2 0.9), $(load 3 0.0)]" >/run/nodes/1/run/ssi/loads.json
http '"2": 1, "3": 32'
balance
http '"2": 1, "3": 1'
kill $(ip netns exec node2 ss -Hltnp 'sport = 80' | sed 's/.*pid=\([0-9]*\).*/\1/')
http '"3": 1'
settings=/run/nodes/shared/cluster/etc/cluster.toml
{ cat $settings; echo cvip = ; } >/run/new
mv $settings /run/good
mv /run/new $settings
until grep -q cluster.toml /run/nodes/1.log && grep -q cluster.toml /run/nodes/3.log; do sleep 0.1; done
ip -n node3 address show dev lo | grep -q 10.0.0.100/32
mv /run/good $settings
http '"3": 1'
leave 3
pool
serve 3
http '"3": 1'
ip link set port3 down
pool
"""

# Node 2 can be the director; its rules for the kernel go to a file.
_DIRECTOR = r"""
root=/run/nodes/2
rm $root/proc
mkdir -p $root/proc/sys/net/ipv4/vs $root/proc/sys/net/ipv4/conf/all
mount -t tmpfs tmpfs /usr/local/sbin # which is searched first
printf '#!/bin/sh\n[ "$1" != --restore ] || cat >>/run/rules\n' >/usr/local/sbin/ipvsadm
chmod 755 /usr/local/sbin/ipvsadm
member() { printf '{"name": "%s", "addr": "10.0.0.%s:7946", "status": "alive", "tags": {"node": "%s"}}' $1 $1 $1; }
echo "{\"members\": [$(member 2), $(member 3)]}" >$root/run/ssi/members.json
balance
never_without_3() { grep -q '10.0.0.3:80 -g -w 1' /run/rules && ! grep '10.0.0.3:80 -g -w 0' /run/rules; }
state() { until grep -qF "$1" $root/run/ssi/cvip.json 2>/dev/null; do sleep 0.1; done; }
"""

# It becomes the director while it has heard nothing from node 3 for seconds: both have waited for the root.
_TAKEOVER = r"""
for number in 2 3; do on $number busybox httpd -f -p 80 & serve $number; done
state '{"2": 1, "3": 1}'
kill -STOP $(cat /run/nodes/3.pid)
state '{"2": 1}'
echo 2 >/run/nodes/shared/etc/openssi/initnode
state '"director": 2'
kill -CONT $(cat /run/nodes/3.pid)
until [ -s /run/rules ]; do sleep 0.1; done
never_without_3
"""

# It is the director, and serves the root again after both have waited for it; node 1 looks on.
_RESTART = r"""
# It is stopped within its first call of ipvsadm, which it reads from the root, too.
echo '[ "$1" != --restore ] || until [ -e /run/stopped ]; do sleep 0.1; done' >>/usr/local/sbin/ipvsadm
echo 2 >/run/nodes/shared/etc/openssi/initnode
for number in 2 3; do on $number busybox httpd -f -p 80 & done
for number in 1 3; do serve $number; done
http '"3": 1'
serve 2
until [ -s /run/rules ]; do sleep 0.1; done
kill -STOP $(cat /run/nodes/2.pid /run/nodes/3.pid)
touch /run/stopped
pool
kill -CONT $(cat /run/nodes/2.pid)
state '{"2": 1}'
kill -CONT $(cat /run/nodes/3.pid)
state '{"2": 1, "3": 1}'
leave 2
while kill -0 $(cat /run/nodes/2.pid) 2>/dev/null; do sleep 0.1; done
never_without_3
"""

# The interconnect's address is missing when the daemon opens its sockets: at its start, or when it reads the configuration again.
_WITHOUT_ADDRESS = r"""
balance
on 2 busybox httpd -f -p 80 &
ip -n node2 address del 10.0.0.2/24 dev eth0
for number in 1 2; do serve $number; done
until on 2 ss -Hlun 'sport = 799' | grep -q 10.0.0.2:; do sleep 0.1; done
ip -n node2 address add 10.0.0.2/24 dev eth0
http '"2": 1'
"""

# Somebody has made an error in the settings, and the director's daemon starts again.
_FAULTY_SETTINGS = r"""
balance
on 2 busybox httpd -f -p 80 &
for number in 1 2; do serve $number; done
http '"2": 1'
balance 'drained = [2\n'
until grep -q cvip.toml /run/nodes/1.log; do sleep 0.1; done
leave 1
while [ -e /run/nodes/1/run/ssi/cvip.json ]; do sleep 0.1; done
serve 1
http '"2": 1'
"""

# In the place of the kernel's virtual server the director has a route, which leads packets to node 2 as that would: unchanged.
_OUTSIDE = r"""
separate
balance
for number in 1 2 3; do serve $number; done
for number in 2 3; do on $number busybox httpd -f -p 80 -h $nodes/$number/www & done
http '"2": 1'
until ip -n node2 address show dev lo | grep -q $cvip/32; do sleep 0.1; done
on 1 sh -c 'echo 1 | tee /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv4/conf/eth1/proxy_arp'
ip -n node1 route add $cvip via 10.0.0.2
[ "$(printf 'GET /number HTTP/1.0\r\n\r\n' | on 9 busybox nc $cvip 80 | tail -n 1)" = 2 ]
! ip -n node3 address show | grep $cvip || exit 1
# a cable outside that is out: the node's answers would not come
on 1 busybox httpd -f -p 80 &
http '"1": 1, "2": 1'
ip link set outside2 down
http '"1": 1'
ip link set outside2 up
http '"1": 1, "2": 1'
"""


def test_a_node_is_in_the_pool_while_it_lives_and_listens() -> None:
    needs("unshare", "ip", "ss", "nstat", "busybox")
    _run_with_nodes(_CHANGES)


@pytest.mark.parametrize("script", [_TAKEOVER, _RESTART], ids=["takeover", "restart"])
def test_a_director_waits_for_the_nodes_that_have_waited_for_the_root(script: str) -> None:
    needs("unshare", "ip", "busybox")
    _run_with_nodes(_DIRECTOR + script)


def test_a_node_serves_again_when_its_card_has_its_address_back() -> None:
    needs("unshare", "ip", "ss", "busybox")
    _run_with_nodes(_WITHOUT_ADDRESS)


def test_a_fault_in_the_settings_empties_no_pool_when_the_daemon_starts_again() -> None:
    needs("unshare", "ip", "busybox")
    _run_with_nodes(_FAULTY_SETTINGS)


def test_clients_in_a_network_outside_are_answered_by_the_nodes_with_a_card_there() -> None:
    needs("unshare", "ip", "busybox")
    _run_with_nodes(_OUTSIDE)


def _run_with_nodes(script: str) -> None:
    run.run(
        [*unshare("--net", "--mount", "--pid"), "sh", "-c", _START + script],
        env={
            "PYTHONPATH": str(ROOT / "src"), "nodes": "/run/nodes", "serve_cvip": str(ROOT / "node/cvip/usr/lib/openssi/serve-cvip"),
            "script": str(ROOT / "tests/support/programs/cvip_nodes.sh"),
        },
        timeout=PATIENCE_S,
    )  # fmt: skip
