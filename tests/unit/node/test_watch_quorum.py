"""A member resets itself when it has dropped into a minority whose ring does not synchronize, and in no other state."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import HA_RUNTIME

from openssi.core import run

PREFIX = "Jan 05 10:53:07.759 [213] node2 corosync notice  "
# The watch reads the log once; then the engine ends.
ONE_ROUND = """
sleep() { :; }
tail() { if [ "$2" = +1 ]; then cat corosync.log; else command tail "$@"; fi; }
"""


def write_log(path: Path, rings: str) -> None:
    """``rings`` has the size of each, with ? if it does not synchronize."""
    lines = []
    for ring in rings.split():
        size = int(ring.rstrip("?"))
        members = " ".join(map(str, range(1, size + 1)))
        lines += [f"[QUORUM] Sync members[{size}]: {members}", "[TOTEM ] A new membership (2.19) was formed. Members"]
        lines += [] if ring.endswith("?") else [f"[QUORUM] Members[{size}]: {members}"]
        lines += ["[TOTEM ] Token has not been received in 1750 ms"]
    path.write_text("".join(f"{PREFIX}{line}\n" for line in lines))


@pytest.mark.parametrize(
    ("members", "rings", "reset"),
    [
        pytest.param(3, "1 3 1?", True, id="dropped"),
        pytest.param(3, "1 3 2? 1? 1?", True, id="dropped, ring after ring"),
        pytest.param(4, "1 4 2?", True, id="half is no majority"),
        pytest.param(3, "1 3 1", False, id="sbd knows of the loss"),
        pytest.param(3, "1 3 1? 3", False, id="back at once"),
        pytest.param(3, "1 3 2?", False, id="the majority"),
        pytest.param(3, "1?", False, id="it starts"),
        pytest.param(3, "1 1?", False, id="it waits for the others, or serves alone"),
    ],
)
def test_who_is_reset(tmp_path: Path, members: int, rings: str, reset: bool) -> None:
    write_log(tmp_path / "corosync.log", rings)
    (tmp_path / "failover.members").write_text("".join(f"{n} 10.0.0.{n} 1\n" for n in range(1, members + 1)))
    (tmp_path / "sysrq").write_text("")
    script = (HA_RUNTIME / "lib/failover/watch-quorum").read_text()
    for real, stand_in in {
        "/var/log/": "./",
        "/var/run/": "./",
        "/etc/": "./",
        "/dev/kmsg": "console",
        "/proc/sysrq-trigger": "sysrq",
        "\ndone\n": "\n: >engine-ended\ndone\n",
    }.items():
        assert real in script
        script = script.replace(real, stand_in)
    run.output(["sh", "-c", ONE_ROUND + script], cwd=tmp_path)
    assert (tmp_path / "sysrq").read_text() == ("b\n" if reset else "")
