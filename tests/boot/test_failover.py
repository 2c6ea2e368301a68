"""Root failover in three machines: the node that serves the root loses its power, and another one takes the root over."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import lost_server
from support.tools import needs

from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core import run
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = pytest.mark.boot


def test_another_node_takes_the_root_over_and_nothing_that_was_written_is_lost(
    project: Project, root: Path, cache: Path, tmp_path: Path
) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    # On a loaded machine an engine may not run for seconds: it must not be taken for lost.
    settings = FailoverSettings(f"UUID={small_members.DISK}", (3,), token_ms=10000, watchdog_s=30)
    # pacemaker kills its own daemons when they do not answer for seconds, over and over on a machine that does much else.
    with chroot.Chroot(package_chroot.machine_base(root, cache)) as session, Lab(tmp_path, tmp_path, nice=-10) as lab:
        further = tmp_path / "further.img"
        disk = small_members.make_root(project, session.path, tmp_path, further=further, pause_s=3)
        run.run(["tune2fs", "-O", "quota", disk])  # ext4 then needs a module that it does not depend on
        members = small_members.make_members(project, session.path, settings, lab, {1: disk, 2: disk})
        _, written = lost_server.lose_the_server(replace(members, further={1: further, 2: further}))
    lost_server.check_root(disk, set())
    lost_server.check_root(further, written, "/")
