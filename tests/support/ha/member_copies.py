"""The two copies of the root that small members keep by DRBD."""

from __future__ import annotations

from pathlib import Path

from openssi.core import run
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import MIB, SIZE_MIB
from support.ha.member_consoles import find_server, wait_for_more


def wait_for_equal_copies(lab: Lab) -> None:
    """Wait until DRBD on the server says that both copies are complete."""
    server = lab.machines[find_server(lab)]
    count = server.text.count("] COMPLETE")
    server.send("start until grep -q UpToDate/UpToDate /proc/drbd; do sleep 1; done; echo '<5>COMPLETE'\n")
    wait_for_more(server, "] COMPLETE", count)


def replay_journal(disk: Path) -> Path:
    """Return the filesystem on the ``disk`` of a node that went off before the other one had unmounted it."""
    filesystem = disk.with_suffix(".ext4")
    filesystem.write_bytes(disk.read_bytes()[MIB : (1 + SIZE_MIB) * MIB])
    assert run.run_status(["e2fsck", "-f", "-y", filesystem])[0] <= 1
    return filesystem
