"""Filesystems that the HA layer serves, but not well: full, write-protected, or with errors."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha.member_consoles import (
    ask_layer,
    find_server,
    switch_all_off,
    type_in_layer,
    wait_for_more,
    wait_for_writers,
)
from support.tools import needs
from support.waiting import PATIENCE_S, eventually

from openssi.cluster.config import fstab
from openssi.cluster.ha import moved_filesystems
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core import run
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import SERVES
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = pytest.mark.boot

FLOCK = "/lib/ld --library-path /lib /lib/flock"
ERROR = "echo test >/sys/fs/ext4/{}/trigger_fs_error"


def list_problems(lab: Lab, first: str = "true") -> list[str]:
    """Return the beginning of each line of the status, after the command ``first`` on the server."""
    server = lab.machines[find_server(lab)]
    lines = ask_layer(server, f"flock /var/run/disks.lock true; {first}; {moved_filesystems.SERVED}")
    table = (lab.directory / "root" / fstab.MOVED_LIST).read_text()
    return [line.partition(":")[0] for line in moved_filesystems.compare_served(table, lines)]


@pytest.fixture
def lab(project: Project, tmp_path: Path) -> Iterator[Lab]:
    """Three members that write to a further filesystem."""
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,), token_ms=10000, watchdog_s=30)
    base, further = package_chroot.machine_base(project.root, project.cache), tmp_path / "further.img"
    with chroot.Chroot(base) as session, Lab(tmp_path, tmp_path, nice=-10) as lab:
        disk = small_members.make_root(project, session.path, tmp_path, further=further, pause_s=3)
        members = small_members.make_members(project, session.path, settings, lab, {1: disk, 2: disk})
        for number in members.numbers:
            replace(members, further={1: further, 2: further}).start(number)
        wait_for_writers(lab)
        yield lab


def test_a_root_without_a_free_inode_is_taken_over_with_its_locks(lab: Lab) -> None:
    number = find_server(lab)
    server, other, third = lab.machines[number], lab.machines[3 - number], lab.machines[3]
    third.send(f"""start {FLOCK} /held sh -c "echo '<5>HELD'; sleep 1d"\n""")
    third.wait(r"\] HELD", PATIENCE_S)
    fill = "cd /srv/root; while true >flood$((i += 1)); do :; done; sync"
    server.send(f"start /in-layer sh -c '{fill}'; echo '<5>FULL'\n")
    server.wait(r"No space left[\s\S]*\] FULL", PATIENCE_S)
    lab.machines.pop(number).kill()
    other.wait(SERVES, PATIENCE_S)
    wait_for_writers(lab)
    other.send(f"start {FLOCK} --nonblock /held true; echo '<5>TRIED' $?\n")
    assert other.wait(r"\] TRIED (\d+)\s", PATIENCE_S)[1] == "1"
    assert "NFS: 10.10.0.100: lost" not in third.text


def test_a_filesystem_with_an_open_file_is_unmounted_when_its_line_has_gone_and_seen_when_that_is_back(
    lab: Lab,
) -> None:
    server, third = lab.machines[find_server(lab)], lab.machines[3]
    for place in ("", "/written"):
        third.send(f"""start {FLOCK} {place}/held sh -c "echo '<5>HELD'; sleep 1d"\n""")
        third.wait(r"\] HELD", PATIENCE_S)
    table, export = f"/srv/root/{fstab.MOVED_LIST}", "/lib/failover/export 10.10.0.100"
    update = f"cp {table} /var/run/saved; true >{table}; {export}"
    again = f"flock /var/run/disks.lock /lib/failover/mount-disks; {moved_filesystems.SERVED}"
    ask_layer(server, update)
    eventually(lambda: len(ask_layer(server, again)) == 1, "the end of the mount", every=1)
    server.send(f"start {FLOCK} --nonblock /held true; echo '<5>TRIED' $?\n")
    assert server.wait(r"\] TRIED (\d+)\s", PATIENCE_S)[1] == "1"

    server.send("start until ls / /written && [ ! -e /written/held ]; do sleep 1; done >/dev/null; echo '<5>EMPTY'\n")
    server.wait(r"\] EMPTY", PATIENCE_S)
    assert len(ask_layer(server, f"cp /var/run/saved {table}; {export}; {again}")) == 2
    server.send("start until [ -e /written/held ]; do sleep 1; done; echo '<5>BACK'\n")
    server.wait(r"\] BACK", PATIENCE_S)


def test_errors_and_write_protection_are_named(lab: Lab) -> None:
    number = find_server(lab)
    first, second = lab.machines[number], lab.machines[3 - number]
    assert list_problems(lab) == []

    type_in_layer(second, "blockdev --setro /dev/vdb")
    names = f"UUID={small_members.DISK} {small_members.FURTHER} LABEL=none"
    lines = ask_layer(second, f"set -- {names}; {moved_filesystems.UNUSABLE}")
    assert lines == [f"{small_members.FURTHER} is write-protected", "no disk has LABEL=none"]
    type_in_layer(first, f"crm_resource --resource root --move --node node{3 - number}")
    wait_for_more(second, SERVES, 0)
    assert list_problems(lab) == ["/written is read-only"]

    # An error in the root stops its server. The next one knows of it by the superblock.
    second.send(f"start {ERROR.format('vda')}\n")
    wait_for_more(first, SERVES, 1)
    assert list_problems(lab, ERROR.format("vdb")) == ["/ has errors", "/written has errors"]
    switch_all_off(lab)
    for image in (lab.directory / "root.img", lab.directory / "further.img"):
        assert b"FS Error count" in run.output(["dumpe2fs", "-h", image])
        run.run_status(["e2fsck", "-p", image])  # as at Debian's boot
        assert b"FS Error count" not in run.output(["dumpe2fs", "-h", image])
