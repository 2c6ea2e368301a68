"""Two installed nodes, and a Debian machine outside of the cluster that votes and offers the disk for /home by iSCSI, as in README.hardmounts."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest
from support.ha.installed_members import HOME, Members
from support.ha.member_stages import two_nodes

from openssi.cluster.ha.iscsi import LOGIN
from openssi.core import run
from openssi_build.lab import machines
from openssi_build.lab.installed_members import OUTSIDE, PAIR
from openssi_build.lab.walk import BOOT_S, PROMPT, Walk

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]

ADDRESS = f"{machines.NETWORK}.{OUTSIDE}"
TARGET = "iqn.2001-01.test:disk"
BOTH_VOTES = r"node 1 .*has the vote\s+node 2 .*has the vote"


def find_witness(members: Members) -> Walk:
    """Return the machine outside of the cluster, as the first one of a walk."""
    return Walk(replace(members.lab, machines={1: members.lab.machines[OUTSIDE]}), members.steps)


def with_witness(members: Members) -> None:
    """Two nodes that may serve the root, and a machine with Debian on their switch, which offers its vote and a disk."""
    members.resume(two_nodes)
    disk = members.lab.directory / "witness.qcow2"
    run.run(machines.overlay_command(members.debian, disk))
    argv = machines.first_node_command(disk, members.lab.switch)
    members.lab.start(OUTSIDE, [word.replace(machines.machine_mac(1), machines.machine_mac(OUTSIDE)) for word in argv])
    members.allow_pair()
    witness = find_witness(members)
    witness.one.wait(PROMPT, BOOT_S)
    witness.until("ip route", r"^default", BOOT_S)
    witness.ok(f"ip address add {ADDRESS}/24 dev {machines.CARD} && ip link set {machines.CARD} up")
    witness.name_the_repository()
    witness.append("/etc/apt/preferences", [line.replace("1001", "100") for line in witness.steps["step-2-2"]])
    witness.ok("apt-get update && apt-get install --yes openssi-witness tgt")
    assert "no node asks" in witness.ok("openssi-witness")
    witness.ok(f"mkfs.ext4 -q -U {HOME} /srv/disk 64M")
    witness.append("/etc/tgt/conf.d/disk.conf", [f"<target {TARGET}>", "backing-store /srv/disk", "</target>"])
    witness.ok("tgt-admin --execute")


def switched_on(members: Members) -> None:
    """With root failover, and /home by iSCSI."""
    members.resume(with_witness)
    witness = find_witness(members)
    members.ok("apt-get install --yes corosync-qdevice open-iscsi")
    members.ok("echo i6300esb >>/etc/modules; onall modprobe i6300esb")
    log_in = f"/usr/sbin/iscsistart -i iqn.2001-01.test:node$ssi_node -t {TARGET} -g 1 -a {ADDRESS}"
    members.append(f"/{LOGIN}", [f"until {log_in}; do sleep 5; done"])
    members.ok(f"chmod 600 /{LOGIN}")
    for number in PAIR:
        members.ok(f"onnode {number} sh -c 'modprobe iscsi_tcp; ssi_node={number}; . /{LOGIN}'")
        members.until(f"onnode {number} findfs UUID={HOME}", "^/dev/", BOOT_S)
    members.ok(f"echo UUID={HOME} /home ext4 chard,x-ssi.node=1:2 0 2 >>/etc/fstab")
    members.ok("ssh-keygen -q -N '' -f /root/.ssh/id_ed25519")
    (key,) = re.findall(r"ssh-ed25519 \S+", members.ok("cat /root/.ssh/id_ed25519.pub"))
    witness.ok(f"mkdir -p /root/.ssh && echo {key} >>/root/.ssh/authorized_keys")
    members.ok(f"ssh -n -o StrictHostKeyChecking=accept-new {ADDRESS} true")
    members.switch_failover_on(f" --witness-host {ADDRESS}", PAIR)
    witness.until("openssi-witness", BOTH_VOTES, BOOT_S)


def test_root_failover_is_switched_on(members: Members) -> None:
    members.resume(switched_on)
    members.ok("onall systemctl is-system-running --wait")
    members.until("ssi-status --check", r"^all is well", BOOT_S)


def test_the_cluster_goes_on_without_the_vote_and_after_broken_sessions(members: Members) -> None:
    members.resume(switched_on)
    witness = find_witness(members)
    witness.ok("systemctl stop corosync-qnetd && ss --kill sport = 3260 | grep ESTAB")
    members.until("ssi-status --check", "the witness does not vote", BOOT_S)
    other = 3 - members.server(PAIR)
    for order in ("ssi-shutdown -h -n", "ssi-failover test"):
        members.ok(f"{order} {other} 2>&1 | grep '1 of 3 votes would be left'")
    members.ok(f"ssi-failover move {other}")
    members.ok("echo moved >/home/file && findmnt /home && sync /home/file")
    witness.ok("systemctl start corosync-qnetd")
    witness.until("openssi-witness", BOTH_VOTES, BOOT_S)


def test_the_root_stays_served_when_the_next_node_cannot_take_it(members: Members) -> None:
    members.resume(switched_on)
    server = members.server(PAIR)
    other = 3 - server
    members.ok("blockdev --setro /dev/vda1", on=other)
    members.ok(f"ssi-failover standby {server} 2>&1 | grep 'has not taken the root; node {server} serves it'")
    members.ok("blockdev --setrw /dev/vda1", on=other)
    members.until(f"ssi-failover standby {server}", "does not serve the root until", BOOT_S)
    members.ok("ssi-status --check | grep 'no other node can take the root'")
    members.ok(f"ssi-failover unstandby {server}")
    assert members.server(PAIR) == other


def test_the_node_that_is_left_takes_the_root_and_the_disk_over(members: Members) -> None:
    members.resume(switched_on)
    witness = find_witness(members)
    lost = members.server(PAIR)
    left = 3 - lost
    members.ok("echo kept >/home/file && findmnt /home && sync /home/file", on=lost)
    members.lab.machines[lost].kill()
    assert members.server([left]) == left
    members.ok("grep kept /home/file && touch /home/file", on=left)
    members.start_own(lost)
    assert members.server(PAIR) == left
    witness.until("openssi-witness", BOTH_VOTES, BOOT_S)


def test_the_cluster_is_switched_off_with_a_clean_disk(members: Members) -> None:
    members.resume(switched_on)
    witness = find_witness(members)
    members.shut_down("ssi-shutdown -h -t 1500", on=members.server(PAIR))
    assert "needs_recovery" not in witness.ok("dumpe2fs -h /srv/disk")
