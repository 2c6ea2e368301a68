"""A member resets itself when corosync begins a ring with too few members and still calls it quorate, and in no other state."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import HA_RUNTIME

from openssi.core import run

NEW_RING = "node2 corosync notice  [QUORUM] Sync members[1]: 2"
REPORT = """\
Quorum information
------------------
Quorum provider:  corosync_votequorum
Quorate:          {}

Votequorum information
----------------------
Quorum:           {}
"""
QUORATE = REPORT.format("Yes", 2)
# The watch reads the log once; then the engine ends.
ONE_ROUND = "sleep() { [ ! -e begun ] || : >engine-ended; : >begun; }\ntail() { cat log; }\n"


# A sign for each member: + has joined, - has left.
@pytest.mark.parametrize(
    ("logged", "report", "members", "reset"),
    [
        pytest.param(NEW_RING, QUORATE, "-+-", True, id="dropped, but still called quorate"),
        pytest.param(NEW_RING, REPORT.format("Yes", 3), "++--", True, id="half is no majority"),
        pytest.param(NEW_RING, REPORT.format("No", "2 Activity blocked"), "+", False, id="it waits for the others"),
        pytest.param(NEW_RING, QUORATE, "++-", False, id="the majority"),
        pytest.param(NEW_RING, REPORT.format("Yes", 1), "+", False, id="told to serve alone"),
        pytest.param(NEW_RING, "", "-+-", False, id="no report"),
        pytest.param(NEW_RING, QUORATE, "", False, id="no list of members"),
        pytest.param("[KNET  ] link: host: 3 link: 0 is down", QUORATE, "-+-", False, id="no new ring"),
    ],
)
def test_who_is_reset(tmp_path: Path, logged: str, report: str, members: str, reset: bool) -> None:
    listed = "".join(f"node{n} {'joined' if sign == '+' else 'left'}\n" for n, sign in enumerate(members, start=1))
    for name, text in {"log": f"{logged}\n", "report": report, "members": listed, "sysrq": ""}.items():
        (tmp_path / name).write_text(text)
    script = (HA_RUNTIME / "lib/failover/watch-quorum").read_text()
    for real, stand_in in {
        "corosync-quorumtool -s": "cat report",
        "/lib/failover/list-joined": "cat members",
        "/var/run/": "./",
        "/dev/kmsg": "console",
        "/proc/sysrq-trigger": "sysrq",
    }.items():
        assert real in script
        script = script.replace(real, stand_in)
    run.output(["sh", "-c", ONE_ROUND + script], cwd=tmp_path)
    assert (tmp_path / "sysrq").read_text() == ("b\n" if reset else "")
