"""Three real daemons in a network namespace: processes are reported while somebody watches, and only then."""

from __future__ import annotations

import json
import shlex
import sys
from pathlib import Path

import pytest
from support.cluster.top_screens import TOP, environment, make_tree
from support.tools import ROOT, needs, unshare
from support.waiting import PATIENCE_S, eventually

from openssi.cluster.membership import load_figures
from openssi.core import run
from openssi.top import process_reports

pytestmark = pytest.mark.integration

# Only node 3 has the process that computes: the others' /proc has the machine's figures and the first process.
_NODES = """
ip link set lo up
sh -c 'while :; do :; done' computing &
ln -s /proc/$! "$0/3/proc/$!"
for number in 1 2 3; do
    ip address add 10.0.0.$number/24 brd + dev lo
    for name in 1 loadavg meminfo stat uptime; do ln -s /proc/$name "$0/$number/proc/$name"; done
    OPENSSI_ROOT=$0/$number {daemon} &
done
wait
"""


def test_processes_are_reported_only_while_somebody_watches(tmp_path: Path) -> None:
    needs("ip")
    trees = [make_tree(tmp_path / str(number), own=number) for number in (1, 2, 3)]
    for tree in trees:
        (tree / "proc").mkdir()
    daemon = shlex.join([sys.executable, str(ROOT / "node/tools/usr/lib/openssi/exchange-loads")])
    words = [*unshare("--net", "--pid"), "sh", "-ec", _NODES.format(daemon=daemon), tmp_path]
    nodes = run.start_program(words, env=environment(tmp_path), log_to=(log := tmp_path / "log"))

    def look() -> dict[str, list[dict[str, object]]] | None:
        record = json.loads(run.output([*TOP, "--json"], env=environment(trees[1]), timeout=PATIENCE_S))
        return record if all(node["reports_processes"] and node["busy"] for node in record["nodes"]) else None

    try:
        eventually(lambda: len(load_figures.read_loads(trees[1])) == 3, "the loads", log=log, process=nodes)
        assert not any((tree / process_reports.FILE).exists() for tree in trees)
        assert (trees[1] / process_reports.DOOR).stat().st_mode & 0o777 == 0o622
        record = eventually(look, "the processes of all nodes", log=log, process=nodes)
        assert record
        busiest = record["processes"][0]
        assert (busiest["node"], busiest["command"]) == (3, "sh -c while :; do :; done computing")
        assert not (trees[0] / process_reports.FILE).exists()
        eventually(lambda: not (trees[1] / process_reports.FILE).exists(), "the end of the reports", process=nodes)
    finally:
        run.stop_program(nodes, grace=0.5)
    assert "Traceback" not in log.read_text()
