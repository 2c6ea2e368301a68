"""Four machines that answer ssi-shutdown, and note what it does to them."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from openssi.cluster.config import configuration
from openssi.cluster.ha import failover_settings, pacemaker, quorum
from openssi.cluster.membership import ending_nodes, serf
from openssi.cluster.membership.serf import DOWN, UP, Member
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.core.errors import Error

VERBS = ("reboot", "poweroff")


@dataclass
class Machines:
    """Nodes 1 to 3 vote, 1 and 2 can serve the root. A node that reboots is down for one look, and then votes late."""

    root: Path
    server: int = 1
    failures: int = 0
    witness: bool | None = None
    down: set[int] = field(default_factory=set)
    absent: set[int] = field(default_factory=set)
    off: set[int] = field(default_factory=set)
    inhibited: set[int] = field(default_factory=set)
    copies: list[str] = field(default_factory=list)
    events: list[str] = field(default_factory=list)

    def read_members(self, _: Path) -> dict[int, Member]:
        down, self.down = self.down | self.off, set()
        return {
            n: Member(
                n,
                DOWN if n in down else UP,
                serf.LEFT if n in down else "",
                "init" if n == self.server else "node",
                "",
            )
            for n in (1, 2, 3, 4)
        }

    def run_on_nodes(self, numbers: Iterable[int], argv: list[str], **_: object) -> list[NodeResult]:
        if argv[0] == "busctl":
            return [NodeResult(n, 0, b's "shutdown"' if n in self.inhibited else b's "sleep"') for n in numbers]
        if argv[-1] in VERBS:
            if refused := self.inhibited.intersection(numbers if argv[0] == "systemctl" else ()):
                return [NodeResult(number, 1, b"inhibited") for number in refused]
            self.events += [f"{argv[-1]} {number}" for number in numbers]
            self.down, self.absent = set(numbers), set(numbers)
        return []

    def query_votes(self) -> quorum.Votes:
        return quorum.Votes(frozenset({1, 2, 3} - self.off), frozenset(), 3, 2)

    def ask_node(self, number: int, argv: list[str], **_: object) -> list[str]:
        assert number == self.server
        if argv[0] == failover_settings.IN_LAYER:
            return ["1 10.0.0.1 1", "fixed=running"]
        if self.failures and self.events:
            self.failures -= 1
            raise Error("no answer")
        if argv == ["ssi-failover", "move"]:
            assert not self.absent and not self.copies
            self.server = 3 - self.server
            self.events.append(f"move to {self.server}")
            return ["moved"]
        absent, self.absent = self.absent | self.off, set()
        members = [vars(pacemaker.EngineMember(n, n not in absent, n == self.server)) for n in (1, 2, 3)]
        copy = self.copies.pop() if self.copies else None
        return [
            json.dumps(
                {
                    "on": (self.root / failover_settings.SETTINGS).exists(),
                    "members": members,
                    "other-copy": copy,
                    "witness-votes": self.witness,
                }
            )
        ]

    def use_failover(self) -> None:
        (self.root / failover_settings.SETTINGS).write_text('device = "UUID=1"\n')
        (self.root / "run/ssi/failover").touch()


def play_machines(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> Machines:
    """Return the machines of ``cluster_tree``, with two further nodes; the commands reach them in the place of real ones."""
    monkeypatch.setattr(ending_nodes, "is_answering", lambda _: False)
    with (cluster_tree / configuration.TABLE).open("a") as table:
        table.writelines(f"{n}\t10.0.0.{n}\t52:54:00:00:00:0{n}\tP\t0\t-\n" for n in (3, 4))
    played = Machines(cluster_tree)
    monkeypatch.setattr(serf, "read_members", played.read_members)
    monkeypatch.setattr(parallel_commands, "run_on_nodes", played.run_on_nodes)
    monkeypatch.setattr(remote_commands, "ask_node", played.ask_node)
    monkeypatch.setattr(quorum, "query_votes", played.query_votes)
    monkeypatch.setattr("time.sleep", lambda _: None)
    (cluster_tree / failover_settings.SERVED_HERE).parent.mkdir(parents=True)
    (cluster_tree / failover_settings.SERVED_HERE).touch()
    return played
