"""Sets of nodes in ClusterShell's notation: ``2-5,9``, names such as ``earth,mars``, groups such as ``@down``.

``,`` adds, ``!`` takes away, ``&`` keeps what both have. The groups are ``@all``, ``@init``, ``@self`` and one for each
state of a node: ``@up``, ``@down``, ``@neverup`` …
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.membership import serf
from openssi.cluster.membership.serf import LIVING, NEVERUP, UCLEANUP
from openssi.core.errors import Error

_STATES = (NEVERUP, *LIVING, UCLEANUP, serf.DOWN)
_OPERATORS = re.compile(r"([,!&^])(?![^\[]*\])")  # outside of brackets
_NUMBERS = re.compile(r"[0-9]+(-[0-9]+)?(/[0-9]+)?")


def read_states(cluster: Cluster) -> dict[int, str]:
    """Return the state of each node of the table, as this node sees it; Error when membership does not run."""
    members = serf.read_members(cluster.root)
    recorded = serf.latest_transitions(serf.read_history(cluster.root))
    return serf.node_states((node.number for node in cluster.nodes), members, recorded)


def living_nodes(cluster: Cluster) -> list[int]:
    """Return the nodes of the table that are up, starting or stopping; others are ignored."""
    return [number for number, word in read_states(cluster).items() if word in LIVING]


def find_nodes(cluster: Cluster, text: str) -> list[int]:
    """Return the numbers of the nodes in the set ``text``, sorted; Error names a part that is not in the cluster."""
    # Imported here: it takes longer than all else that a command without a set does.
    from ClusterShell.NodeSet import NodeSet, NodeSetException
    from ClusterShell.NodeUtils import GroupResolver, GroupSource

    groups = _groups(cluster) if "@" in text else {}
    for name in re.findall(r"@([^,!&^]*)", text):
        if name not in groups:
            raise Error(f"nodes '{text}': no group @{name}", hint=f"there are @{', @'.join(groups)}")
    # Numbers alone would be names to ClusterShell.
    parts = (f"[{part}]" if _NUMBERS.fullmatch(part) else part for part in _OPERATORS.split("".join(text.split())))
    source = GroupSource("nodes", {name: _bracketed(numbers) for name, numbers in groups.items()})
    try:
        names = list(NodeSet("".join(parts), resolver=GroupResolver(source)))
    except NodeSetException as problem:
        raise Error(f"nodes '{text}': {problem}", hint="expected such as 2-5,9 or earth,mars or @down") from None
    return sorted({cluster.find(name).number for name in names})


def choose_nodes(
    cluster: Cluster, included: Sequence[str], excluded: Sequence[str], default: Sequence[int]
) -> list[int]:
    """Return the nodes of all sets in ``included``, ``default`` without any, less those of the sets in ``excluded``."""
    choice = {number for text in included for number in find_nodes(cluster, text)} if included else set(default)
    return sorted(choice - {number for text in excluded for number in find_nodes(cluster, text)})


def _groups(cluster: Cluster) -> Mapping[str, list[int]]:
    own = configuration.this_node_number(cluster.root)
    states = read_states(cluster)
    return {
        "all": list(states),
        "init": [cluster.init_node.number],
        "self": [own] if own in states else [],
        **{word.lower(): [number for number, value in states.items() if value == word] for word in _STATES},
    }


def _bracketed(numbers: Sequence[int]) -> str:
    return f"[{','.join(map(str, numbers))}]" if numbers else ""
