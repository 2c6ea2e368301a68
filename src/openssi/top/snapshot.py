"""All that ssi-top shows, at one moment."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from openssi.cluster.membership import serf
from openssi.cluster.membership.load_figures import STALE_S, Load
from openssi.top.events import Event
from openssi.top.process_reports import ProcessReport
from openssi.top.process_scan import BusyProcess
from openssi.top.root_files import RootFacts
from openssi.top.run_files import RunFiles

INIT, ROOT, DIRECTOR = "init", "root", "director"
AWAY_S = 5.0  # of waiting for the root filesystem, after which it counts as away
_HINT = "(systemctl status openssi-loads)"


class NodeRow(NamedTuple):
    """One node; ``load`` is None unless it lives and reports."""

    number: int
    name: str
    state: str
    roles: tuple[str, ...]
    drained: bool
    load: Load | None
    reports_processes: bool

    @property
    def parts(self) -> tuple[float | None, float | None, float | None]:
        """The used parts of processors and memory, and the CPU pressure, 0 to 1; an older release has its load average for the first."""
        if (load := self.load) is None:
            return None, None, None
        cpu = min(1.0, load.load) if load.busy is None else load.busy
        return cpu, max(0.0, 1 - load.free_mib / max(1, load.memory_mib)), load.pressure


@dataclass(frozen=True)
class Snapshot:
    """The cluster as node ``own`` sees it at ``when``. The figures are ``age_s`` old; ``no_processes`` says why there are none."""

    when: float
    name: str
    own: int
    nodes: Sequence[NodeRow]
    processes: Sequence[BusyProcess]
    events: Sequence[Event]
    age_s: float = 0.0
    root_away_s: float = 0.0
    warnings: Sequence[str] = ()
    no_processes: str = ""

    @property
    def is_old(self) -> bool:
        """True if this node has stopped taking figures in."""
        return self.age_s > STALE_S

    def as_json(self) -> dict[str, Any]:
        """Return it as programs get it."""
        return {
            "cluster": self.name,
            "node": self.own,
            "when": round(self.when, 3),
            "age_s": round(self.age_s, 1),
            "warnings": [*self.warnings, *filter(None, [self.no_processes])],
            "nodes": [_node_record(node) for node in self.nodes],
            "processes": [process._asdict() for process in self.processes],
            "events": [event._asdict() for event in self.events],
        }


def take_snapshot(run: RunFiles, facts: RootFacts, waited_s: float, now: float) -> Snapshot:
    """Return the snapshot at ``now`` of ``run`` and of ``facts``, for newer ones of which ``waited_s`` have passed. It reads no file."""
    loads = run.loads.content
    # When this node's daemon hangs, the last figures stay, with their age.
    then = min(now, loads[run.own].when) if run.own in loads else now
    members = run.members.content
    states = serf.node_states(facts.names or sorted(members), members, facts.recorded)
    living = {number for number, state in states.items() if state in serf.LIVING}
    loads = {number: load for number, load in loads.items() if number in living and load.when >= then - STALE_S}
    reports = {n: report for n, report in run.reports.content.items() if n in living and report.when >= then - STALE_S}
    nodes = []
    for number, state in sorted(states.items()):
        is_init = number in members and members[number].role == "init"
        has = {INIT: is_init, ROOT: number == facts.server, DIRECTOR: number == run.director.content}
        roles = tuple(role for role in has if has[role] and number in living)
        name, drained = facts.names.get(number, ""), number in facts.drained
        nodes.append(NodeRow(number, name, state, roles, drained, loads.get(number), number in reports))
    away_s = waited_s if waited_s >= AWAY_S else 0.0
    warnings = _list_warnings(away_s, now - then, has_loads=run.own in run.loads.content, problem=facts.problem)
    processes = _merge_reports(reports)
    why = "" if processes else _explain_no_processes(run)
    return Snapshot(now, facts.name, run.own, nodes, processes, facts.events, now - then, away_s, warnings, why)


def _merge_reports(reports: Mapping[int, ProcessReport]) -> list[BusyProcess]:
    """Return the processes, the busiest first. A job that has just moved is in two reports, of which the later counts."""
    in_order = sorted(reports.values(), key=lambda report: report.when)
    latest = {(process.home, process.pid): process for report in in_order for process in report.processes}
    return sorted(latest.values(), key=lambda process: (-process.cpu, -process.memory_kib))


def _list_warnings(away_s: float, age_s: float, *, has_loads: bool, problem: str) -> list[str]:
    warnings = [f"the root filesystem has not answered for {away_s:.0f} s"] if away_s else []
    if age_s > STALE_S:
        warnings.append(f"the figures are {age_s:.0f} s old{'' if away_s else f' {_HINT}'}")
    elif not has_loads:
        warnings.append(f"no load is known {_HINT}")
    return [*warnings, problem] if problem else warnings


def _explain_no_processes(run: RunFiles) -> str:
    if run.reports.is_forbidden:
        return "only root sees the processes: a node mounts /proc with hidepid"
    return "no node has reported its processes yet" if run.is_heard else f"this node collects no processes {_HINT}"


def _node_record(node: NodeRow) -> dict[str, Any]:
    load = node.load
    figures = ("cpus", "busy", "load", "pressure", "memory_mib", "free_mib")
    return {
        "number": node.number,
        "name": node.name,
        "state": node.state,
        "roles": list(node.roles),
        "drained": node.drained,
        **{name: getattr(load, name) if load else None for name in figures},
        "reports_processes": node.reports_processes,
    }
