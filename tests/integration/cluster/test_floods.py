"""What a user can do to a node's daemons by sheer numbers: they stay, within the memory of their units, and know all members."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from support.cluster.clusters import EARTH, make_cluster
from support.cluster.package_chroot import small_base
from support.tools import ROOT, needs

from openssi.cluster.config import configuration
from openssi.cluster.etc import derived_files
from openssi.cluster.provision import nodes
from openssi.netboot import dhcp
from openssi_build.upstream import chroot

pytestmark = pytest.mark.integration

# Leaves what the flood reached in /reached, and prints the peak of the memory of each daemon that still runs, in KiB. With the times
# of the profile wan an agent is given up after half a minute of silence: one that is blocked, not one on a busy machine.
_NODE = """
mkdir -p /var/lib/openssi /tftpboot /cluster/etc/dhcp-hosts
ip link set lo up
ip link add eth1 type veth peer name eth2
for card in eth1 eth2; do ip link set $card up; done
for address in 1 2 254; do ip address add 10.0.0.$address/24 brd + dev eth1; done
ip address add fd00::1/64 dev eth1 nodad
/usr/lib/openssi/guard-ports
grep '^d ' /tmpfiles.conf | while read -r _ path mode _; do install -d -m "$mode" "$path"; done
start() { name=$1; shift; "$@" >>"/$name.log" 2>&1 & daemons="$daemons $name=$!"; }
key=$(serf keygen)
start membership serf agent -encrypt="$key" -profile=wan -node=1 -bind=10.0.0.1:7946
start membership serf agent -encrypt="$key" -profile=wan -node=2 -bind=10.0.0.2:7946 -rpc-addr=127.0.0.1:7374 -retry-join=10.0.0.1
start loads env PYTHONPATH=/src python3 -c 'from openssi.commands import exchange_loads; exchange_loads.main([])'
start dnsmasq dnsmasq --no-daemon --conf-file=/cluster/etc/dnsmasq.conf
start httpd busybox httpd -f -p 10.0.0.1:338 -h /etc
# in the place of nfsd
busybox httpd -f -p 10.0.0.254:2049 -h /etc & root_server=$!
fetch() { busybox wget -q -O /dev/null http://10.0.0.1:338/clustertab http://10.0.0.254:2049/clustertab; }
pids=$(echo "$daemons" | sed 's/[a-z]*=//g')
until [ "$(serf members -status=alive | wc -l)" = 2 ] && [ -s /run/ssi/loads.json ] && fetch; do
    kill -0 $pids || { tail /*.log >&2; exit 1; }
    sleep 0.1
done
runuser -u nobody -- python3 /flood.py "$0" 10.0.0 >/reached || echo "the flood has failed" >>/reached
fetch || echo "httpd does not answer" >>/reached
busybox udhcpc -i eth2 -B -f -n -q -t 10 -s /bin/true >&2 || echo "a new machine gets no lease" >>/reached
for daemon in $daemons; do sed -n "s/^VmHWM:/${daemon%=*}/p" "/proc/${daemon#*=}/status"; done
kill $pids $root_server
"""
_UNITS = {
    "membership": "node/tools/usr/lib/systemd/system/openssi-membership.service",
    "loads": "node/tools/usr/lib/systemd/system/openssi-loads.service",
    "dnsmasq": "node/netboot/usr/lib/systemd/system/openssi-dnsmasq.service",
    "httpd": "node/netboot/usr/lib/systemd/system/openssi-httpd.service",
}


@pytest.mark.parametrize("seconds", ["5", pytest.param("60", marks=pytest.mark.exhaustive)])
def test_a_user_s_floods_take_no_member_and_no_daemon_away(cache: Path, tmp_path: Path, seconds: str) -> None:
    needs("mmdebstrap")
    nodes.add_node(make_cluster(tmp_path), EARTH)
    with chroot.Chroot(small_base(cache)) as session:
        session.copy_in(ROOT / "src/openssi", "/src/openssi")
        session.copy_in(ROOT / "tests/support/programs/flood.py", "/flood.py")
        session.copy_in(ROOT / "node/tools/usr/lib/openssi/guard-ports", "/usr/lib/openssi/guard-ports")
        session.copy_in(ROOT / "node/tools/usr/lib/tmpfiles.d/openssi.conf", "/tmpfiles.conf")
        for path in (configuration.TABLE, configuration.SETTINGS, derived_files.PORTS, dhcp.CONFIGURATION):
            session.copy_in(tmp_path / path, f"/{path}")
        (session.path / "run/ssi").mkdir(parents=True, exist_ok=True)
        (session.path / "run/ssi/nodenum").write_text("1\n")
        lines = session.output(["sh", "-c", _NODE, seconds], timeout=1800).decode().splitlines()
        assert (session.path / "reached").read_text() == ""
        events = set(re.findall(r"EventMember\w+", (session.path / "membership.log").read_text()))
    assert "EventMemberJoin" in events
    assert "EventMemberFailed" not in events
    peaks = [(name, int(size)) for name, size, _ in map(str.split, lines)]
    assert [name for name, _ in peaks] == ["membership", *_UNITS]
    for name, peak in peaks:
        (limit,) = re.findall(r"(?m)^MemoryMax=(\d+)M$", (ROOT / _UNITS[name]).read_text())
        assert peak < int(limit) * 1024, name
