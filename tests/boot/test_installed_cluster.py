"""What the cluster of the install guide does for its administrator; each test has a copy of its own."""

from __future__ import annotations

import re

import pytest
from support.machines.guide_walk import guide_cluster
from support.machines.outside_client import CVIP
from support.machines.tour import Tour

from openssi.core.qemu import GUEST_ARGUMENTS
from openssi_build.lab import machines
from openssi_build.lab.walk import BOOT_S

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]


def test_both_nodes_see_the_same_cluster_and_the_same_files(walk: Tour) -> None:
    walk.resume(guide_cluster)
    walk.agree(2)
    walk.ok("echo written on one >/srv/shared")
    assert "written on one" in walk.lines("cat /srv/shared", on=2)
    walk.ok("echo written on two >/srv/back", on=2)
    assert "written on two" in walk.lines("cat /srv/back")
    assert "node1" in walk.lines("cat /etc/nodename")
    assert "beta" in walk.lines("cat /etc/nodename", on=2)
    ids = [re.findall(r"^[0-9a-f]{32}$", walk.ok("cat /etc/machine-id", on=number), re.MULTILINE) for number in (1, 2)]
    assert [len(numbers) for numbers in ids] == [1, 1]
    assert ids[0] != ids[1]
    assert "2" in walk.lines("clusternode_num", on=2)
    assert GUEST_ARGUMENTS in walk.ok("cat /proc/cmdline", on=2).split()  # from the first node's, by ssi-create
    # A file that a program puts in the place of a link becomes the node's own, though the init node serves the file.
    walk.ok("sed -i s/beta/gamma/ /etc/nodename", on=2)
    walk.until("test -L /etc/nodename && cat /cluster/node2/etc/nodename", r"^gamma", BOOT_S)
    assert "node1" in walk.lines("cat /etc/nodename")
    walk.ok("echo beta >/etc/nodename", on=2)
    # ifdown takes the service address away, and with it the root of node 2.
    walk.ok("systemctl restart networking")
    assert "beta" in walk.lines("cat /etc/nodename", on=2)
    assert walk.failed_units(on=2) == 0
    assert "10min" in walk.lines("systemctl show --property DefaultDeviceTimeoutUSec --value | cat", on=2)
    assert "10min" in walk.lines("systemctl show --property TimeoutStartUSec --value systemd-sysctl | cat", on=2)


def test_nothing_of_the_cluster_listens_beyond_the_interconnect(walk: Tour) -> None:
    walk.resume(guide_cluster)
    # sshd is the administrator's own; the last one is DHCP's, for who has no address yet.
    elsewhere = {"0.0.0.0:22", "[::]:22", f"0.0.0.0%{machines.CARD}:67"}
    for number in (1, 2):
        heard = set(walk.ok("ss -Htuln | awk '{ print $5 }'", on=number).split())
        assert f"{machines.NETWORK}.{number}:7946" in heard
        assert {
            address for address in heard if not re.match(rf"{machines.NETWORK}\.|127\.|\[(::1|fe80:|fd)", address)
        } <= elsewhere


def test_3_6_onnode_keeps_user_directory_status_and_input(walk: Tour) -> None:
    walk.resume(guide_cluster)
    assert "beta" in walk.lines("onnode 2 hostname")
    assert "node1" in walk.lines("onnode 1 hostname", on=2)
    status, _ = walk.one.command("onnode 2 sh -c 'exit 7'", BOOT_S)
    assert status == 7
    assert "/srv" in walk.lines("(cd /srv && onnode 2 pwd)")
    assert "through" in walk.lines("echo through | onnode 2 cat")
    assert "alice" in walk.lines("su - alice -c 'onnode 2 id -un && onnode 2 cp /etc/nodename .'")
    assert "beta" in walk.lines("cat /home/alice/nodename")
    assert {"beta", "node1"} <= set(walk.lines("onall -b hostname"))
    assert re.search(r"^ +2 ", walk.ok("ps --node all -C systemd"), re.MULTILINE)
    assert "(ED25519)" in walk.ok("ssi-rotate-keys")
    assert "beta" in walk.lines("onnode 2 hostname")


