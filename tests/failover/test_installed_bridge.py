"""Two installed machines with root failover; the first one's interconnect is a bridge on a bond, the second one's a NIC."""

from __future__ import annotations

import pytest
from support.ha.installed_members import Members
from support.ha.member_stages import first_node

from openssi_build.lab.installed_members import PAIR
from openssi_build.lab.machines import CARD
from openssi_build.lab.walk import BOOT_S, PROMPT

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]

# The disk offers neither ifenslave nor bridge-utils: test_interconnects.py has their stanzas.
BUILD = (
    "    pre-up ip link add bond0 type bond mode active-backup miimon 100 || test -e /sys/class/net/bond0",
    "    pre-up echo active-backup >/sys/class/net/bond0/bonding/mode",
    f"    pre-up ip link set {CARD} down && ip link set {CARD} master bond0",
    "    pre-up ip link add br0 type bridge && ip link set bond0 master br0 up",
    "    post-down ip link del br0 && ip link del bond0",
)


def bridged(members: Members) -> None:
    """Node 1 has restarted with the bridge, and node 2 has booted through that; both may serve the root."""
    members.resume(first_node)
    members.ok(f"sed -i s/{CARD}/br0/ /etc/network/interfaces")
    members.append("/etc/network/interfaces", BUILD)
    members.one.send("reboot\n")
    members.come_back()
    _expect_servers_on(members, 1, "br0")
    members.prepare_pair()


def _expect_servers_on(members: Members, number: int, name: str) -> None:
    """Wait until node ``number`` has the service address on the interface ``name``, and dnsmasq has started there."""
    members.until(f"ip -4 address show dev {name}", r"inet [\d.]+/32", BOOT_S, on=number)
    # dnsmasq's unit adds this one. Every node has another in that prefix, from the router advertisements.
    members.until(f"ip -6 address show dev {name}", r"inet6 fd\S+::1/64", BOOT_S, on=number)
    members.ok(f"grep -x interface={name} /cluster/etc/dnsmasq.conf", on=number)
    members.wait_for_boot_server(number)


def test_the_root_leaves_a_bridge_and_comes_back_and_off_gives_the_bridge_to_debian(members: Members) -> None:
    members.resume(bridged)
    members.switch_failover_on(numbers=PAIR)
    members.ok("grep 'ssi.bond=active-backup ssi.bridge=br0' /proc/cmdline")
    members.ok("systemctl restart networking && ! ifquery --state br0")
    members.ok(f"test -e /sys/class/net/br0/lower_bond0/lower_{CARD}")
    for number, name in ((2, CARD), (1, "br0")):
        if members.server(PAIR) != number:
            members.ok(f"ssi-failover move {number}", on=2)
        assert members.server(PAIR) == number
        _expect_servers_on(members, number, name)
        members.ok(f"echo {number} >/srv/file && sync /srv/file", on=3 - number)

    members.ok("ssi-failover off")
    members.shut_down("ssi-shutdown -r -t 1500", on=1)
    members.switch_on(1, "shared")
    members.start_own(2)
    members.one.wait(PROMPT, BOOT_S)
    members.until("cluster -v", r"^1: UP .* init[\s\S]*^2: UP .* node", BOOT_S)
    members.ok("ifquery --state br0 && grep -x 1 /srv/file")
    _expect_servers_on(members, 1, "br0")
