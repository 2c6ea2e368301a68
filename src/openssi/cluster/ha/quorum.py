"""The votes of the running HA engine, as corosync on this node counts them. Without the majority all members reset themselves."""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from openssi.cluster.ha.failover_settings import IN_LAYER
from openssi.cluster.membership import ending_nodes
from openssi.cluster.remote.remote_commands import format_ranges
from openssi.core import run
from openssi.core.errors import Error


@dataclass(frozen=True)
class Votes:
    """The ``nodes`` that vote, and those that are ``witnessed`` by a machine outside; of ``expected`` votes the cluster needs ``quorum``."""

    nodes: frozenset[int]
    witnessed: frozenset[int]
    expected: int
    quorum: int

    @property
    def witness(self) -> bool:
        """True if the witness votes for all nodes: each counts it by itself."""
        return bool(self.nodes) and self.nodes <= self.witnessed

    @property
    def total(self) -> int:
        """The number of votes that are cast."""
        return len(self.nodes) + self.witness


def query_votes(timeout: float = run.PATIENCE_S) -> Votes:
    """Return the votes; Error if corosync does not answer within ``timeout`` seconds."""
    # The exit status is not 0 without the majority.
    _, output, _ = run.run_status([IN_LAYER, "corosync-quorumtool", "-s"], timeout=timeout)
    report = output.decode(errors="replace")
    counts = re.search(r"^Expected votes: +(\d+)[\s\S]*^Quorum: +(\d+)", report, re.MULTILINE)
    if counts is None:
        raise Error("Corosync does not report its votes", hint=f"{IN_LAYER} corosync-quorumtool -s")
    devices = dict(re.findall(r"^ +([1-9]\d*) +1 +(\S+)", report, re.MULTILINE))  # node 0 is the witness
    witnessed = frozenset(int(node) for node, flags in devices.items() if flags.startswith("A,V,"))  # alive, and votes
    return Votes(frozenset(map(int, devices)), witnessed, int(counts[1]), int(counts[2]))


def require_majority_without(root: Path, numbers: Iterable[int], hint: str) -> None:
    """Raise Error with ``hint`` if the members that are left without the nodes ``numbers`` would reset themselves."""
    votes = query_votes()
    going = votes.nodes.intersection(numbers)
    left = replace(votes, nodes=votes.nodes - going - ending_nodes.list_ending_nodes(root)).total
    if going and left < votes.quorum:
        raise Error(
            f"node {format_ranges(sorted(going))}: needed by root failover: "
            f"{left} of {votes.expected} votes would be left, which stops the cluster",
            hint=hint,
        )


def require_voters_among(root: Path, living: Collection[int], seconds: float) -> None:
    """Raise Error if a member votes that is not ``living``: its engine would outlast theirs, and keep the maintenance mode.

    One that has left has ``seconds`` to end; it may as well be starting again.
    """
    end = time.monotonic() + seconds
    while unseen := query_votes().nodes.difference(living):
        if time.monotonic() >= end or not unseen <= ending_nodes.list_ending_nodes(root):
            raise Error(
                f"node {format_ranges(sorted(unseen))}: not up, but its HA stack runs, and would keep the others from serving the root again",
                hint="repeat the command when it is up or off; --force overrides",
            )
        time.sleep(1)
