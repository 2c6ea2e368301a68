"""What a member's console says while node 1 is down and node 2 does not take the root."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import HA_RUNTIME

from openssi.core import run

REPORT = """<current_dc present="true" with_quorum="true"/>
<node name="node1" id="1" online="false" standby="false" maintenance="false"/>
<node name="node2" id="2" online="true" standby="false" maintenance="{maintenance}"/>
<resource id="root" resource_agent="ocf:openssi:root" role="Stopped"/>
<ban id="never-on-3" resource="root" node="node3"/>
<ban id="power-2-elsewhere" resource="power-2" node="node2"/>
<ban id="{ban}" resource="root" node="node{banned}"/>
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
    (tmp_path / "report").write_text(REPORT.format(ban=ban, banned=banned, maintenance=maintenance))
    (tmp_path / "failover.members").write_text("1 10.0.0.1 1\n2 10.0.0.2 1\n3 10.0.0.3 0\n")
    script = (HA_RUNTIME / "lib/failover/explain-wait").read_text().replace("/etc/", "./")
    printed = run.output(["sh", "-c", f"crm_mon() {{ cat report; }}\n{script}"], cwd=tmp_path).decode()
    line = f"no node can serve the root: node 1 is down, node 2 {reason} (see ha-recovery in the manual)\n"
    assert printed == (line if reason else "")
