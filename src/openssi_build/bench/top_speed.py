"""`inv bench top`: ssi-top and the daemon of its node, both real, with 124 simulated nodes that send real datagrams."""

from __future__ import annotations

import json
import os
import pty
import select
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from openssi.cluster.loadlevel import moves
from openssi.cluster.membership import load_figures, serf
from openssi.core import files, run
from openssi.core.errors import Error
from openssi_build.bench import measure, top_nodes
from openssi_build.bench.cluster_speed import NODES, make_full_cluster
from openssi_build.bench.measure import PATIENCE_S, BenchRow
from openssi_build.project import Project

_WATCH_S = 20.0
_TRANSITIONS = 10_000  # a history is never cut to less
_MOVES = 50  # that each node keeps


def bench_top(project: Project, *, times: int) -> bool:
    """Print the figures; Error if ssi-top shows less than all nodes, or starts a program."""
    top = [sys.executable, str(project.root / "node/tools/usr/bin/ssi-top")]
    with tempfile.TemporaryDirectory() as directory:
        tree = Path(directory)
        _make_old_cluster(tree)
        env = {"OPENSSI_ROOT": directory, "PYTHONPATH": str(project.root / "src"), "TERM": "xterm"}
        env |= {"COLUMNS": "80", "LINES": "24"}
        run.run([*top, "--version"], env=env, timeout=PATIENCE_S)  # compiles it, as the installation does
        with _started_nodes(project, tree, env) as daemon:
            before = _read_seconds(daemon)[0]
            time.sleep(_WATCH_S)
            unwatched = (_read_seconds(daemon)[0] - before) / _WATCH_S
            once = measure.measure_once([*top, "--json"], env=env, output=tree / "once.json")
            if not all(node["reports_processes"] for node in json.loads((tree / "once.json").read_text())["nodes"]):
                raise Error("ssi-top --json: expected the processes of all nodes")
            runs = [_watch(top, env, daemon) for _ in range(times)]
    wall, start, viewer, watched = map(statistics.median, zip(*runs, strict=True))
    rows = [
        BenchRow.alone("first screen, wall time", wall, "s"),
        BenchRow.alone("first screen, processor time", start, "s"),
        BenchRow.alone("ssi-top while it runs", 100 * viewer, "% of a core"),
        BenchRow.alone("its node's daemon meanwhile", 100 * watched, "% of a core"),
        BenchRow.alone("that daemon while nobody watches", 100 * unwatched, "% of a core"),
        BenchRow.alone("ssi-top --json with the processes of all nodes, wall time", once.wall_s, "s"),
    ]
    measure.print_rows(f"ssi-top with {NODES} nodes", rows)
    return True


def _make_old_cluster(tree: Path) -> None:
    """Make ``tree`` the largest cluster, with a long history and as many moves as are kept."""
    make_full_cluster(tree, nodes_up=NODES)
    (tree / load_figures.FILE).unlink()
    (tree / "proc").symlink_to("/proc")
    history = (
        serf.Transition(count, "2026-01-01T00:00:00Z", count % NODES + 1, serf.DOWN, serf.UP, "reported by the node")
        for count in range(1, _TRANSITIONS + 1)
    )
    (directory := tree / "var/lib/openssi/moves").mkdir(parents=True)
    files.write_file(tree / serf.HISTORY, "".join(transition.line for transition in history))
    for home in range(1, NODES + 1):
        records = [
            moves.Move(time.time(), pid, "solve", 1000, home, home, 1, "load levelling") for pid in range(_MOVES)
        ]
        (directory / f"{home}.json").write_text(json.dumps([move.as_json() for move in records]))


@contextmanager
def _started_nodes(project: Project, tree: Path, env: Mapping[str, str]) -> Iterator[int]:
    """Yield the PID of node 1's daemon once it has the loads of all nodes."""
    daemon: run.Argv = [sys.executable, project.root / "node/tools/usr/lib/openssi/exchange-loads"]
    words: run.Argv = ["unshare", "--map-root-user", "--net", sys.executable, "-m", top_nodes.__name__, tree]
    process = run.start_program([*run.ENDING, *words, *daemon], env=env, log_to=tree / "log")
    try:
        end = time.monotonic() + PATIENCE_S
        while len(load_figures.read_loads(tree)) < NODES:
            if run.has_ended(process, within=0.5) or time.monotonic() > end:
                raise Error(f"the simulated nodes have not started: {(tree / 'log').read_text()[-300:]}")
        yield process.pid
    finally:
        run.stop_program(process)


def _watch(top: list[str], env: Mapping[str, str], daemon: int) -> tuple[float, float, float, float]:
    """Return wall and processor seconds until all nodes are on the screen, then the parts of a core of ssi-top and of ``daemon``."""
    ours, theirs = pty.openpty()
    begin = time.monotonic()
    process = run.start_program(top, env=env, stdin=theirs, stdout=theirs)
    try:
        shown = b""
        while f"{NODES} of {NODES} nodes up".encode() not in shown or b"galaxy" not in shown:
            if process.poll() is not None or time.monotonic() > begin + PATIENCE_S:
                raise Error(f"ssi-top: expected a screen with {NODES} nodes")
            shown += os.read(ours, 65536) if select.select([ours], [], [], 1)[0] else b""
        first, start, before = time.monotonic(), _read_seconds(process.pid)[0], _read_seconds(daemon)[0]
        while (rest := first + _WATCH_S - time.monotonic()) > 0:
            if select.select([ours], [], [], rest)[0]:
                os.read(ours, 65536)
        own, children = _read_seconds(process.pid)
        if children or process.poll() is not None:
            raise Error("ssi-top: has ended, or started a program")
        return first - begin, start, (own - start) / _WATCH_S, (_read_seconds(daemon)[0] - before) / _WATCH_S
    finally:
        run.stop_program(process)
        os.close(ours)
        os.close(theirs)


def _read_seconds(pid: int) -> tuple[float, int]:
    """Return the processor seconds of process ``pid``, and the page faults of the children that it has waited for."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), int(fields[8])
