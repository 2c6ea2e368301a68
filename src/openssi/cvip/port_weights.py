"""The ports that the CVIP balances, with their weights, and the drained nodes: /cluster/etc/cvip.toml.

setport_weight and ``ssi-service drain`` write the file; every node reads it. The address itself is in cluster.toml.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from openssi.core import config, files
from openssi.core.network.listening_sockets import Port
from openssi.core.text.toml_edits import keep_comments

FILE = "cluster/etc/cvip.toml"
NFS = 2049  # has a state for each client on its server: never balanced
HIGHEST_PORT = 65535
HIGHEST_WEIGHT = 65535
_IDLE_SHARE = 32  # how many times more connections the quietest node gets than a busy one


@dataclass(frozen=True)
class PortWeight:
    """The weight of the ports ``first`` to ``last``, TCP and UDP, on ``nodes``, or on all without any; 0: not balanced.

    With ``by_load`` it is that of a busy node, and quiet ones have more.
    """

    first: int
    last: int
    weight: int = 1
    nodes: tuple[int, ...] = ()
    by_load: bool = False

    def __post_init__(self) -> None:
        """Raise ValueError for ports or a weight that cannot be."""
        if not 1 <= self.first <= self.last <= HIGHEST_PORT:
            raise ValueError(
                f"ports {self.first} to {self.last}: expected two from 1 to {HIGHEST_PORT}, the lower first"
            )
        highest = HIGHEST_WEIGHT // _IDLE_SHARE if self.by_load else HIGHEST_WEIGHT
        if not 0 <= self.weight <= highest:
            raise ValueError(f"weight {self.weight}: expected 0 to {highest}")

    def weight_at(self, load: float) -> int:
        """Return the weight of a node with ``load`` more than the quietest, of which 1 is busy; each fifth halves it with ``by_load``."""
        return self.weight * 2 ** round(5 * max(0.0, 1 - load)) if self.by_load else self.weight

    def covers(self, other: PortWeight) -> bool:
        """Return True if this rule decides all that ``other`` decides."""
        nodes = not self.nodes or (bool(other.nodes) and set(other.nodes) <= set(self.nodes))
        return nodes and self.first <= other.first and other.last <= self.last

    def overlaps(self, other: PortWeight) -> bool:
        """Return True if both rules are about one port."""
        return self.first <= other.last and other.first <= self.last


@dataclass(frozen=True)
class CvipSettings:
    """The file's content. Of several rules for a port the last one decides; drained nodes get no new connections."""

    drained: tuple[int, ...] = ()
    ports: tuple[PortWeight, ...] = ()

    def weight(self, port: int, node: int, load: float = 1.0) -> int:
        """Return the weight of ``port`` on ``node``, which has ``load`` more than the quietest; 0 if it is not balanced there."""
        if port == NFS:
            return 0
        rules = (rule for rule in reversed(self.ports) if rule.first <= port <= rule.last)
        return next((rule.weight_at(load) for rule in rules if not rule.nodes or node in rule.nodes), 0)

    def balances(self, port: Port, node: int, first_client_port: int) -> bool:
        """Return True if ``port`` is balanced on ``node``.

        A UDP port from ``first_client_port`` on may be a client's: a rule that begins below does not mean it.
        """
        matches = (
            first_client_port <= rule.first <= port.number <= rule.last and (not rule.nodes or node in rule.nodes)
            for rule in self.ports
        )
        return self.weight(port.number, node) > 0 and (
            port.protocol == "tcp" or port.number < first_client_port or any(matches)
        )

    def with_rule(self, new: PortWeight) -> CvipSettings:
        """Return the settings with the rule ``new``, without the rules that it makes void."""
        other_rules = [rule for rule in self.ports if not new.covers(rule)]
        if new.weight or any(new.overlaps(rule) for rule in other_rules):
            other_rules.append(new)
        return dataclasses.replace(self, ports=tuple(other_rules))

    def with_drained(self, nodes: Collection[int], *, drained: bool) -> CvipSettings:
        """Return the settings with ``nodes`` drained, or no longer."""
        changed = {*self.drained, *nodes} if drained else {*self.drained} - {*nodes}
        return dataclasses.replace(self, drained=tuple(sorted(changed)))

    def without_node(self, number: int) -> CvipSettings:
        """Return the settings without node ``number``, and without the rules that were for it alone."""
        rules = [
            dataclasses.replace(rule, nodes=tuple(node for node in rule.nodes if node != number)) for rule in self.ports
        ]
        remaining_rules = [rule for rule, old in zip(rules, self.ports, strict=True) if rule.nodes or not old.nodes]
        return dataclasses.replace(self.with_drained([number], drained=False), ports=tuple(remaining_rules))

    @property
    def text(self) -> str:
        """The settings as the text of cvip.toml."""
        lines = ["# The ports that the CVIP balances, written by setport_weight and ssi-service. See README.CVIP."]
        if self.drained:
            lines.append(f"drained = {list(self.drained)}")
        for rule in self.ports:
            lines += ["", "[[ports]]", f"first = {rule.first}", f"last = {rule.last}", f"weight = {rule.weight}"]
            if rule.nodes:
                lines.append(f"nodes = {list(rule.nodes)}")
            if rule.by_load:
                lines.append("by-load = true")
        return "\n".join(lines) + "\n"


def read_cvip_settings(root: Path, file: str = FILE) -> CvipSettings:
    """Return the settings in ``file`` of the tree ``root``, empty ones without it; Error if it is faulty."""
    path = root / file
    return config.read_toml(path, CvipSettings) if path.exists() else CvipSettings()


def write_cvip_settings(root: Path, settings: CvipSettings) -> None:
    """Write the file; the caller holds the cluster lock."""
    files.write_if_changed(root / FILE, keep_comments(root / FILE, settings.text))
