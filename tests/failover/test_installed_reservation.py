"""Two installed nodes alone, on a disk that keeps a lost one out, typed as README.hardmounts says."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha.installed_members import Members
from support.servers import free_port

from openssi.cluster.ha.failover_settings import IN_LAYER, FailoverSettings
from openssi_build.lab import disk_array, machines, small_members
from openssi_build.lab.installed_members import PAIR, make_disks
from openssi_build.lab.walk import BOOT_S, PROMPT
from openssi_build.upstream import chroot

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]

READ_KEYS = 'sg_persist --no-inquiry --in --read-keys "$(findmnt --noheadings --output SOURCE /)"'


@contextmanager
def run_array(members: Members) -> Iterator[str]:
    """Yield the URL at which a further machine serves the root's disk to qemu."""
    project, directory, port = members.project, Path(tempfile.mkdtemp(dir=members.lab.directory)), free_port()
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,))
    with machines.Lab(directory, directory) as lab:
        with chroot.Chroot(package_chroot.machine_base(project.root, project.cache)) as debian:
            small_members.make_root(project, debian.path, directory)
            drivers = disk_array.prepare_login(directory / "root")
            disks = {1: members.disk(1, "shared")}
            small = small_members.make_members(project, debian.path, settings, lab, disks, drivers)
        netdev = f"user,net={machines.NETWORK}.0/24,hostfwd=tcp:127.0.0.1:{port}-{disk_array.ADDRESS}:3260"
        with disk_array.run_disk_array(replace(small, netdev=netdev)):
            yield f"iscsi://127.0.0.1:{port}/{disk_array.TARGET}/0"


def start_from_the_disk(members: Members) -> None:
    members.switch_on(1, "shared")
    members.one.wait(PROMPT, BOOT_S)
    members.start_own(2)
    members.until("cluster -v", r"^1: UP .* init[\s\S]*^2: UP", BOOT_S)


def answered_yes(members: Members) -> None:
    """Two nodes that were installed with the answer yes, on a disk without reservations."""
    make_disks(members.lab.directory, members.debian)
    members.install_first_node(failover=True)
    members.ok("apt-get install --yes sg3-utils")
    members.add_machine(2, failover=True)
    members.give_boot_device(1, "")
    members.give_boot_device(2, "--failover")


def switched_on(members: Members) -> None:
    """The disk was moved into an array and tried, and root failover is on. The machines are off: the array is not saved."""
    members.resume(answered_yes)
    members.append("/etc/initramfs-tools/modules", ["virtio_scsi", "sd_mod"])
    members.ok("update-initramfs -u")
    members.shut_down("ssi-shutdown -h -t 1500", on=1)
    with run_array(members) as members.array:
        start_from_the_disk(members)
        members.ok("ssi-failover test 2 --reserve-disk | grep 'node 1 has taken its key'", on=2)
        members.ok(f"{READ_KEYS} | grep 'NO registered'")
        members.switch_failover_on(" --reserve-disk", PAIR)
        members.until("ssi-status --check", r"^all is well", BOOT_S)
        members.shut_down("ssi-shutdown -h -t 1500", on=1)


def start_with_failover(members: Members) -> None:
    members.resume(switched_on)
    members.array = members.helpers.enter_context(run_array(members))
    members.start_members(PAIR)


def test_a_disk_without_reservations_is_refused(members: Members) -> None:
    members.resume(answered_yes)
    for order in ("test 2", "on"):
        members.ok(f"ssi-failover {order} --reserve-disk 2>&1 | grep 'error: .*persistent reservations'")
    members.ok("ssi-failover | grep 'is disabled'")


def test_a_new_library_reaches_the_boot_devices_by_itself(members: Members) -> None:
    start_with_failover(members)
    # The trigger of any package with files in /usr; dpkg succeeds even if the update fails.
    install = "dpkg-trigger --no-await /usr && dpkg --triggers-only --pending"
    other = 3 - members.server(PAIR)
    assert "each HA node gets" not in members.ok(install, on=other)
    library = "$(realpath /usr/lib/*/libknet.so.1)"
    members.ok(f"(cat {library}; echo) >/srv/new && mv /srv/new {library}")
    members.ok("ssi-ksync --check 2>&1 | grep 'out of date (.*/libknet.so.1)'")
    report = members.ok(install, on=other)
    assert "libknet.so.1 when it restarts" in report and "not all HA nodes" not in report
    members.ok(f"ssi-failover test {other}", on=3 - other)
    members.lab.machines[other].wait_end(BOOT_S)
    members.start_own(other)
    assert members.server(PAIR) == 3 - other
    members.ok(f"{IN_LAYER} sh -c 'cat /lib/*/libknet.so.1' | cmp - {library}", on=other)


def test_the_node_that_is_left_takes_over_and_starts_alone_after_a_power_cut(members: Members) -> None:
    start_with_failover(members)
    lost = members.server(PAIR)
    left = 3 - lost
    members.ok("echo written >/srv/file && sync /srv/file /srv", on=lost)
    members.lab.machines[lost].kill()
    assert members.server([left]) == left
    members.lab.machines[left].kill()
    members.start_alone(left)
    members.ok("grep written /srv/file && touch /srv/file && sync /srv/file", on=left)
    members.start_own(lost)
    assert members.server(PAIR) == left


def test_new_times_reach_the_members_only_when_all_restart(members: Members) -> None:
    start_with_failover(members)
    other = 3 - members.server(PAIR)
    tokens = f"onall {IN_LAYER} corosync-cmapctl -g totem.token | grep -c"
    members.ok("sed -i 's/^token-ms = 10000/token-ms = 11000/' /cluster/etc/failover.toml && ssi-failover update")
    members.ok("ssi-ksync --build")
    members.reboot(other)
    members.server(PAIR)
    members.ok(f"{tokens} 10000 | grep 2 && ssi-status --check | grep 'has new settings'")
    members.shut_down("ssi-shutdown -r -t 1500", on=other)
    members.start_members(PAIR)
    members.ok(f"{tokens} 11000 | grep 2")
    members.until("ssi-status --check", r"^all is well", BOOT_S)


def test_the_disk_is_free_when_root_failover_is_off(members: Members) -> None:
    start_with_failover(members)
    members.ok("ssi-failover move 1")
    assert members.server(PAIR) == 1
    members.ok("ssi-failover off")
    members.shut_down("ssi-shutdown -r -t 1500", on=1)
    start_from_the_disk(members)
    members.ok(f"touch /srv/file && sync /srv/file && {READ_KEYS} | grep 'NO registered'")
