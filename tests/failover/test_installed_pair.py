"""Two installed machines without a witness, each with a copy of the root: an upgrade while they run, a split brain and its cure, a board."""

from __future__ import annotations

import shlex
import time

import pytest
from support.ha.installed_members import Members
from support.ha.member_consoles import wait_for_more
from support.ha.member_stages import two_nodes_with_own_disks
from support.machines import planted_upgrade
from support.waiting import eventually

from openssi.cluster.ha.bmc import BOARDS
from openssi.cluster.ha.failover_settings import IN_LAYER
from openssi.core.qemu import Machine
from openssi_build.lab.installed_members import PAIR
from openssi_build.lab.power_switch import PowerSwitch
from openssi_build.lab.walk import BOOT_S, PROMPT
from openssi_build.project import Project

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]

PLACE = "/dev/vda1:/dev/sda2"  # of a copy and its metadata
ASKS = "may still write to the root"
# It creates, links and renames in dpkg's database; dpkg itself would run on the init node, and end with it.
LOAD = (
    "until [ -e /run/enough ]; do for verb in add remove; do "
    "dpkg-divert --no-rename --$verb /srv/file || exit; sleep 2; done; done"
)


@pytest.fixture
def members(members: Members) -> Members:
    """Machine 2 has disks of its own."""
    members.mirrored = True
    return members


def prepared(members: Members) -> None:
    """Both nodes may serve the root, and have a boot device."""
    members.resume(two_nodes_with_own_disks)
    members.allow_pair()


def switched_on(members: Members) -> None:
    """With root failover, and equal copies."""
    members.resume(prepared)
    members.ok("echo ,,L | onnode 2 sfdisk --quiet /dev/vda")
    members.ok("systemctl enable nftables && ssi-service set nftables 1:2")
    members.switch_failover_on(f" --copy 1:{PLACE} --copy 2:{PLACE}", PAIR)
    members.wait_for_equal_copies()


def test_a_watchdog_is_tried_before_root_failover_is_on(members: Members) -> None:
    members.resume(prepared)
    members.ok("onnode 2 modprobe i6300esb")
    members.lab.machines[2].monitor("set-action", watchdog="none")
    members.ok("ssi-failover test 2 2>&1 | grep 'node 2: still runs'")
    members.lab.machines[2].monitor("set-action", watchdog="reset")
    members.ok("ssi-failover test 2 & true")
    members.lab.rebooted(2).wait(PROMPT, BOOT_S)
    members.ok("wait $!")
    members.until("cluster -v", r"^2: UP", BOOT_S)


def test_root_failover_is_switched_on_beside_a_firewall(members: Members) -> None:
    members.resume(switched_on)
    members.server(PAIR)
    members.ok("onall systemctl is-active nftables")


def test_the_layer_is_in_memory_and_has_a_log_of_its_own(members: Members) -> None:
    members.resume(switched_on)
    members.ok(f"{IN_LAYER} stat -f -c %T /usr | grep -x ramfs")
    members.ok(f"logger --tag system above && {IN_LAYER} logger -p warning -t layer below")
    members.until("journalctl --boot --identifier system", "above", BOOT_S)
    members.until("journalctl --boot --identifier failover", "layer: below", BOOT_S)


def test_nobody_answers_for_rpcbind(members: Members) -> None:
    members.resume(switched_on)
    bind = "import socket; socket.socket(socket.AF_UNIX).bind(chr(0) + '/run/rpcbind.sock')"
    members.ok(f"""runuser -u nobody -- python3 -c "{bind}" 2>&1 | grep in.use""")
    members.ok("systemctl unmask rpcbind.socket && ssi-service set rpcbind.socket every && systemctl daemon-reload")
    members.ok("systemctl start rpcbind.socket && systemctl show -P ConditionResult rpcbind.socket | grep -x no")
    members.ok("ssi-service reset rpcbind.socket && systemctl mask rpcbind.socket")


def claim_switched_off(machine: Machine, number: int) -> None:
    """Say on the console of ``machine`` that node ``number`` is off; again if the shell has taken the line."""

    def is_believed() -> bool:
        machine.send(f"ssi-failover takeover --i-have-switched-it-off {number}\n")
        time.sleep(5)
        return f"node {number} counts as powered off" in machine.text

    eventually(is_believed, f"the takeover on {machine.name}")


