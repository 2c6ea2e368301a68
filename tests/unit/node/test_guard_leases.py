"""The server has a member fenced only where no move helps, and where that cannot cost the majority."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import HA_RUNTIME

from openssi.core import run


# A letter for each member, from node 1 on: s can serve the root, w is a witness, - has left.
@pytest.mark.parametrize(
    ("roles", "own", "missed", "fenced"),
    [
        pytest.param("swsw", 1, [3], True, id="the other server"),
        pytest.param("wswsw-", 2, [4], True, id="four of six remain"),
        pytest.param("swsw", 3, [1], True, id="the higher number"),
        pytest.param("ssww", 2, [1], False, id="the higher of neighbours"),
        pytest.param("ssww", 1, [2], False, id="neighbours"),
        pytest.param("swws", 1, [4], False, id="neighbours around the ring"),
        pytest.param("s-sww", 1, [3], False, id="neighbours since one has left"),
        pytest.param("swww", 1, [3], False, id="a witness"),
        pytest.param("swsws", 1, [3], False, id="a third server"),
        pytest.param("swsww", 1, [3, 4], False, id="a witness, too"),
        pytest.param("swsw--", 1, [3], False, id="three of six would remain"),
    ],
)
def test_who_is_fenced(roles: str, own: int, missed: list[int], fenced: bool, tmp_path: Path) -> None:
    members = dict(enumerate(roles, start=1))
    for name, lines in {
        "failover.conf": ["patience=11"],
        "failover.members": [f"{n} 10.0.0.{n} {int(role == 's')}" for n, role in members.items()],
        "joined": [f"node{n} {'left' if role == '-' else 'joined'}" for n, role in members.items()],
        "links": [f"nodeid: {n}: disconnected" for n, role in members.items() if role == "-" or n in missed],
    }.items():
        (tmp_path / name).write_text("".join(f"{line}\n" for line in lines))
    script = (HA_RUNTIME / "lib/failover/guard-leases").read_text().partition("\nnoted=")[0]
    script = script.replace("/etc/", "./").replace("/lib/failover/list-joined", "cat joined")
    script = script.replace("corosync-cfgtool -s", "cat links")
    script += f"\nask_corosync\nfor seconds in 60 120; do ! is_in_the_way {missed[0]} $seconds || echo $seconds; done"
    said = run.output(["sh", "-c", script, "guard-leases", str(own)], cwd=tmp_path)
    # The higher number leaves the lower one time to do it.
    expected = [60, 120] if own < missed[0] else [120]
    assert list(map(int, said.split())) == (expected if fenced else [])
