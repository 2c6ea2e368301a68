"""Root failover on installed machines, typed as README.hardmounts says: on, a power cut, the whole cluster off and on, off.

Load levelling and the CVIP are set up before, by their READMEs, and a fourth machine is the client.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from support.installed_members import COMPILER, Members, open_lab
from support.outside_client import ADDRESS, CVIP, PEER, PEER_PORT, OutsideClient, run_client
from support.tour import empty

from openssi.cluster.failover_settings import IN_LAYER
from openssi_build.lab import machines
from openssi_build.lab.installed_members import NUMBERS
from openssi_build.lab.small_members import SERVES
from openssi_build.lab.walk import BOOT_S, PROMPT
from openssi_build.project import Project

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]

LOGIN = f"ssh -nq -i /key -o StrictHostKeyChecking=accept-new {CVIP} cat /run/ssi/nodenum"
MAKEFILE = (
    "sum: main.o 1.o 2.o 3.o 4.o 5.o 6.o; ./compile -o $@ $^",
    "%.o: %.c; ./compile -O2 -g -c $<",
    "main.c: ; echo 'int f1(), f6(); int main() { return f1() + f6() - 7; }' >$@",
    "%.c: ; echo 'int f$*() { return $*; }' >$@",
)


@pytest.fixture(scope="module")
def members(
    project: Project, root: Path, built_repo: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Members]:
    """Debian on a disk that two machines reach, empty disks, and a repository to install from."""
    with open_lab(project, root, built_repo, tmp_path_factory.mktemp("failover")) as members:
        yield members


@pytest.fixture(scope="module")
def client(project: Project, members: Members) -> Iterator[OutsideClient]:
    """A machine outside of the cluster."""
    with run_client(project, members.lab) as machine:
        yield machine


def test_two_nodes_are_installed(members: Members) -> None:
    members.install_first_node()
    members.add_machine(2)
    members.reached.add("two")


def test_a_node_that_is_added_serves_http_at_the_cvip_by_itself(members: Members, client: OutsideClient) -> None:
    members.needs("two")
    members.ok(f"echo 'cvip = \"{CVIP}\"' >>/cluster/etc/cluster.toml && onall systemctl restart openssi-cvip")
    members.follow("step-cvip-nginx")
    members.ok("ln -s /run/ssi/nodenum /var/www/html/number")
    client.wait_for_http("1 2")
    members.add_machine(3)
    members.until("cluster --cvip", r"^ +tcp/80 +node 1, 2, 3$", BOOT_S)
    client.wait_for_http("1 2 3")
    members.reached.add("nodes")


def test_make_in_the_levelling_shell_spreads_and_makes_the_same_program(members: Members) -> None:
    members.needs("nodes")
    members.ok(f"apt-get install --yes --no-install-recommends {' '.join(COMPILER)} >/dev/null")
    members.follow("step-loadlevel-install")
    members.follow("step-loadlevel-shell")
    members.ok("mkdir /srv/sum && cd /srv/sum")
    members.append("Makefile", MAKEFILE)
    members.append("compile", ["#!/bin/sh", "touch on.$(cat /run/ssi/nodenum)", 'exec gcc "$@"'])
    members.ok("chmod +x compile && make && mv sum alone && rm *.o on.1")
    members.follow("step-loadlevel-make")
    members.ok("cmp sum alone && ./sum && ls on.2 on.3 && cd")
    members.reached.add("levelling")


def spread_48_jobs(members: Members) -> None:
    members.needs("levelling")
    members.ok("onnode 2 true && onnode 3 true && rm -rf /run/jobs /srv/jobs && mkdir /srv/jobs && cd /srv/jobs")
    # All run at the same time.
    members.append("job", ["#!/bin/sh", "read -r node </run/ssi/nodenum", "echo ON=$node", "exec sleep 9999"])
    members.ok("chmod +x job && bash-ll -c 'for job in {1..48}; do ./job & done' >>/run/jobs")
    members.until("wc -l </run/jobs", r"^48$", BOOT_S)
    jobs = Counter(re.findall(r"ON=(\d)", members.ok("cat /run/jobs")))
    groups = "cat /sys/fs/cgroup/openssi-guests.service/user-0/job-*/cgroup.procs"
    members.until(f"onnode 2 sh -c '{groups}' | wc -l", rf"^{jobs['2']}$", BOOT_S)
    members.ok("[ $(where_pid $(pgrep --oldest --full 'onnode --or-here 3')) = 3 ] && ipcs -q | grep 0x5353494c")
    members.ok("cd && onall pkill --full --exact 'sleep 9999'")
    assert all(14 <= jobs[str(number)] <= 18 for number in NUMBERS), jobs


def test_48_jobs_spread_evenly(members: Members) -> None:
    spread_48_jobs(members)


def test_a_listed_program_is_placed_unless_it_is_sent_to_a_node(members: Members) -> None:
    members.needs("levelling")
    members.ok("cd /srv/jobs && echo job >>/cluster/etc/loadlevellist && loadlevel -w 3 off")
    members.until("ls /run/openssi-loadlevel | grep -cx +job", r"^1$", BOOT_S, on=2)
    members.until("ls /run/openssi-loadlevel", r"\A\s*socket\s*\Z", BOOT_S, on=3)
    for before, nodes in (("onnode 2", "2"), ("", "123")):
        members.ok(f": >/run/jobs; bash -c 'for job in {{1..9}}; do {before} ./job & done' >>/run/jobs")
        members.until("wc -l </run/jobs", r"^9$", BOOT_S)
        assert set(re.findall(r"ON=(\d)", members.ok("cat /run/jobs"))) == set(nodes)
    members.until("cat /sys/fs/cgroup/openssi-guests.service/user-0/job-*/cgroup.procs", r"^\d+$", BOOT_S, on=3)
    members.ok("cd && onall pkill --full --exact 'sleep 9999'")


def test_all_nodes_serve_udp_and_ssh_at_the_cvip(members: Members, client: OutsideClient) -> None:
    members.needs("nodes")
    members.append(f"/srv/{PEER.name}", PEER.read_text().splitlines())
    members.ok(f"setport_weight --start-port={PEER_PORT} && setport_weight --start-port=22")
    members.start_peers()
    client.wait_for_udp("1 2 3")
    key = client.ok("ssh-keygen -q -t ed25519 -N '' -f /key && cat /key.pub")
    members.ok(f"mkdir -p /root/.ssh && echo {key} >>/root/.ssh/authorized_keys")
    client.wait_for_answers(f"{LOGIN} >>/logins && sort -u /logins | xargs", "1 2 3")
    members.reached.add("cvip")


def test_a_node_that_is_drained_or_stops_its_service_gets_no_new_connections(
    members: Members, client: OutsideClient
) -> None:
    members.needs("cvip")
    nodes = client.open_connections(60)
    assert "3" in nodes
    for _ in range(8):  # the director may forget a connection with fewer packets: README.CVIP
        client.use_connections()
    members.ok("ssi-service drain 3")
    client.wait_for_http("1 2")
    client.wait_for_udp("1 2")
    assert client.use_connections() == nodes
    members.ok("ssi-service undrain 3 && onnode 2 systemctl stop nginx")
    client.wait_for_http("1 3")
    members.ok("onnode 2 systemctl start nginx")
    client.wait_for_http("1 2 3")


def test_logins_avoid_a_busy_node(members: Members, client: OutsideClient) -> None:
    members.needs("cvip")
    members.ok("setport_weight --start-port=22 --by-load")
    members.ok("systemd-run --unit busy --nice 19 sh -c 'seq 8 | xargs -P 8 -n 1 yes >/dev/null'", on=3)
    weights = r"\A(?=[\s\S]*\.3:22 +Route +1 )[\s\S]*:22 +Route +\d\d "
    members.until(f"ipvsadm -Ln -t {CVIP}:22", weights, BOOT_S)
    client.wait_for_answers(f"for try in 1 2 3 4; do {LOGIN}; done | grep -c '[12]'; true", "4")
    members.ok("systemctl stop busy", on=3)


def test_a_node_with_a_service_that_takes_all_its_time_stays_up(members: Members) -> None:
    members.needs("nodes")
    # With this nice value each counts as 86 programs.
    greedy = "timeout 60 sh -c 'sleep 10; yes >/dev/null & yes >/dev/null'"
    members.ok(f"systemd-run --collect --unit greedy --nice -20 {greedy}", on=3)
    members.ok("""! for look in {1..60}; do grep '"failed"' /run/ssi/members.json; sleep 1; done | grep .""")
    members.until("systemctl is-active greedy", r"^inactive$", BOOT_S, on=3)


def test_a_node_that_is_killed_leaves_the_pools_until_it_is_back(members: Members, client: OutsideClient) -> None:
    members.needs("cvip")
    members.lab.machines[3].kill()
    client.wait_for_http("1 2")
    client.wait_for_udp("1 2")
    members.lab.rebooted(3).wait(PROMPT, BOOT_S)
    client.wait_for_http("1 2 3")


def test_a_node_is_up_again_when_its_agent_was_stopped_and_started(members: Members) -> None:
    members.needs("nodes")
    members.ok("systemctl stop openssi-membership; systemctl start openssi-membership", on=3)
    members.until("cluster -v", r"^3: UP", BOOT_S)


def test_root_failover_is_switched_on(members: Members) -> None:
    members.needs("nodes")
    members.prepare_failover("/dev/vdb")
    members.ok("ssi-chnode 2 --device /dev/vda1 2>&1 | grep 'which other nodes mount'")
    members.switch_failover_on()
    members.reached.add("on")
    members.ok("mkinitrd --dry-run --report --config /etc/mkinitrd/failover | grep usr/sbin/corosync")


def test_another_node_takes_over_with_all_services_and_the_old_one_comes_back(
    members: Members, client: OutsideClient
) -> None:
    members.needs("on")
    members.needs("cvip")
    members.start_peers()
    nodes = client.open_connections(300)
    lost = members.lose_server()
    client.wait_for_http(f"{3 - lost} 3")
    answers = client.use_connections()
    members.come_back_as_a_node(lost)
    client.wait_for_http("1 2 3")
    assert set(nodes) == set("123")
    assert answers == nodes.replace(str(lost), "-")


def test_the_whole_cluster_is_switched_off_and_on(members: Members) -> None:
    members.needs("on")
    members.shut_down("ssi-shutdown -h -t 1500", on=3)
    members.start_members()
    members.reached.add("started")


def test_the_init_role_moves_and_the_engine_fences_the_node_that_has_left_it(members: Members) -> None:
    members.needs("on")
    first = members.server(NUMBERS)
    members.expect_init_role(first)
    unit = ["[Service]", "ExecStart=sleep infinity", "[Install]", "WantedBy=multi-user.target"]
    members.append("/etc/systemd/system/late.service", unit)
    members.ok(f"systemctl enable --no-reload late && onnode {first} systemctl start late", on=3)
    members.move_root(3 - first)
    members.expect_init_role(3 - first)
    members.until(f"onnode {3 - first} systemctl is-active late", r"^active$", BOOT_S, on=3)
    members.ok(f"! onnode {first} systemctl is-active late", on=3)
    members.ok(f"onnode {3 - first} ssi-create --undo --force --yes 2>&1 | grep 'root failover is on'", on=3)
    members.ok(f"ssi-failover test {3 - first} 2>&1 | grep 'serves the root'", on=3)
    assert f"node {first} was fenced after" in members.ok(f"ssi-failover test {first}", on=3)
    members.lab.machines[first].wait_end(BOOT_S)
    members.come_back_as_a_node(first)
    members.expect_init_role(3 - first)


def test_the_root_is_not_moved_against_the_engine_s_own_commands(members: Members) -> None:
    members.needs("on")
    other = 3 - members.server(NUMBERS)
    members.ok(f"crm_resource --resource root --ban --node node{other}")
    members.ok(f"ssi-failover | grep 'node {other}: banned' && ssi-failover move 2>&1 | grep 'no other node can'")
    members.ok("crm_mon -1L | grep cli-ban && stonith_admin --list-registered && crm_resource --resource root --clear")
    members.ok(f"{IN_LAYER} crm_attribute --name maintenance-mode --update true")
    members.ok("ssi-failover move 2>&1 | grep 'maintenance mode'")
    members.ok(f"{IN_LAYER} crm_attribute --name maintenance-mode --delete")
    assert members.server(NUMBERS) == 3 - other


def test_a_client_outside_of_the_cluster_keeps_its_lock_when_the_root_moves(
    members: Members, client: OutsideClient
) -> None:
    members.needs("started")
    members.needs("cvip")
    members.ok(f"echo '/home {ADDRESS}(rw,no_root_squash)' >/cluster/etc/exports")
    first = members.server(NUMBERS)
    members.ok(f"onnode {first} systemctl start openssi-nfs")
    assert client.ok(f"mount -t nfs -o vers=4.2 {CVIP}:/ /mnt && ls /mnt && umount /mnt") == "home"
    client.ok(f"! mount -t nfs -o vers=4.2,retry=0 {machines.NETWORK}.254:/ /mnt")
    client.ok(f"mount -t nfs -o vers=4.2 {CVIP}:/home /mnt && exec 7>/mnt/lock && flock 7")
    members.ok("! flock --nonblock /home/lock true", on=3)
    members.ok(f"ssi-failover move {3 - first}", on=3)
    client.ok("echo moved >/mnt/file && sync /mnt/file")
    members.ok("! flock --nonblock /home/lock true", on=3)
    client.ok("exec 7>&- && umount /mnt")
    members.ok("flock --nonblock /home/lock grep moved /home/file", on=3)
    # Its daemons take a tenth of an emulated machine, and the next steps do not need them.
    members.ok(f"onnode {3 - first} systemctl stop openssi-nfs && rm /cluster/etc/exports")
    members.ok("sed -i /^cvip/d /cluster/etc/cluster.toml && onall systemctl restart openssi-cvip")


def test_a_fourth_member_comes_and_goes_while_the_root_is_served(members: Members) -> None:
    members.needs("started")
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
    members.reached.add("fourth")


def test_another_node_becomes_the_witness_for_a_while(members: Members) -> None:
    members.needs("fourth")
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


def test_48_jobs_spread_evenly_from_a_node_with_the_root_on_nfs(members: Members) -> None:
    members.needs("started")
    spread_48_jobs(members)


def test_a_filesystem_leaves_the_root_and_joins_it_again_while_that_is_served(members: Members) -> None:
    members.needs("started")
    members.ok("echo stays >/home/mine && sed -i '/chard/s/^/#/' /etc/fstab && ssi-failover update", on=3)
    members.until("onall test ! -e /home/mine && echo gone", r"^gone$", BOOT_S, on=3)
    members.ok("sed -i '/chard/s/^#//' /etc/fstab && ssi-failover update", on=3)
    members.until("onall grep -q stays /home/mine && echo back", r"^back$", BOOT_S, on=3)


def test_the_first_node_gets_another_machine_after_its_watchdog_has_reset_it(members: Members) -> None:
    members.needs("started")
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


def test_a_server_that_is_cut_off_resets_itself_before_another_one_serves(members: Members) -> None:
    members.needs("started")
    first = members.server(NUMBERS)
    second = members.lab.machines[3 - first]
    before = second.text.count(SERVES)
    members.lab.machines[first].monitor("set_link", name="card", up=False)
    members.lab.machines[first].wait_end(BOOT_S)
    assert second.text.count(SERVES) == before
    assert members.server((3 - first, 3)) == 3 - first
    members.come_back_as_a_node(first)


def test_all_members_reboot_one_after_the_other_while_the_root_is_written_to(members: Members) -> None:
    members.needs("started")
    first = members.server(NUMBERS)
    members.lab.machines[3].send("(while echo $((n+=1)) >>/srv/numbers && sync /srv/numbers; do sleep 1; done) &\n")
    members.roll(3, [3 - first, first], "-x 3")
    # The last two that have left have said so: nobody has waited for their timeout.
    departures = "/usr/lib/openssi/in-layer grep -E 'Members left|leave message' /var/log/corosync.log"
    members.ok(f"{departures} | tail -n 2 | grep -c 'Members left' | grep 2", on=3)
    assert members.server(NUMBERS) == 3 - first
    members.goes_on()
    members.ok("kill %%", on=3)


def test_root_failover_is_switched_off(members: Members) -> None:
    members.needs("on")
    # As if the kernel of the time before had been removed.
    members.ok('sed -i "s/$(uname -r)/6.1.0-1-amd64/g" /boot/grub-without-failover/grub.cfg')
    members.switch_failover_off()
    members.start_without_failover()
