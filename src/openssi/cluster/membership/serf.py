"""Membership: the members that serf reports, with the states of OpenSSI, and the history of their transitions.

The agent of each node (/usr/lib/openssi/membership) writes its members to /run/ssi/members.json at every change. The
init node keeps the history in /var/lib/openssi/transitions, on the shared root: a line a transition, six columns
separated by tabs: transition id, time (UTC), node, old state, new state, cause.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error

MEMBERS = "run/ssi/members.json"
HISTORY = "var/lib/openssi/transitions"
# For each number that another machine has taken over, the last transition of the former one. Not a line of the history, whose
# lock is held while hooks run: they may call commands that change the cluster.
FORMER = "var/lib/openssi/transitions.former"
_COLUMNS = 6
_KEPT = 20000  # lines of history before the older half is dropped

# The states of OpenSSI, except KCLEANUP: the kernel's clean-up after a loss, which a stock kernel does not have.
NEVERUP, COMINGUP, UP, SHUTDOWN, GOINGDOWN, UCLEANUP, DOWN = (
    "NEVERUP", "COMINGUP", "UP", "SHUTDOWN", "GOINGDOWN", "UCLEANUP", "DOWN",
)  # fmt: skip
LIVING = (COMINGUP, UP, SHUTDOWN, GOINGDOWN)
_REPLACED = "another machine has the number"
LEFT = "left the cluster"  # the cause of DOWN after a shutdown


@dataclass(frozen=True)
class Member:
    """A node as serf reports it: ``cause`` is why it has its state, ``boot`` the id of its boot, ``address`` its agent's."""

    number: int
    state: str
    cause: str
    role: str
    boot: str
    address: str = ""


@dataclass(frozen=True)
class Transition:
    """One line of the history; ``when`` is UTC in ISO 8601, ``id`` counts from 1."""

    id: int
    when: str
    node: int
    old: str
    new: str
    cause: str

    @property
    def line(self) -> str:
        """The transition as its line of the file."""
        return "\t".join([str(self.id), self.when, str(self.node), self.old, self.new, self.cause]) + "\n"


def parse_members(text: str) -> dict[int, Member]:
    """Return the members by number from the output of ``serf members -format=json``; agents without a number are ignored."""
    members: dict[int, Member] = {}
    for agent in json.loads(text)["members"]:
        tags = agent.get("tags") or {}
        number = tags.get("node", "")
        if not number.isdecimal():
            continue
        state, cause = _state_and_cause(agent["status"], tags.get("state", UP))
        address = str(agent.get("addr", "")).rpartition(":")[0]
        members[int(number)] = Member(
            int(number), state, cause, tags.get("role", "node"), tags.get("boot", ""), address
        )
    if any(member.role == "init" and member.state in LIVING for member in members.values()):
        # A lost one was the init node until the root failed over.
        return {n: member if member.state in LIVING else replace(member, role="node") for n, member in members.items()}
    return members


def _state_and_cause(status: str, tag: str) -> tuple[str, str]:
    """Return state and cause from serf's ``status`` of an agent and from the state in the agent's own ``tag``."""
    if status == "alive":
        return (tag if tag in LIVING else UP), "reported by the node"
    if status == "leaving":
        return GOINGDOWN, "leaving the cluster"
    return DOWN, LEFT if status == "left" else "not reachable"


def read_members(root: Path) -> dict[int, Member]:
    """Return the members by number that this node's agent reported last; Error when no agent runs."""
    try:
        return parse_members((root / MEMBERS).read_text())
    except FileNotFoundError:
        raise Error(
            f"/{MEMBERS}: no such file", hint="membership is not running: systemctl status openssi-membership"
        ) from None
    except (ValueError, KeyError) as problem:
        raise Error(
            f"/{MEMBERS}: not the members as JSON: {problem}",
            hint="systemctl restart openssi-membership writes it again",
        ) from None


def node_states(
    numbers: Iterable[int], seen: Mapping[int, Member], recorded: Mapping[int, Transition]
) -> dict[int, str]:
    """Return the state of each node of ``numbers``: from ``seen``, else DOWN if a transition is recorded, else NEVERUP."""
    states = {}
    for number in numbers:
        last = recorded.get(number)
        if last is not None and last.new == NEVERUP and (number not in seen or seen[number].state == DOWN):
            states[number] = NEVERUP  # the agents remember the former machine of this number
        elif number in seen:
            cleaning = last is not None and last.new == UCLEANUP and seen[number].state == DOWN
            states[number] = UCLEANUP if cleaning else seen[number].state
        else:
            states[number] = DOWN if last is not None else NEVERUP
    return states


