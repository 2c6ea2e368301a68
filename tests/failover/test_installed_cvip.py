"""The CVIP on three installed nodes, typed as README.CVIP says; a fourth machine is the client."""

from __future__ import annotations

import pytest
from support.ha.installed_members import Members
from support.ha.member_stages import three_servers
from support.machines.outside_client import CVIP, LOGIN

from openssi_build.lab.walk import BOOT_S, PROMPT

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]


def test_a_node_that_is_added_serves_http_at_the_cvip_by_itself(members: Members) -> None:
    members.resume(three_servers)
    members.until("cluster --cvip", r"^ +tcp/80 +node 1, 2, 3$", BOOT_S)
    members.client.wait_for_http("1 2 3")


def test_all_nodes_serve_udp_and_ssh_at_the_cvip(members: Members) -> None:
    members.resume(three_servers)
    members.start_peers()
    members.client.wait_for_udp("1 2 3")
    members.authorize_client()
    members.client.wait_for_answers(f"{LOGIN} >>/logins && sort -u /logins | xargs", "1 2 3")


def test_a_node_that_is_drained_or_stops_its_service_gets_no_new_connections(members: Members) -> None:
    members.resume(three_servers)
    members.start_peers()
    nodes = members.client.open_connections(60)
    assert "3" in nodes
    for _ in range(8):  # the director may forget a connection with fewer packets: README.CVIP
        members.client.use_connections()
    members.ok("ssi-service drain 3")
    members.client.wait_for_http("1 2")
    members.client.wait_for_udp("1 2")
    assert members.client.use_connections() == nodes
    members.ok("ssi-service undrain 3 && onnode 2 systemctl stop nginx")
    members.client.wait_for_http("1 3")
    members.ok("onnode 2 systemctl start nginx")
    members.client.wait_for_http("1 2 3")


def test_logins_avoid_a_busy_node(members: Members) -> None:
    members.resume(three_servers)
    members.authorize_client()
    members.ok("setport_weight --start-port=22 --by-load")
    members.ok("systemd-run --unit busy --nice 19 sh -c 'seq 8 | xargs -P 8 -n 1 yes >/dev/null'", on=3)
    weights = r"\A(?=[\s\S]*\.3:22 +Route +1 )[\s\S]*:22 +Route +\d\d "
    members.until(f"ipvsadm -Ln -t {CVIP}:22", weights, BOOT_S)
    members.client.wait_for_answers(f"for try in 1 2 3 4; do {LOGIN}; done | grep -c '[12]'; true", "4")
    members.ok("systemctl stop busy", on=3)


def test_a_node_with_a_service_that_takes_all_its_time_stays_up(members: Members) -> None:
    members.resume(three_servers)
    # With this nice value each counts as 86 programs.
    greedy = "timeout 60 sh -c 'sleep 10; yes >/dev/null & yes >/dev/null'"
    members.ok(f"systemd-run --collect --unit greedy --nice -20 {greedy}", on=3)
    members.ok("""! for look in {1..60}; do grep '"failed"' /run/ssi/members.json; sleep 1; done | grep .""")
    members.until("systemctl is-active greedy", r"^inactive$", BOOT_S, on=3)


def test_a_node_that_is_killed_leaves_the_pools_until_it_is_back(members: Members) -> None:
    members.resume(three_servers)
    members.start_peers()
    members.client.wait_for_udp("1 2 3")
    members.lab.machines[3].kill()
    members.client.wait_for_http("1 2")
    members.client.wait_for_udp("1 2")
    members.lab.rebooted(3).wait(PROMPT, BOOT_S)
    members.client.wait_for_http("1 2 3")


def test_a_node_is_up_again_when_its_agent_was_stopped_and_started(members: Members) -> None:
    members.resume(three_servers)
    members.ok("systemctl stop openssi-membership; systemctl start openssi-membership", on=3)
    members.until("cluster -v", r"^3: UP", BOOT_S)
