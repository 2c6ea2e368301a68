"""The real dnsmasq with the configuration that ships: which clients wait to be added, a whole rack at once, a kernel without IPv6."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from support.tools import ROOT, needs
from support.waiting import PATIENCE_S

from openssi.core import run
from openssi.netboot import dhcp
from openssi.netboot.network import derive_network
from openssi_build.bench import rack_leases
from openssi_build.lab.isolated_server import TAP, BootServer

pytestmark = pytest.mark.integration

WITHOUT_IPV6 = str(ROOT / "tests/support/programs/without_ipv6.py")
# The options of udhcpc that play each client; NAME stands for its MAC address with hyphens.
WAITING = {
    "initrd": "-V openssi -x hostname:code-7f3a-NAME",
    "initrd that drew the same code": "-V openssi -x hostname:code-7f3a-NAME",
    "initrd of 3.0": "-V openssi -x hostname:code-c01e",
    "initrd without a code": "-V openssi",
    "BIOS": "-V PXEClient:Arch:00000:UNDI:002001 -x 93:0000",
    "BIOS without option 93": "-V PXEClient",
    "UEFI with a name": "-V PXEClient:Arch:00007:UNDI:003016 -x 93:0007 -x hostname:blade7",
    "UEFI by HTTP": "-V HTTPClient:Arch:00016:UNDI:003001 -x 93:0010",
}
SKIPPED = {
    "BMC": "-V iDRAC -x hostname:idrac-7XK2",
    "BMC without a name": "",
    "switch": "-V onie_vendor:x86_64-accton_as5712_54x-r0",
    "device named after its MAC": "-x hostname:NAME",
    "device named like a code": "-x hostname:code-beef",
    "ROM of arm64": "-V PXEClient:Arch:00011:UNDI:003000 -x 93:000b",
}


def test_boot_roms_and_our_initrds_wait_and_other_devices_only_have_leases(tmp_path: Path) -> None:
    needs("dnsmasq", "ip", "unshare", "busybox")
    clients = WAITING | SKIPPED
    kinds = {f"52:54:00:00:01:{number:02x}": kind for number, kind in enumerate(clients)}
    server = BootServer(derive_network(TAP, "10.1.0.1/24", http=False), tmp_path, tmp_path)
    server.prepare([])
    lines = []
    for mac, kind in kinds.items():
        options = clients[kind].replace("NAME", mac.replace(":", "-"))
        lines += [f"ip link set card address {mac}", f"busybox udhcpc -i card -f -q -T 1 -A 1 -s /bin/true {options}"]
    run.run(server.cable_command(["sh", "-ec", "\n".join(lines)]), timeout=PATIENCE_S)
    leases = {kinds[lease.mac]: lease for lease in dhcp.read_leases(server.leases)}
    assert set(leases) == set(clients)
    assert {kind for kind, lease in leases.items() if lease.boots} == set(WAITING)
    assert [leases[kind].code for kind in WAITING][:4] == ["7f3a", "7f3a", "c01e", ""]


def test_a_whole_rack_gets_leases_and_dnsmasq_stops_for_no_ping(tmp_path: Path) -> None:
    needs("dnsmasq", "ip", "unshare", "busybox", "flock")
    macs = rack_leases.list_macs()
    start = rack_leases.start_rack(tmp_path, macs)
    assert {lease.mac for lease in start.leases if lease.code} == set(macs)
    assert {lease.mac: lease.ip for lease in start.leases}[rack_leases.KNOWN.mac] == rack_leases.KNOWN.ip
    assert len({lease.ip for lease in start.leases}) == len(macs) + 1
    assert start.pings == 0


@pytest.mark.parametrize("ipv6", [True, False])
def test_dhcp_answers_on_any_kernel_and_routers_are_advertised_with_ipv6_only(tmp_path: Path, ipv6: bool) -> None:
    needs("dnsmasq", "ip", "unshare", "busybox")
    server = BootServer(derive_network(TAP, "10.1.0.1/24", http=False), tmp_path, tmp_path)
    server.prepare([])
    # The client gives up if dnsmasq cannot start.
    client = (
        'until busybox udhcpc -i card -f -q -n -t 1 -T 1 -s /bin/true; do ! grep "cannot" "$LOG" >&2 || exit 1; done'
    )
    kernel = [] if ipv6 else ["unshare", "--map-root-user", "--mount", sys.executable, WITHOUT_IPV6]
    run.run([*kernel, *server.cable_command(["sh", "-c", client])], timeout=PATIENCE_S)
    assert len(dhcp.read_leases(server.leases)) == 1
    assert ("router advertisement on fd73:7369:a01::" in server.log.read_text()) == ipv6
