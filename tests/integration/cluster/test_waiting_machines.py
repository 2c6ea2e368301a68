"""Which clients of the real dnsmasq count as machines that wait to be added."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import needs
from support.waiting import PATIENCE_S

from openssi.core import run
from openssi.netboot import dhcp
from openssi.netboot.network import derive_network
from openssi_build.lab.isolated_server import TAP, BootServer

pytestmark = pytest.mark.integration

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
