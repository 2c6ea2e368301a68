"""The one reader of sets of nodes: ClusterShell's notation, in which a colon adds as a comma does."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Mapping, Sequence

from openssi.core.errors import Error

_OPERATORS = re.compile(r"([,!&^])(?![^\[]*\])")  # outside of brackets
_OPERATIONS = {",": operator.or_, "!": operator.sub, "&": operator.and_, "^": operator.xor}
_NUMBERS = re.compile(r"[0-9]+(-[0-9]+)?(/[0-9]+)?")
_HUGE_RANGE = re.compile(r"(?:^|[\[,])[0-9]{1,3}-[0-9]{6}")  # ClusterShell would hold each number in memory


def evaluate_node_set(text: str, groups: Mapping[str, Sequence[int]], find: Callable[[str], int]) -> list[int]:
    """Return the nodes in the set ``text``, sorted; ``find`` gives the number for a name or number, or raises Error.

    Error also if ``text`` is no set, or has a group that is not in ``groups``.
    """
    # Blanks beside a sign mean nothing; between two nodes they must not make one of them, 23 of "2 3".
    words = re.sub(r"\s*([-,:!&^/])\s*|(\[)\s*|\s*(\])", r"\1\2\3", text.strip().replace("\u2013", "-"))
    if not words:
        return []
    parts = [",", *_OPERATORS.split(re.sub(r"\s+|:", ",", words))]
    # Term by term: to ClusterShell, 2 and node2 and its name are three nodes.
    unknown: dict[str, Error] = {}
    chosen: set[int | str] = set()
    for sign, term in zip(parts[::2], parts[1::2], strict=True):
        nodes: set[int | str] = set()
        for name in _expand_term(term, groups, text):
            try:
                nodes.add(find(name))
            except Error as problem:  # a number may be taken away again: 2-9!5 where there is no node 5
                if find_node_number(name) is None:
                    raise
                key = str(find_node_number(name))
                unknown[key] = problem
                nodes.add(key)
        chosen = _OPERATIONS[sign](chosen, nodes)
    for key, fault in unknown.items():
        if key in chosen:
            raise fault
    return sorted(node for node in chosen if isinstance(node, int))


def _expand_term(term: str, groups: Mapping[str, Sequence[int]], text: str) -> list[str]:
    # Imported here: it takes longer than all else that a command without a set does.
    from ClusterShell.NodeSet import RESOLVER_NOGROUP, NodeSet, NodeSetException

    hint = "expected such as 2-5,9" + (" or earth,mars or @down" if "down" in groups else "")
    if term.startswith("@"):
        if term[1:] not in groups:
            raise Error(f"nodes '{text}': no group {term}", hint=f"there are @{', @'.join(groups)}" if groups else hint)
        return [str(number) for number in groups[term[1:]]]
    if not term:
        raise Error(f"nodes '{text}': missing nodeset operand", hint=hint)
    if _HUGE_RANGE.search(term):
        raise Error(f"nodes '{text}': no cluster has so many", hint=hint)
    try:
        # Numbers alone would be names to ClusterShell.
        return list(NodeSet(f"[{term}]" if _NUMBERS.fullmatch(term) else term, resolver=RESOLVER_NOGROUP))
    except NodeSetException as problem:
        raise Error(f"nodes '{text}': {problem}", hint=hint) from None


def find_node_number(name: str) -> int | None:
    """Return the number that ``name`` is, as 2 or node2; None for any other name."""
    match = re.fullmatch(r"(?:node)?([0-9]{1,9})", name.lower())
    return int(match[1]) if match else None


def expand_node_numbers(text: str) -> tuple[int, ...]:
    """Return the numbers in the set ``text``, sorted; Error as from evaluate_node_set(), and for a name."""

    def find(name: str) -> int:
        if (number := find_node_number(name)) is None:
            raise Error(f"nodes '{text}': '{name}': expected node numbers such as 2-5,9")
        return number

    return tuple(evaluate_node_set(text, {}, find))
