"""Root failover on three installed machines, typed as README.hardmounts says: takeovers and moves."""

from __future__ import annotations

import pytest
from support.ha.installed_members import Members
from support.ha.member_stages import failover_on, failover_with_cvip
from support.machines.outside_client import ADDRESS, CVIP

from openssi.cluster.ha.failover_settings import IN_LAYER
from openssi_build.lab import machines
from openssi_build.lab.installed_members import NUMBERS
from openssi_build.lab.small_members import SERVES
from openssi_build.lab.walk import BOOT_S

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]


def test_root_failover_is_switched_on(members: Members) -> None:
    members.resume(failover_with_cvip)
    members.server(NUMBERS)
    members.ok("mkinitrd --dry-run --report --config /etc/mkinitrd/failover | grep usr/sbin/corosync")


def test_another_node_takes_over_with_all_services_and_the_old_one_comes_back(members: Members) -> None:
    members.resume(failover_with_cvip)
    members.start_peers()
    nodes = members.client.open_connections(300)
    lost = members.lose_server()
    members.client.wait_for_http(f"{3 - lost} 3")
    answers = members.client.use_connections()
    members.come_back_as_a_node(lost)
    members.client.wait_for_http("1 2 3")
    assert set(nodes) == set("123")
    assert answers == nodes.replace(str(lost), "-")


def test_a_client_outside_of_the_cluster_keeps_its_lock_when_the_root_moves(members: Members) -> None:
    members.resume(failover_with_cvip)
    members.ok(f"echo '/home {ADDRESS}(rw,no_root_squash)' >/cluster/etc/exports")
    first = members.server(NUMBERS)
    members.ok(f"onnode {first} systemctl start openssi-nfs")
    assert members.client.ok(f"mount -t nfs -o vers=4.2 {CVIP}:/ /mnt && ls /mnt && umount /mnt") == "home"
    members.client.ok(f"! mount -t nfs -o vers=4.2,retry=0 {machines.NETWORK}.254:/ /mnt")
    members.client.ok(f"mount -t nfs -o vers=4.2 {CVIP}:/home /mnt && exec 7>/mnt/lock && flock 7")
    members.ok("! flock --nonblock /home/lock true", on=3)
    members.ok(f"ssi-failover move {3 - first}", on=3)
    members.client.ok("echo moved >/mnt/file && sync /mnt/file")
    members.ok("! flock --nonblock /home/lock true", on=3)
    members.client.ok("exec 7>&- && umount /mnt")
    members.ok("flock --nonblock /home/lock grep moved /home/file", on=3)
    members.ok(f"onnode {3 - first} systemctl stop openssi-nfs")


def test_the_init_role_moves_and_the_engine_fences_the_node_that_has_left_it(members: Members) -> None:
    members.resume(failover_on)
    first = members.server(NUMBERS)
    members.expect_init_role(first)
    unit = ["[Service]", "ExecStart=sleep infinity", "[Install]", "WantedBy=multi-user.target"]
    members.append("/etc/systemd/system/late.service", unit)
    members.ok(f"systemctl enable --no-reload late && onnode {first} systemctl start late", on=3)
    members.move_root(3 - first)
    members.expect_init_role(3 - first)
    members.until(f"onnode {3 - first} systemctl is-active late", r"^active$", BOOT_S, on=3)
    members.ok(f"! onnode {first} systemctl is-active late", on=3)
    members.ok(f"onnode {3 - first} ssi-create --undo --force --yes 2>&1 | grep 'root failover is enabled'", on=3)
    members.ok(f"ssi-failover test {3 - first} 2>&1 | grep 'serves the root'", on=3)
    assert f"node {first} was fenced after" in members.ok(f"ssi-failover test {first}", on=3)
    members.lab.machines[first].wait_end(BOOT_S)
    members.come_back_as_a_node(first)
    members.expect_init_role(3 - first)


def test_the_root_is_not_moved_against_the_engine_s_own_commands(members: Members) -> None:
    members.resume(failover_on)
    other = 3 - members.server(NUMBERS)
    members.ok(f"crm_resource --resource root --ban --node node{other}")
    members.ok(f"ssi-failover | grep 'node {other}: banned' && ssi-failover move 2>&1 | grep 'no other node can'")
    members.ok("crm_mon -1L | grep cli-ban && stonith_admin --list-registered && crm_resource --resource root --clear")
    members.ok(f"{IN_LAYER} crm_attribute --name maintenance-mode --update true")
    members.ok("ssi-failover move 2>&1 | grep 'maintenance mode'")
    members.ok(f"{IN_LAYER} crm_attribute --name maintenance-mode --delete")
    assert members.server(NUMBERS) == 3 - other


def test_a_server_that_is_cut_off_resets_itself_before_another_one_serves(members: Members) -> None:
    members.resume(failover_on)
    first = members.server(NUMBERS)
    second = members.lab.machines[3 - first]
    before = second.text.count(SERVES)
    members.lab.machines[first].monitor("set_link", name="card", up=False)
    members.lab.machines[first].wait_end(BOOT_S)
    assert second.text.count(SERVES) == before
    assert members.server((3 - first, 3)) == 3 - first
    members.come_back_as_a_node(first)
