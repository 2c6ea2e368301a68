"""A member that starts waits for those that others have, and for no other."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import HA_RUNTIME

from openssi.core import run

# In round R, node N answers ARP if there is the file R-N, which has its list of members.
_NETWORK = """
round=0
arping() { [ -e "$round-${7##*.}" ]; }
timeout() { address=${6%:*}; cat "$round-${address##*.}"; }
sleep() { round=$((round + 1)); }
trap 'echo $round' EXIT
"""
CUT = {2: "node2 joined\nnode3 joined"}


@pytest.mark.parametrize(
    ("rounds", "missed", "pauses"),
    [
        pytest.param([{}], [], 0, id="alone"),
        pytest.param([{**CUT, 3: ""}], [], 0, id="never seen"),
        pytest.param([{2: "node1 joined\nnode2 joined\nnode3 left\nnode13 joined"}], [], 0, id="dead"),
        pytest.param([{2: ""}], [], 0, id="no answer"),
        pytest.param([CUT, CUT], ["3"], 4, id="cut"),
        pytest.param([{2: "", 3: "node3 joined\nnode4 joined"}], ["4"], 3, id="known to the second"),
        pytest.param([CUT, {}, {2: ""}, CUT], ["3"], 6, id="answers are lost"),
    ],
)
def test_a_member_waits_only_for_one_that_another_has(
    rounds: list[dict[int, str]], missed: list[str], pauses: int, tmp_path: Path
) -> None:
    (tmp_path / "failover.members").write_text("".join(f"{number} 10.0.0.{number} 1\n" for number in range(1, 5)))
    for index, answers in enumerate(rounds):
        for number, text in answers.items():
            (tmp_path / f"{index}-{number}").write_text(text)
    script = (HA_RUNTIME / "lib/failover/await-links").read_text()
    script = script.replace(" >/dev/kmsg", "").replace("/etc/", "./")
    argv = ["sh", "-c", _NETWORK + script, "await-links", "1", "eth0"]
    *said, last = run.output(argv, cwd=tmp_path).decode().splitlines()
    assert ([line.split()[2] for line in said], int(last)) == (missed, pauses)


@pytest.mark.parametrize(("quorum", "answer"), [("true", "node2 joined\n"), ("false", "")])
def test_only_the_majority_names_its_members(quorum: str, answer: str) -> None:
    script = (HA_RUNTIME / "lib/failover/www/cgi-bin/joined").read_text()
    script = script.replace("corosync-quorumtool", quorum).replace("/lib/failover/list-joined", "echo node2 joined")
    assert run.output(["sh", "-c", f"{script}\ntrue"]).decode().partition("\r\n\r\n")[2] == answer
