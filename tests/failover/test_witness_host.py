"""Root failover with two nodes: a machine outside of the cluster votes, so that the one that is left knows that it may serve the root."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from support import lost_server, package_chroot
from support.tools import needs
from support.waiting import eventually
from support.witness import read_qnetd_line, run_beside_witness

from openssi.cluster.failover_settings import FailoverSettings
from openssi.cluster.witness_keys import WITNESS_KEYS
from openssi.core import run
from openssi.core.qemu import Machine
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.boot


def count_votes(debian: Chroot) -> int:
    """Return how many nodes have the vote of the witness."""
    return debian.output(["openssi-witness"]).count(b"has the vote")


def test_the_node_that_is_left_takes_the_root_over(project: Project, root: Path, cache: Path, tmp_path: Path) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    settings = FailoverSettings(f"UUID={small_members.DISK}", token_ms=10000, watchdog_s=30, witness_host="10.0.2.2")
    with Chroot(package_chroot.machine_base(root, cache)) as debian, Lab(tmp_path, tmp_path, nice=-10) as lab:
        disk = small_members.make_root(project, debian.path, tmp_path, small_members.NODES[:2])
        run_beside_witness(debian, "fetch 127.0.0.1")
        shutil.copytree(debian.path / WITNESS_KEYS, tmp_path / "root" / WITNESS_KEYS)
        witness = run.start_program(
            debian.command(read_qnetd_line().split(), network=True), log_to=tmp_path / "witness"
        )
        try:
            members = small_members.make_members(project, debian.path, settings, lab, {1: disk, 2: disk})

            def lose(machine: Machine) -> None:
                eventually(lambda: count_votes(debian) == 2, "the votes of both nodes")
                machine.kill()

            _, written = lost_server.lose_the_server(members, lose)
        finally:
            run.stop_program(witness)
    lost_server.check_root(disk, written)
