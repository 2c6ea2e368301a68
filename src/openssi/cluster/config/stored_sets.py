"""Sets of nodes in files, which a node reads while it boots: no group depends on who is up, and a number may be unused yet."""

from __future__ import annotations

import re
from functools import cached_property
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.config.clustertab import parse_node_number
from openssi.cluster.config.configuration import Cluster
from openssi.core.errors import Error
from openssi.core.text import node_notation

PLAIN = re.compile(r"[1-9][0-9]{0,2}(:[1-9][0-9]{0,2})*")  # what the shell scripts read by themselves


class StoredSets:
    """The reader of the sets in the files of the tree ``root``; it loads the cluster at the first name or group."""

    def __init__(self, root: Path | None = None) -> None:
        """Without ``root``, names and groups are refused."""
        self._root = root

    @cached_property
    def _cluster(self) -> Cluster:
        if self._root is None:
            raise Error("expected node numbers: names and groups need a cluster")
        return configuration.load_cluster(self._root)

    def expand(self, text: str) -> list[int]:
        """Return the nodes of the set ``text``, those before a colon first; Error if it is no set, or empty."""
        numbers = self._list_numbers(text)
        if not numbers:
            raise Error(f"nodes '{text}': no node is in it")
        parts = text.split(":") if ":" in text and not re.search(r"\[[^\]]*:", text) else []
        order = [number for part in parts for number in self._list_numbers(part) if number in numbers]
        return list(dict.fromkeys([*order, *numbers]))

    def spell_plainly(self, text: str) -> str:
        """Return the set ``text`` as numbers between colons; Error as from expand()."""
        return ":".join(map(str, self.expand(text)))

    def depends_on(self, text: str, number: int) -> bool:
        """Return True if the set ``text`` must be written again when node ``number`` leaves; False also if it is faulty."""
        try:
            named = any(number in self._list_numbers(term) for term in re.findall(r"[!&^]([^@,:!&^][^,:!&^]*)", text))
            return named or number in self.expand(text)
        except Error:
            return False

    def _list_numbers(self, text: str) -> list[int]:
        if PLAIN.fullmatch(text):
            return sorted({self._find_number(name) for name in text.split(":")})
        return node_notation.evaluate_node_set(text, self._list_groups() if "@" in text else {}, self._find_number)

    def _list_groups(self) -> dict[str, list[int]]:
        return {"all": [node.number for node in self._cluster.nodes], "init": [self._cluster.init_node.number]}

    def _find_number(self, name: str) -> int:
        number = node_notation.find_node_number(name)
        if number is None:
            return self._cluster.find(name).number
        try:
            return parse_node_number(str(number))
        except ValueError as problem:
            raise Error(str(problem)) from None
