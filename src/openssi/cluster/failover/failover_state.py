"""Root failover at one moment, as a member sees it, and what would keep it from surviving the next failure."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import drbd
from openssi.cluster.ha import moved_filesystems, pacemaker, quorum
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core import run
from openssi.core.errors import Error


@dataclass(frozen=True)
class FailoverState:
    """``server`` is None while no member serves the root; ``other_copy``: see query_other_copy().

    ``witness_votes`` is None without a witness outside of the cluster.
    """

    members: list[pacemaker.EngineMember]
    server: int | None
    votes: quorum.Votes
    witness_votes: bool | None
    other_copy: str
    failed_fences: list[str]
    pending_fences: set[str]
    in_maintenance: bool


def query_failover_state(settings: FailoverSettings, *, timeout: float = run.PATIENCE_S) -> FailoverState:
    """Ask the engine on this node; Error if it or the root's server does not answer within ``timeout`` seconds."""
    report = pacemaker.read_engine_report(timeout)
    members = pacemaker.parse_engine_report(report)
    server = next((member.number for member in members if member.serves), None)
    others = [m.number for m in members if m.online and not m.serves and settings.partitions_of(m.number)]
    other_copy = drbd.query_other_copy(server, others, timeout) if settings.copies and server else ""
    votes = quorum.query_votes(timeout)
    witness_votes = votes.witness if settings.witness_host else None
    return FailoverState(
        members,
        server,
        votes,
        witness_votes,
        other_copy,
        pacemaker.list_failed_fences(report),
        pacemaker.list_pending_fences(report),
        pacemaker.is_in_maintenance(report),
    )


def list_failover_warnings(cluster: Cluster, state: FailoverState, *, timeout: float = run.PATIENCE_S) -> Iterator[str]:
    """Yield a line for each thing in ``state`` that needs the administrator.

    After them, Error if the root's server does not report its filesystems within ``timeout`` seconds.
    """
    if state.in_maintenance:
        yield "Pacemaker is in maintenance mode and will not fail over: repeat ssi-shutdown if that was interrupted"
    for number in (member.number for member in state.members if not member.online):
        yield f"the HA stack is not running on node {number}"
    for number in (member.number for member in state.members):
        if pacemaker.awaits_administrator(cluster.root, number):
            yield f"Pacemaker is waiting for node {number}, or for: ssi-failover takeover --i-have-switched-it-off {number}"
        elif f"node{number}" in state.pending_fences:
            yield f"Pacemaker is fencing node {number}: if it is already back, it will restart again"
    if state.server not in (None, cluster.init_node.number):
        yield f"node {state.server} serves the root, but is not the init node yet: if that lasts, is its /run full?"
    yield from state.failed_fences
    if state.other_copy:
        yield f"the other DRBD replica cannot become Primary: {state.other_copy}"
    if not pacemaker.list_successors(state.members, cluster.root_capable):
        yield "no other node can take the root now"
    if state.witness_votes is False:
        missed = state.votes.nodes - state.votes.witnessed
        yield "the witness does not vote" + (f" for node {min(missed)}" if state.votes.witnessed else "")
    if state.votes.total <= state.votes.quorum:
        yield f"{state.votes.total} of {state.votes.expected} votes: the next failure loses quorum and stops the cluster"
    if state.server:
        yield from moved_filesystems.list_filesystem_problems(cluster, state.server, timeout)


def collect_failover_warnings(cluster: Cluster, state: FailoverState) -> list[str]:
    """Return the lines of list_failover_warnings(), and one for its Error."""
    lines: list[str] = []
    try:
        lines.extend(list_failover_warnings(cluster, state))
    except Error as problem:
        lines.append(problem.message)
    return lines