def test_apt_on_another_node_changes_the_root_on_the_init_node_and_dpkg_itself_refuses(walk: Tour) -> None:
    walk.resume(guide_cluster)
    log = "grep -c ' status installed procps:' /var/log/dpkg.log"

    def installed(on: int = 1) -> int:
        return int(re.findall(r"^(\d+)$", walk.ok(log, on=on), re.MULTILINE)[-1])

    before = installed()
    # It asks on this console and is typed there, as if it ran here.
    walk.ok("rm /usr/bin/free", on=2)
    output = walk.ok("apt-get -y install --reinstall procps 2>&1 | cat", on=2)
    assert "Setting up procps" in output
    assert installed(on=2) == before + 1
    walk.ok("free", on=2)
    # Debian's own programs, by their paths.
    output = walk.ok("/usr/bin/apt-get -y install --reinstall procps 2>&1 | cat", on=2)
    assert "packages can be installed on the init node only (onnode init apt-get" in output
    assert installed() == before + 1
    for number in (1, 2):
        walk.ok('test -z "$(dpkg --audit)"', on=number)


def test_the_server_of_the_root_needs_no_further_disk_and_outlives_its_helpers(walk: Tour) -> None:
    walk.resume(guide_cluster)
    assert not any(
        "/home" in line for line in walk.lines("systemctl show --property RequiresMountsFor nfs-server | cat")
    )
    walk.ok("grep ^WantsMountsFor=/ /run/systemd/generator/nfs-server.service.d/order-with-mounts.conf")
    start = "systemctl show --value --property InvocationID nfs-server"
    walk.ok(f"before=$({start}) && systemctl kill nfs-mountd nfsdcld")
    walk.until("systemctl show --value --property NRestarts nfs-mountd nfsdcld | xargs", r"^1 1$", BOOT_S)
    walk.until("pgrep --count --exact 'rpc.mountd|nfsdcld'", r"^2$", BOOT_S)
    walk.ok(f'systemctl is-active nfs-server && [ "$({start})" = "$before" ]')


@pytest.mark.exhaustive
def test_the_server_of_the_root_does_not_start_without_inodes(walk: Tour) -> None:
    walk.resume(guide_cluster)
    walk.ok("systemctl stop nfs-server && mount -t tmpfs -o nr_inodes=50 tmpfs /var/lib/nfs")
    states = walk.lines("systemctl --job-mode=ignore-requirements start nfs-server; systemctl is-active nfs-server; :")
    walk.ok("umount /var/lib/nfs && systemctl start nfs-server && systemctl is-active nfs-server")
    assert "inactive" in states
    assert re.search(r"\] ssi: .* free inodes: .* systemctl start nfs-server", walk.one.text)


@pytest.mark.exhaustive
def test_the_cvip_is_set_later_and_removed_as_its_readme_says(walk: Tour) -> None:
    walk.resume(guide_cluster)
    follow = "onall systemctl restart openssi-cvip"
    walk.ok(f"echo 'cvip = \"{CVIP}\"' >>/cluster/etc/cluster.toml && {follow}")
    walk.ok("setport_weight --start-port=22")
    # sshd runs on every node
    walk.until("cluster --cvip", r"^ +tcp/22 +node 1, 2", BOOT_S)
    walk.until("ipvsadm -Ln", rf"{CVIP}:22 +mh[\s\S]*{machines.NETWORK}\.2:22 +Route +1 ", BOOT_S)
    assert f"{CVIP}/32" in walk.ok("ip -4 address show dev lo", on=2)
    walk.ok(f"sed -i /^cvip/d /cluster/etc/cluster.toml && {follow}")
    assert CVIP not in walk.ok("ip -4 address; ipvsadm -Ln")