def test_a_split_brain_is_named_and_nothing_is_discarded_before_its_cure(members: Members) -> None:
    members.resume(switched_on)
    machines = members.lab.machines
    counts = {number: machines[number].text.count(ASKS) for number in PAIR}
    machines[2].monitor("set_link", name="card", up=False)
    for number in PAIR:  # a lie: both run
        wait_for_more(machines[number], ASKS, counts[number])
        claim_switched_off(machines[number], 3 - number)
    for number in PAIR:
        members.ok(f"echo {number} >/srv/only-{number} && sync /srv/only-{number}", on=number)
    machines[2].kill()
    members.start_own(2)
    members.until("ssi-failover", "split brain", BOOT_S)
    members.until("cat /proc/drbd", "ds:Outdated/", BOOT_S, on=2)
    members.ok("! ssi-failover move 2 && test ! -e /srv/only-2")
    members.ok(f"! ssi-failover on --copy 2:{PLACE}")

    # README.drbd, When the copies differ
    members.ok(f"onnode 2 {IN_LAYER} /lib/failover/mirror down")
    members.ok("onnode 2 mount -t ext4 -o ro /dev/vda1 /mnt")
    members.ok("onnode 2 mkdir /root/saved && onnode 2 cp -a --parents /mnt/srv/only-2 /root/saved")
    members.ok("ssi-failover discard 2 --yes 2>&1 | grep '/dev/vda1 is mounted'")
    members.ok("onnode 2 umount /mnt")
    members.ok("ssi-failover discard 1 --yes 2>&1 | grep 'is the Primary'")
    assert "node 2 loses all that was written to /dev/vda1 " in members.ok("ssi-failover discard 2 --yes", on=2)
    members.wait_for_equal_copies()
    members.ok("ssi-failover move 2")
    members.ok("grep 1 /srv/only-1 && grep 2 /root/saved/mnt/srv/only-2 && test ! -e /srv/only-2", on=2)


def test_a_board_is_added_and_tried_while_the_engine_runs(members: Members) -> None:
    members.resume(switched_on)
    program, machines = "/usr/local/sbin/switch-power", members.lab.machines
    with PowerSwitch(machines) as switch:  # only machine 1 reaches it
        members.ok(f"printf %b {shlex.quote(repr(switch.script)[1:-1])} >{program} && chmod 700 {program}")
        members.ok(f"(umask 77; echo 2 command {program} >/{BOARDS})")
        members.ok("ssi-failover update && ssi-failover move 1")
        assert members.server(PAIR) == 1
        members.ok("ssi-failover test 2 | grep 'node 2 was fenced'")
        assert not machines[2].running
        members.ok("touch /srv/alone && sync /srv/alone")
        members.start_own(2)
        members.server(PAIR)
        members.wait_for_equal_copies()
        members.ok(f"rm /{BOARDS} && ssi-failover update")


def test_a_new_kernel_and_a_new_layer_reach_one_node_after_the_other(members: Members, project: Project) -> None:
    members.resume(switched_on)
    name = planted_upgrade.find_next_kernel(project)
    version = name.removeprefix("linux-image-")
    members.install_packages(project.apt().download([name]))
    members.ok(f"ssi-kernel set {version}")
    members.ok("touch /usr/share/openssi/failover/layer/etc/upgraded")
    members.ok("ssi-status --check | grep 'ssi-failover update'")
    # As its upgrade does; dpkg succeeds even if the update fails.
    report = members.ok("dpkg-reconfigure openssi-failover")
    assert "take part in root failover" in report and "not all HA nodes have the new HA runtime" not in report
    first = members.server(PAIR)
    for on, other in ((first, 3 - first), (3 - first, first)):
        members.ok(f"({LOAD}) >/run/load.log 2>&1 & true", on=on)
        members.roll(on, [other], f"-x {on}")
        members.ok("touch /run/enough && wait $! && grep -c Removing /run/load.log", on=on)
        assert members.server(PAIR) == on
        members.ok(f"uname -r | grep -Fx {version} && {IN_LAYER} ls /etc/upgraded", on=other)
        members.wait_for_equal_copies()


def test_a_rolling_reboot_ends_with_the_node_on_which_it_is_typed(members: Members) -> None:
    members.resume(switched_on)
    first = members.server(PAIR)
    members.roll(3 - first, [first, 3 - first])
    assert members.server(PAIR) == first
    members.wait_for_equal_copies()


def test_the_cluster_restarts_right_after_a_move(members: Members) -> None:
    members.resume(switched_on)
    members.shut_down("ssi-failover move && ssi-shutdown -r -t 1500", on=members.server(PAIR))
    members.start_members(PAIR)
    members.wait_for_equal_copies()


def test_new_times_do_not_reach_one_node_after_the_other(members: Members) -> None:
    members.resume(switched_on)
    members.ok("ssi-shutdown --rolling --dry-run")
    members.ok("sed -i 's/^token-ms = 10000/token-ms = 11000/' /cluster/etc/failover.toml && ssi-failover update")
    for line in ("ssi-shutdown --rolling", "ssi-status --check"):
        members.ok(f"{line} 2>&1 | grep 'has new settings'")


def test_root_failover_is_switched_off_from_a_node_that_does_not_serve_the_root(members: Members) -> None:
    members.resume(switched_on)
    members.ok("ssi-failover move 1")
    assert members.server(PAIR) == 1
    members.ok("ssi-failover off", on=2)
    members.ok("systemd-run systemd-inhibit --what shutdown sleep infinity")  # as apt does while it installs
    members.until("systemd-inhibit --list | cat", "sleep infinity", BOOT_S)
    members.ok("ssi-shutdown -r -t 1500 2>&1 | grep 'node 1: a program inhibits'", on=2)
    members.shut_down("ssi-shutdown -r -t 1500 --force", on=2)
    members.switch_on(1, "shared")
    members.one.wait(PROMPT, BOOT_S)
    members.ok("ssi-failover | grep 'is disabled' && findmnt --types ext4 /")
