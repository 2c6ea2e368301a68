"""What befalls a member in months, or in the middle of a takeover: stray signals, long logs, a step of the clock, a missing disk."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest
from support.cluster import package_chroot
from support.ha.member_consoles import ask_layer, find_server, type_in_layer, wait_for_more, wait_in_layer
from support.ha.member_watch import Watch
from support.tools import needs
from support.waiting import PATIENCE_S

from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import SERVES
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = pytest.mark.boot

VIRTIO_BLK = "/sys/bus/virtio/drivers/virtio_blk"


@pytest.fixture(scope="module")
def watch(project: Project, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Watch]:
    """Three members that write to a further filesystem; none of them may be reset."""
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,), token_ms=10000, watchdog_s=30)
    base, directory = package_chroot.machine_base(project.root, project.cache), tmp_path_factory.mktemp("mishaps")
    further = directory / "further.img"
    with chroot.Chroot(base) as debian, Lab(directory, directory, nice=-10) as lab:
        disk = small_members.make_root(project, debian.path, directory, further=further, pause_s=3)
        members = small_members.make_members(project, debian.path, settings, lab, {1: disk, 2: disk})
        watch = Watch(replace(members, further={1: further, 2: further}))
        watch.wait_for_all()
        yield watch
        assert watch.resets == 0


def test_the_guard_of_the_leases_survives_killall_sleep(watch: Watch) -> None:
    kill = "for pid in $(pidof sleep); do grep -q failover /proc/$pid/cgroup && kill $pid; done"
    count = "grep -lx guard-leases /proc/[0-9]*/comm | grep -c ."
    third = watch.members.lab.machines[3]
    assert ask_layer(third, f"for try in 1 2 3 4 5; do {kill}; sleep 1; done 2>/dev/null; {count}") == ["1"]


def test_a_daemon_that_nobody_has_reaped_counts_as_dead(watch: Watch) -> None:
    server = watch.members.lab.machines[find_server(watch.members.lab)]
    monitor = "/usr/lib/ocf/resource.d/openssi/root monitor; echo $?"
    parent = "(sleep 1 & echo $! >/tmp/zombie; exec sleep 1h) >/dev/null &"
    died = 'until grep -qs "^State:.Z" /proc/$(cat /tmp/zombie)/status; do sleep 1; done'
    apart = f"unshare -m sh -c 'mount -o bind /tmp/zombie /var/run/mountd.pid && {monitor}'"
    assert ask_layer(server, f"{monitor}; {parent} {died}; {apart}") == ["0", "1"]


def test_a_long_log_is_cut_and_goes_on(watch: Watch) -> None:
    third, log = watch.members.lab.machines[3], "/var/log/pacemaker/pacemaker.log"
    ask_layer(third, f"seq 500000 >>{log}")
    wait_in_layer(third, f"grep -qx 500000 {log}.old")
    wait_in_layer(
        third, f"attrd_updater --name seen --update $$; grep -q seen {log} && ! find {log} -size +1000k | grep -q ."
    )


def test_a_node_whose_start_has_failed_recovers_although_the_clocks_go_back(watch: Watch) -> None:
    lab = watch.members.lab
    number = 3 - find_server(lab)
    other = lab.machines[number]

    def step_clocks(seconds: int) -> None:
        for machine in lab.machines.values():
            ask_layer(machine, f"date -s @$(($(date +%s) + {seconds}))")

    step_clocks(7200)
    type_in_layer(other, "blockdev --setro /dev/vda")
    type_in_layer(other, f"crm_resource --resource root --move --node node{number}")
    failed = "attrd_updater --query --name fail-count-root#start_0 2>/dev/null | grep -q INFINITY"
    wait_in_layer(other, failed)
    step_clocks(-7200)
    type_in_layer(other, "crm_resource --resource root --clear")
    type_in_layer(other, "blockdev --setrw /dev/vda")
    wait_in_layer(other, "[ ! -e /var/run/taking-over ]")  # or the kernel would get no module from the root
    wait_in_layer(other, f"! {failed}")
    watch.move_root(number)


def test_quiet_consoles_say_why_no_node_can_serve_the_root(watch: Watch) -> None:
    lab = watch.members.lab
    first, second, third = (lab.machines[number] for number in (1, 2, 3))
    watch.move_root(1)
    assert ask_layer(third, "/lib/failover/explain-wait") == []
    # No command can be typed without a root: node 1 ends its standby when it has said why.
    standby = "crm_attribute --node node1 --name standby --lifetime reboot --update"
    said = "until dmesg | grep -q no.node.can.serve; do sleep 5; done"
    count = second.text.count("is write-protected")
    type_in_layer(second, "blockdev --setro /dev/vda")
    second.send("start dmesg -n 4; echo '<2>QUIET'\n")
    second.wait(r"\] QUIET", PATIENCE_S)
    first.send(f"start /in-layer sh -c 'dmesg -n 4; {standby} on; {said}; dmesg -n 6; {standby} off'\n")
    first.wait("no node can serve the root: node 1 is on standby, node 2 has failed to serve it", PATIENCE_S)
    wait_for_more(second, "is write-protected", count)
    first.wait(SERVES, PATIENCE_S)
    for line in ("dmesg -n 6", "blockdev --setrw /dev/vda", "crm_resource --resource root --cleanup"):
        type_in_layer(second, line)
    watch.wait_for_all()


def test_a_further_disk_that_the_new_server_lacks_does_not_keep_a_node_from_the_root(watch: Watch) -> None:
    lab = watch.members.lab
    number = 3 - find_server(lab)
    other, third = lab.machines[number], lab.machines[3]
    third.send("start exec 7>/written/held; echo '<5>HELD'; sleep 1d\n")
    third.wait(r"\] HELD", PATIENCE_S)
    (device,) = ask_layer(other, "basename $(readlink -f /sys/block/vdb/device)")
    ask_layer(other, f"echo {device} >{VIRTIO_BLK}/unbind")
    count = other.text.count(SERVES)
    type_in_layer(other, f"crm_resource --resource root --move --node node{number}")
    wait_for_more(other, SERVES, count)
    third.send("start echo | dd of=/alive conv=fsync && echo '<5>ALIVE'\n")
    third.wait(r"\] ALIVE", PATIENCE_S)

    ask_layer(other, f"echo {device} >{VIRTIO_BLK}/bind")
    third.send("start until [ -e /written/held ]; do sleep 1; done; echo '<5>BACK'\n")
    third.wait(r"\] BACK", PATIENCE_S)
    watch.wait_for_all()
