"""Three installed machines with root failover get other members, filesystems and hardware while they run."""

from __future__ import annotations

from dataclasses import replace

import pytest
from support.ha.installed_members import Members
from support.ha.member_stages import failover_on
from support.machines.tour import empty

from openssi.cluster.ha.failover_settings import IN_LAYER
from openssi_build.lab import machines
from openssi_build.lab.installed_members import NUMBERS
from openssi_build.lab.walk import BOOT_S, PROMPT

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]


def test_a_fourth_member_comes_and_goes_and_is_the_witness_for_a_while(members: Members) -> None:
    members.resume(failover_on)
    members.move_root(2)
    members.expect_init_role(2)
    replace(members, init_node=2).add_machine(4, failover=True)
    members.ok("sed -i 's/x-ssi.node=1:2/&:4/' /etc/fstab")
    members.give_boot_device(4, "--failover")
    members.reboot(4)
    assert members.server((*NUMBERS, 4)) == 2
    members.ok("sed -i 's/x-ssi.node=1:2:4/x-ssi.node=1:2/' /etc/fstab")
    members.ok("ssi-chnode 4 --no-failover", on=4)
    members.ok("! ssi-failover | grep 'node 4' && ! onnode 4 pidof corosync sbd")
    for old, new in ((3, 4), (4, 3)):
        members.ok(f"ssi-failover on --witness {new}", on=old)
        members.reboot(new)
        assert members.server((1, 2, new)) == 2
        members.ok(f"! ssi-failover | grep 'node {old}' && ! onnode {old} pidof corosync sbd", on=new)
    fourth = members.lab.machines.pop(4)
    fourth.send("poweroff\n")
    fourth.wait("reboot: Power down", BOOT_S)
    fourth.kill()
    members.ok("ssi-rmnode --yes --force 4")


def test_a_filesystem_leaves_the_root_and_joins_it_again_while_that_is_served(members: Members) -> None:
    members.resume(failover_on)
    members.ok("echo stays >/home/mine && sed -i '/chard/s/^/#/' /etc/fstab && ssi-failover update", on=3)
    members.until("onall test ! -e /home/mine && echo gone", r"^gone$", BOOT_S, on=3)
    members.ok("sed -i '/chard/s/^#//' /etc/fstab && ssi-failover update", on=3)
    members.until("onall grep -q stays /home/mine && echo back", r"^back$", BOOT_S, on=3)


def test_the_first_node_gets_another_machine_after_its_watchdog_has_reset_it(members: Members) -> None:
    members.resume(failover_on)
    members.move_root(2)
    members.one.send(f"{IN_LAYER} killall -STOP sbd\n")
    members.one.wait_end(BOOT_S)
    members.macs[1] = machines.machine_mac(11)
    empty(members.lab.directory / "node1.img", 512 << 20)
    members.ok(f"ssi-chnode 1 --mac {members.macs[1]}", on=3)
    members.wait_for_boot_server(on=3)
    members.switch_on(1, "card")
    members.one.wait(PROMPT, BOOT_S)
    members.until("cluster -v", r"^1: UP", BOOT_S, on=3)
    members.ok("systemctl is-active networking")
    members.give_boot_device(1, "", on=3)
    members.ok("ssi-failover update", on=3)
    members.reboot(1)
    members.move_root(1)
