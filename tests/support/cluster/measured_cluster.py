"""A cluster as a tree in which every source of metrics has something to say; the HA stack is played."""

from __future__ import annotations

import json
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from openssi.cluster.config import configuration
from openssi.cluster.ha import failover_settings, pacemaker, quorum
from openssi.cluster.ha.failover_settings import Copy, FailoverSettings
from openssi.cluster.loadlevel import moves
from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.load_figures import Load
from openssi.cluster.remote import remote_commands
from openssi.commands import ssi_status
from openssi.core import files
from openssi.core.network.listening_sockets import Port
from openssi.cvip import cvip_state, port_weights
from openssi.cvip.port_weights import CvipSettings, PortWeight
from openssi.desktop import running
from openssi.desktop.running import Desktop, DesktopReport
from support.cluster import clusters

_CVIP = "10.0.0.100"
_PROC_DRBD = """version: 8.4.11 (api:1/proto:86-101)
 0: {} C r-----
    ns:8 nr:0 dw:8 dr:912 al:1 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:{}
"""


@dataclass
class MeasuredCluster:
    """Node 1 serves the root, node 2 has the other replica, and node 3 votes. The other fields are what the HA stack reports."""

    root: Path
    second: str = 'online="true"'  # attributes of node 2 in the XML of crm_mon, which has ``more``
    more: str = ""
    voters: tuple[int, ...] = (1, 2, 3)
    drbd: str = "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate"
    behind_kib: int = 0

    def report(self, *_: object) -> bytes:
        return f"""<result><nodes><node id="1" name="node1" online="true"/><node id="2" name="node2" {self.second}/>
            <node id="3" name="node3" online="true"/></nodes>
            <resource id="root" role="Started"><node name="node1"/></resource>{self.more}</result>""".encode()

    def answer(self, _number: int, argv: list[str], **_: object) -> list[str]:
        return _PROC_DRBD.format(self.drbd, self.behind_kib).splitlines() if "/proc/drbd" in argv else []

    def set_members(self, *statuses: str) -> None:
        """Let serf report these statuses of nodes 1, 2, …"""
        tags = [{"node": str(number), "role": "init" if number == 1 else "node"} for number in (1, 2, 3)]
        members = [{"status": status, "tags": tag} for status, tag in zip(statuses, tags, strict=False)]
        files.write_file(self.root / serf.MEMBERS, json.dumps({"members": members}))


def make_measured_cluster(root: Path, monkeypatch: pytest.MonkeyPatch) -> MeasuredCluster:
    """Make it in ``root``, the root of the commands."""
    clusters.make_members(root)
    cluster = MeasuredCluster(root)
    with (root / configuration.SETTINGS).open("a") as settings:
        settings.write(f'cvip = "{_CVIP}"\n')
    copies = tuple(Copy(number, f"PARTUUID=0000000{number}-01") for number in (1, 2))
    loads = {n: Load(n, 0.5, 4, 4, 2048, 1024, 60, "6.12.1-amd64", 50, when=1e10, pressure=n / 4) for n in (1, 2, 3)}
    pools = {Port("tcp", 80): {1: 1, 2: 3, 3: 0}, Port("tcp", 8001): {3: 0}}
    rules = (PortWeight(80, 80), PortWeight(443, 443), PortWeight(8000, 8099), PortWeight(8080, 8080, weight=0))
    desktops = {1: DesktopReport(False), 2: DesktopReport(True, (Desktop("alice", 0), Desktop("bob", 0)))}
    for path, text in {
        "run/ssi/nodenum": "1\n",
        "run/ssi/failover": "",
        failover_settings.SETTINGS: FailoverSettings("UUID=1", (3,), copies=copies).text,
        load_figures.FILE: load_figures.format_loads(loads),
        cvip_state.FILE: cvip_state.format_state(cvip_state.CvipState(_CVIP, 1, pools)),
        port_weights.FILE: CvipSettings(ports=rules).text,
        running.FILE: running.format_reports(desktops),
    }.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    cluster.set_members("alive", "alive", "alive")
    for when in (1000.0, time.time() + 3600):
        moves.record_move(root, moves.Move(when, 4711, "secret-job", 1000, 2, 2, 3, "asked"))
    monkeypatch.setenv("OPENSSI_ROOT", str(root))
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr(ssi_status, "list_links", list)  # so the CVIP can't be reached: one warning
    monkeypatch.setattr(pacemaker, "read_engine_report", cluster.report)
    monkeypatch.setattr(quorum, "query_votes", lambda _: quorum.Votes(frozenset(cluster.voters), frozenset(), 3, 2))
    monkeypatch.setattr(remote_commands, "ask_node", cluster.answer)
    return cluster
