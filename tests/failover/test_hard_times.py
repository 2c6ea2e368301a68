"""Root failover with its default times where nothing may be fenced: moves under load, a lack of memory, and a root that nobody serves."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from support.cluster import package_chroot
from support.ha.member_consoles import (
    ask_layer,
    expect_no_reset,
    find_server,
    type_in_layer,
    wait_for_more,
    wait_for_writers,
)
from support.ha.member_watch import Watch
from support.tools import needs
from support.waiting import PATIENCE_S

from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core.qemu import Machine
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import SERVES
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = [pytest.mark.boot, pytest.mark.timeout(3600)]

PRESSURE_S = 600
FROZEN_S = 300
LOOPS = 3
# Each of these calls fails if it is done twice.
CHURN = (
    "rm -f /run/calm; echo '<5>BUSY' $$; "
    "set -C; until [ -e /run/calm ]; do mkdir /a$$ || echo '<5>FAILED mkdir'; true >/a$$/file || echo '<5>FAILED create'; "
    "mv /a$$ /b$$ || echo '<5>FAILED rename'; rm /b$$/file || echo '<5>FAILED unlink'; rmdir /b$$ || echo '<5>FAILED rmdir'; done; "
    "echo '<5>CALM' $$"
)
# The processes that wait for the root: whether each is the layer's, and its name.
# The kernel's own NFS threads are left out: they are in the first mount namespace, as the layer is.
BLOCKED = (
    'for stack in $(grep -ls " nfs4\\?_" /proc/[0-9]*/task/*/stack); do task=${stack%/*}; whose=system; '
    '! grep -q "^Kthread:.1" $task/status || continue; '
    '[ "$(readlink $task/ns/mnt)" != "$(readlink /proc/self/ns/mnt)" ] || whose=layer; echo "<5>BLOCKED $whose $(cat $task/comm)"; done'
)
# One program takes memory until the kernel kills it; the other writes to the root, whose NFS server needs memory for that.
HOGS = ("tail /dev/zero; sleep 5", "dd if=/dev/zero of=/large bs=1M count=30 conv=fsync")


@pytest.fixture(scope="module")
def watch(project: Project, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Watch]:
    """Three members."""
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    directory = tmp_path_factory.mktemp("members")
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,))
    base = package_chroot.machine_base(project.root, project.cache)
    with chroot.Chroot(base) as session, Lab(directory, directory, nice=-10) as lab:
        disk = small_members.make_root(project, session.path, directory)
        yield Watch(small_members.make_members(project, session.path, settings, lab, {1: disk, 2: disk}))


@pytest.fixture
def lab(watch: Watch) -> Lab:
    """Their machines, when all write to the root."""
    watch.wait_for_all()
    assert watch.resets == 0
    return watch.members.lab


@contextmanager
def churn(machine: Machine) -> Iterator[list[str]]:
    """Run LOOPS of CHURN on ``machine``, and yield a list that has the failed calls afterwards."""
    begin, failures = len(machine.text), list[str]()
    for _ in range(LOOPS):
        machine.send(f"start {CHURN}\n")
        machine.wait(r"\] BUSY \d", PATIENCE_S)
    yield failures
    machine.send("start touch /run/calm\n")
    for _ in range(LOOPS):
        machine.wait(r"\] CALM \d", PATIENCE_S)
    failures += re.findall(r"\] FAILED (\w+)", machine.text[begin:])


def test_no_call_fails_when_the_root_moves(lab: Lab) -> None:
    third = lab.machines[3]
    with churn(third) as failures:
        for _ in range(6):
            number = 3 - find_server(lab)
            count = lab.machines[number].text.count(SERVES)
            type_in_layer(third, f"crm_resource --resource root --move --node node{number}")
            wait_for_more(lab.machines[number], SERVES, count)
            type_in_layer(third, "crm_resource --resource root --clear")
            wait_for_writers(lab)
    assert failures == []


def test_no_call_fails_and_nobody_is_fenced_when_the_server_is_switched_off_in_order(lab: Lab) -> None:
    third, fences = lab.machines[3], "crm_mon --one-shot --output-as=xml | grep -c '<fence_event'"
    before = ask_layer(third, fences)
    with churn(third) as failures:
        server = lab.machines[number := find_server(lab)]
        server.send("halt\n")
        server.wait("reboot: Power down", PATIENCE_S)
        lab.machines.pop(number).kill()
        wait_for_writers(lab)
    assert (failures, ask_layer(third, fences)) == ([], before)


@pytest.mark.parametrize("role", ["witness", "server"])
def test_a_member_that_lacks_memory_for_ten_minutes_neither_hangs_nor_is_reset(lab: Lab, role: str) -> None:
    """The witness is the control: its root is on another machine, so a failure of the server alone is one of loopback NFS."""
    number = find_server(lab)
    member = lab.machines[number if role == "server" else 3]
    for hog in HOGS:
        member.send(f"start until [ -e /run/enough ]; do {hog}; done 2>/dev/null\n")
    expect_no_reset(lab, PRESSURE_S)
    wait_for_writers(lab)
    member.send("start touch /run/enough\n")
    assert set(re.findall(r"Out of memory: Killed process \d+ \((\S+)\)", member.text)) == {"tail"}
    assert find_server(lab) == number


def test_the_engine_works_while_nobody_serves_the_root_for_five_minutes(lab: Lab) -> None:
    role = "crm_resource --resource root --meta --set-parameter target-role --parameter-value"
    server = lab.machines[find_server(lab)]
    # In one line: nothing on the root can be started meanwhile.
    steps = f"{role} Stopped && sleep {FROZEN_S} && {BLOCKED} && crm_mon --one-shot | grep Online && {role} Started"
    count = server.text.count("has left the root")
    server.send(f"start /in-layer sh -c '{steps}'\n")
    wait_for_more(server, "has left the root", count)
    expect_no_reset(lab, FROZEN_S)
    server.wait(r"Online: \[ node1 node2 node3 \]", PATIENCE_S)
    # Whoever has touched the root since then still waits for it.
    assert set(re.findall(r"\] BLOCKED (\w+)", server.text)) == {"system"}, server.log
    wait_for_writers(lab)


def test_only_a_call_that_is_in_flight_fails_when_the_server_loses_its_power(lab: Lab) -> None:
    number = find_server(lab)
    other = lab.machines[3 - number]
    with churn(lab.machines[3]) as failures:
        wait_for_writers(lab)
        count = other.text.count(SERVES)
        lab.machines.pop(number).kill()
        wait_for_more(other, SERVES, count)
        wait_for_writers(lab)
    print(f"{LOOPS} programs, each with one call at a time: {failures}")
    assert len(failures) <= LOOPS