def read_history(root: Path) -> list[Transition]:
    """Return the recorded transitions, oldest first; one to NEVERUP stands for all of the former machines of a number."""
    transitions = _read_transitions(root / HISTORY)
    # Looked for only beside a history; an entry without its line is of a history that was cut or removed.
    former = set(_read_transitions(root / FORMER)) if transitions else set()
    ends = {transition.node: transition.id for transition in transitions if transition in former}
    return [
        replace(transition, old=transition.new, new=NEVERUP, cause=_REPLACED) if transition in former else transition
        for transition in transitions
        if transition.id >= ends.get(transition.node, 0)
    ]


def forget_former_machines(root: Path, numbers: Iterable[int]) -> None:
    """Let the history of ``numbers``, which new machines are about to get, begin anew; the caller holds the cluster lock."""
    latest = latest_transitions(_read_transitions(root / HISTORY))
    if ends := [latest[number] for number in numbers if number in latest]:
        former = latest_transitions([*_read_transitions(root / FORMER), *ends])
        files.write_file(root / FORMER, "".join(transition.line for transition in former.values()))


def _read_transitions(path: Path) -> list[Transition]:
    """Return the transitions in the file ``path``; a line cut off by a power failure is ignored."""
    try:
        lines = path.read_text(errors="replace").split("\n")
    except FileNotFoundError:
        return []
    return [transition for line in lines[:-1] if (transition := _parse_transition(line))]


def _parse_transition(line: str) -> Transition | None:
    columns = line.split("\t")
    if len(columns) != _COLUMNS or not columns[0].isdecimal() or not columns[2].isdecimal():
        return None
    return Transition(int(columns[0]), columns[1], int(columns[2]), columns[3], columns[4], columns[5])


def latest_transitions(transitions: Iterable[Transition]) -> dict[int, Transition]:
    """Return the last transition of each node, by number."""
    return {transition.node: transition for transition in transitions}


def state_changes(
    seen: Mapping[int, Member], recorded: Mapping[int, str], boots: Mapping[int, str], *, settled: bool
) -> list[tuple[int, str, str, str]]:
    """Return ``(node, old state, new state, cause)`` for each difference between ``seen`` and ``recorded``.

    A node with another boot id than in ``boots`` was down in between, however short. A node that is not in ``seen`` is
    DOWN only when ``settled``: an agent that has just started does not know all nodes yet.
    """
    changes = []
    for number, member in sorted(seen.items()):
        old = recorded.get(number, NEVERUP)
        boot = boots.get(number)
        if old in LIVING and member.state in LIVING and boot and member.boot and boot != member.boot:
            changes.append((number, old, DOWN, "rebooted"))
            old = DOWN
        # A node that was never seen alive has not gone down either.
        if member.state != old and not (member.state == DOWN and old in (NEVERUP, UCLEANUP)):
            changes.append((number, old, member.state, member.cause))
    if settled:
        lost = [number for number, old in sorted(recorded.items()) if number not in seen and old in LIVING]
        changes += [(number, recorded[number], DOWN, "not seen") for number in lost]
    return changes


class History:
    """The recorded transitions, and append() for more; the caller holds the lock of the history."""

    def __init__(self, root: Path) -> None:
        self.path = root / HISTORY
        self._boots_path = self.path.with_name("boots.json")
        self.transitions = read_history(root)
        self._next = self.transitions[-1].id + 1 if self.transitions else 1
        try:
            self.boots = {int(key): str(value) for key, value in json.loads(self._boots_path.read_text()).items()}
        except (FileNotFoundError, ValueError):
            self.boots = {}

    def states(self) -> dict[int, str]:
        """Return the last recorded state by node."""
        return {number: last.new for number, last in latest_transitions(self.transitions).items()}

    def append(self, node: int, old: str, new: str, cause: str) -> Transition:
        """Append one transition, durably, and return it."""
        if len(self.transitions) >= _KEPT:
            self.transitions = self.transitions[_KEPT // 2 :]
            files.write_file(self.path, "".join(transition.line for transition in self.transitions))
        when = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        transition = Transition(self._next, when, node, old, new, cause)
        self.path.parent.mkdir(parents=True, exist_ok=True)
        with self.path.open("a+b") as stream:
            data = transition.line.encode()
            if stream.tell() and not _ends_with_newline(self.path):
                data = b"\n" + data
            stream.write(data)
            stream.flush()
            os.fsync(stream.fileno())
        self._next += 1
        self.transitions.append(transition)
        return transition

    def remember(self, boots: Mapping[int, str]) -> None:
        """Save the boot ids by node for the next comparison."""
        merged = {**self.boots, **boots}
        if merged != self.boots:
            self.boots = merged
            files.write_file(self._boots_path, json.dumps(merged, sort_keys=True) + "\n")


def _ends_with_newline(path: Path) -> bool:
    with path.open("rb") as stream:
        stream.seek(-1, os.SEEK_END)
        return stream.read(1) == b"\n"
