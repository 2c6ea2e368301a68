"""Corosync gets a new list of members although it refuses for a while, or the command fails."""

from __future__ import annotations

import pytest

from openssi.cluster.ha.engine_members import RELOAD
from openssi.core import run

# As corosync-cfgtool 3.1.9: the status tells only of errors in the file.
_COROSYNC = """
now=0
sleep() { now=$((now + $1)); }
corosync_cfgtool() { echo Reloading corosync.conf...; [ $now -lt $busy ] || echo Done; return $invalid; }
trap 'echo $now' EXIT
"""


@pytest.mark.parametrize(
    ("busy_s", "invalid", "status", "waited_s"), [(0, 0, 0, 0), (3, 0, 0, 3), (999, 0, 1, 120), (0, 1, 1, 0)]
)
def test_a_refused_reload_is_repeated(busy_s: int, invalid: int, status: int, waited_s: int) -> None:
    script = f"busy={busy_s} invalid={invalid}{_COROSYNC}{RELOAD.replace('corosync-', 'corosync_')}"
    result, output, _ = run.run_status(["sh", "-c", script])
    assert (result, int(output)) == (status, waited_s)


def test_the_reason_why_the_file_is_rejected_is_printed() -> None:
    script = f"corosync_cfgtool() {{ echo reason; return 1; }}; {RELOAD.replace('corosync-', 'corosync_')}"
    assert run.run_status(["sh", "-c", script]) == (1, b"", b"reason\n")
