"""After a takeover no file can be opened until each client of the former server is back: nobody must wait for one that is off."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from support.cluster import package_chroot
from support.ha.member_consoles import (
    ask_layer,
    find_server,
    type_in_layer,
    wait_for_engine,
    wait_for_more,
    wait_for_writers,
    wait_in_layer,
)
from support.tools import needs
from support.waiting import PATIENCE_S

from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import SERVES
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.boot

EARLY_ENDS = "dmesg | grep -c 'NFSD: all clients done reclaiming'"
MONITOR = "/usr/lib/ocf/resource.d/openssi/root monitor"
# As if that node had been silent for many leases.
LATE_MONITOR = f"unshare -m sh -c 'sed /^lease=/s/=.*/=1/ /etc/failover.conf >/tmp/late; mount -o bind /tmp/late /etc/failover.conf; {MONITOR}'"
SILENT = "grep -q '^status: courtesy' /proc/fs/nfsd/clients/*/info"


@pytest.fixture(scope="module")
def lab(project: Project, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """Two members, and two nodes that are none. Each test switches one more machine off."""
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    settings = FailoverSettings(f"UUID={small_members.DISK}", token_ms=10000)
    base, directory = package_chroot.machine_base(project.root, project.cache), tmp_path_factory.mktemp("grace")
    with Chroot(base) as debian, Lab(directory, directory, nice=-10) as lab:
        disk = small_members.make_root(project, debian.path, directory, small_members.list_nodes("ssww"), pause_s=3)
        members = small_members.make_members(project, debian.path, settings, lab, {1: disk, 2: disk})
        for number in members.numbers:
            members.start(number)
        wait_for_writers(lab)
        wait_for_engine(lab.machines[1], "node1 node2")
        yield lab


def expect_early_end(lab: Lab, line: str) -> None:
    """Type ``line``, by which the server gives the root away; the next one must not wait for the end of its grace period."""
    number = find_server(lab)
    other = lab.machines[3 - number]
    (before,), count = ask_layer(other, EARLY_ENDS), other.text.count(SERVES)
    lab.machines[number].send(f"{line}\n")
    wait_for_more(other, SERVES, count)
    wait_in_layer(other, "grep -q Y /proc/fs/nfsd/v4_end_grace")
    assert ask_layer(other, EARLY_ENDS) == [str(int(before) + 1)]


def test_nobody_waits_for_a_node_that_has_been_off_for_long(lab: Lab) -> None:
    server = lab.machines[find_server(lab)]
    lab.machines.pop(4).kill()
    wait_in_layer(server, SILENT)
    assert ask_layer(server, f"{MONITOR}; {SILENT}; echo $?; {LATE_MONITOR}") == ["0"]
    try:
        expect_early_end(lab, "crm_resource --resource root --move")
    finally:
        type_in_layer(server, "crm_resource --resource root --clear")


def test_nobody_waits_for_a_server_that_is_switched_off_in_order(lab: Lab) -> None:
    server = lab.machines[find_server(lab)]
    expect_early_end(lab, "halt")
    server.wait("reboot: Power down", PATIENCE_S)


def test_a_server_that_may_be_cut_off_itself_forgets_no_node(lab: Lab) -> None:
    number = find_server(lab)
    server = lab.machines[number]
    for other in (3 - number, 3):
        lab.machines.pop(other).kill()
    wait_in_layer(server, f"{SILENT} && /lib/failover/list-joined | grep -q left")
    assert ask_layer(server, f"{LATE_MONITOR}; {SILENT}; echo $?") == ["0"]
