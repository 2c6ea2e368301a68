"""Copies of the root and of /home in two installed machines, typed as README.drbd says: there, a new disk, and back."""

from __future__ import annotations

import pytest
from support.ha import nfs_suites
from support.ha.installed_members import Members
from support.ha.member_stages import two_nodes_with_own_disks

from openssi_build.lab.installed_members import NUMBERS
from openssi_build.lab.walk import BOOT_S

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]


@pytest.fixture
def members(members: Members) -> Members:
    """Machine 2 has disks of its own."""
    members.mirrored = True
    return members


def three_nodes(members: Members) -> None:
    """Nodes 1 and 2 may serve the root, and /home from a partition."""
    members.resume(two_nodes_with_own_disks)
    members.add_machine(3)
    for number in (1, 2):
        members.ok(f"printf ',64M,L\\n,,L\\n' | onnode {number} sfdisk --quiet /dev/vdb")
    members.prepare_failover("/dev/vdb1")


def copies(members: Members) -> None:
    """With root failover, and equal copies of both filesystems."""
    members.resume(three_nodes)
    members.ok("echo ,,L | onnode 2 sfdisk --quiet /dev/vda")
    members.ok("ssi-failover convert")
    members.one.send("reboot\n")
    members.come_back()
    members.until("cluster -v | grep -c UP", r"^3$", BOOT_S)
    members.ok("findmnt /home && echo before >/home/old")
    members.switch_failover_on("".join(f" --copy {n}:/dev/vda1 --copy /home={n}:/dev/vdb1:/dev/vdb2" for n in (1, 2)))
    members.wait_for_equal_copies()


def test_the_root_and_home_get_a_copy_on_another_machine_which_takes_over(members: Members) -> None:
    members.resume(copies)
    members.come_back_as_a_node(members.lose_server())
    members.wait_for_equal_copies()


def test_nfstest_passes_across_a_move_and_a_power_cut(members: Members) -> None:
    members.resume(copies)
    nfs_suites.install_nfstest(members)
    first = members.server(NUMBERS)
    with nfs_suites.run_suite(members, nfs_suites.lock_suite(first)):
        # Not across the power cut: a call that is in flight then may report that it is already done.
        with nfs_suites.run_suite(members, nfs_suites.POSIX):
            members.move_root(3 - first)
        members.wait_for_equal_copies()
        lost = members.lose_server()
    members.come_back_as_a_node(lost)
    members.wait_for_equal_copies()


def test_a_disk_with_a_copy_is_replaced_and_the_first_node_starts_again_without_its_copy(members: Members) -> None:
    members.resume(copies)
    members.move_root(2)
    members.ok("echo 2 >/home/file && sync /home/file", on=3)
    members.move_root(1)
    members.lab.machines[2].kill()
    members.insert_empty_disk("shared")
    members.come_back_as_a_node(2)
    members.ok("echo ,,L | onnode 2 sfdisk --quiet /dev/vda")
    members.ok("ssi-failover on --copy 2:/dev/vda1:/dev/sda2")
    members.lab.machines[2].kill()
    members.come_back_as_a_node(2)
    members.wait_for_equal_copies()
    members.switch_failover_off()
    members.start_without_failover()
    members.ok("findmnt --source /dev/vdb1 --mountpoint /home && grep before /home/old && grep . /home/file")
    members.ok("ssi-failover unconvert && ! /usr/lib/openssi/metadata-room free /dev/vda1")
