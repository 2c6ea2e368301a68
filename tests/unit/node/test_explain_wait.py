"""What a member's console says while node 1 is down and node 2 does not take the root."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import HA_RUNTIME, needs

from openssi.core import run

# Attributes are not in the order of Pacemaker 3.0.
REPORT = """<pacemaker-result>
<summary><current_dc present="true" with_quorum="true"/></summary>
<nodes>
<node online="false" name="node1" id="1" standby="false" maintenance="false"/>
<node maintenance="{maintenance}" name="node2" id="2" online="true" standby="false"/>
</nodes>
<resources><resource role="Stopped" id="root" resource_agent="ocf:openssi:root"/></resources>
<bans>
<ban id="never-on-3" resource="root" node="node3"/>
<ban id="power-2-elsewhere" resource="power-2" node="node2"/>
<ban node="node{banned}" id="{ban}" resource="root"/>
</bans>
</pacemaker-result>
"""


@pytest.mark.parametrize(
    ("ban", "banned", "maintenance", "reason"),
    [
        ("mirror", 2, "false", "has an Outdated replica"),
        ("cli-ban-root-on-node2", 2, "false", "is banned"),
        ("by-cibadmin", 2, "false", "is banned"),
        ("by-cibadmin", 1, "true", "is banned"),
        ("by-cibadmin", 20, "false", ""),
    ],
)
def test_the_reason_is_named(tmp_path: Path, ban: str, banned: int, maintenance: str, reason: str) -> None:
    needs("xsltproc")
    (tmp_path / "report").write_text(REPORT.format(ban=ban, banned=banned, maintenance=maintenance))
    (tmp_path / "failover.members").write_text("1 10.0.0.1 1\n2 10.0.0.2 1\n3 10.0.0.3 0\n")
    script = (HA_RUNTIME / "lib/failover/explain-wait").read_text().replace("/etc/", "./")
    script = script.replace("/lib/failover/", f"{HA_RUNTIME}/lib/failover/")
    printed = run.output(["sh", "-c", f"crm_mon() {{ cat report; }}\n{script}"], cwd=tmp_path).decode()
    line = f"no node can serve the root: node 1 is down, node 2 {reason} (see ha-recovery in the manual)\n"
    assert printed == (line if reason else "")
