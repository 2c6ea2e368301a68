"""Filesystems that the HA layer serves, but not well: write-protected, or with errors. The status must name each."""

from __future__ import annotations

import shlex
from dataclasses import replace
from pathlib import Path

import pytest
from support import package_chroot
from support.member_consoles import find_server, switch_all_off, type_in_layer, wait_for_more, wait_for_writers
from support.tools import needs
from support.waiting import PATIENCE_S

from openssi.cluster import moved_filesystems
from openssi.cluster.failover_settings import FailoverSettings
from openssi.core import run
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import SERVES
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = pytest.mark.boot

ERROR = "echo test >/sys/fs/ext4/{}/trigger_fs_error"


def list_problems(lab: Lab, first: str = "true") -> list[str]:
    """Return the beginning of each line of the status, after the command ``first`` on the server."""
    server = lab.machines[find_server(lab)]
    script = shlex.quote(f"flock /var/run/disks.lock true; {first}; {moved_filesystems.SERVED}")
    server.send(f"""start echo "<5>LISTED $(/in-layer sh -c {script} | tr '\\n' ,)."\n""")
    lines = server.wait(r"\] LISTED (.*)\.", PATIENCE_S)[1].split(",")
    table = (lab.directory / "root" / moved_filesystems.LIST).read_text()
    return [line.partition(":")[0] for line in moved_filesystems.compare_served(table, lines)]


def test_errors_and_write_protection_are_named(project: Project, tmp_path: Path) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,), token_ms=10000, watchdog_s=30)
    base, further = package_chroot.machine_base(project.root, project.cache), tmp_path / "further.img"
    with chroot.Chroot(base) as session, Lab(tmp_path, tmp_path, nice=-10) as lab:
        disk = small_members.make_root(project, session.path, tmp_path, further=further, pause_s=3)
        members = small_members.make_members(project, session.path, settings, lab, {1: disk, 2: disk})
        for number in members.numbers:
            replace(members, further={1: further, 2: further}).start(number)
        wait_for_writers(lab)
        number = find_server(lab)
        first, second = lab.machines[number], lab.machines[3 - number]
        assert list_problems(lab) == []

        type_in_layer(second, "blockdev --setro /dev/vdb")
        type_in_layer(first, f"crm_resource --resource root --move --node node{3 - number}")
        wait_for_more(second, SERVES, 0)
        assert list_problems(lab) == ["/written is read-only"]

        # An error in the root stops its server. The next one knows of it by the superblock.
        second.send(f"start {ERROR.format('vda')}\n")
        wait_for_more(first, SERVES, 1)
        assert list_problems(lab, ERROR.format("vdb")) == ["/ has errors", "/written has errors"]
        switch_all_off(lab)
    for image in (disk, further):
        assert b"FS Error count" in run.output(["dumpe2fs", "-h", image])
        run.run_status(["e2fsck", "-p", image])  # as at Debian's boot
        assert b"FS Error count" not in run.output(["dumpe2fs", "-h", image])
