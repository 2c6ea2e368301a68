"""A member asks the witness only after it has met the members that are up: their corosync would abort."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import HA_RUNTIME
from support.waiting import PATIENCE_S

from openssi.core import run

# A further node joins each $every seconds. At first corosync does not answer.
_COROSYNC = """
now=0
sleep() { now=$((now + $1)); }
corosync_quorumtool() {
    nodes=$((1 + now / every))
    [ $now != 0 ] && echo "Nodes:            $nodes" && [ $((2 * nodes)) -gt $members ]
}
corosync_cmapctl() { echo "vote at $now"; }
corosync_qdevice() { echo "asks at $now"; : >engine-ended; }
"""


@pytest.mark.parametrize(
    ("members", "alone", "every", "events"),
    [
        pytest.param(2, "", 3, ["asks at 3"], id="both are up"),
        pytest.param(2, "", 60, ["asks at 11"], id="the other is off"),
        pytest.param(2, "yes", 60, ["vote at 60", "asks at 60"], id="ssi.alone"),
        pytest.param(4, "", 3, ["asks at 6"], id="three of four are up"),
        pytest.param(4, "yes", 60, ["vote at 120", "asks at 120"], id="ssi.alone, and two of four are no majority"),
    ],
)
def test_the_device_registers_after_the_members_have_met(
    members: int, alone: str, every: int, events: list[str], tmp_path: Path
) -> None:
    (tmp_path / "failover.members").write_text("".join(f"{n} 10.0.0.{n} 1\n" for n in range(1, members + 1)))
    (tmp_path / "failover.conf").write_text(f"patience=11\nevery={every}\nmembers={members}\n")
    script = (HA_RUNTIME / "lib/failover/run-qdevice").read_text()
    script = script.replace("corosync-", "corosync_").replace("/etc/", "./").replace("/var/run/", "./")
    argv = ["sh", "-c", _COROSYNC + script, "run-qdevice", alone]
    assert run.output(argv, cwd=tmp_path, timeout=PATIENCE_S).decode().splitlines() == events
