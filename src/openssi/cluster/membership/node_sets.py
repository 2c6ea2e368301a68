"""Sets of nodes in ClusterShell's notation: ``2-5,9``, names such as ``earth,mars``, groups such as ``@down``.

``,`` or ``:`` adds, ``!`` takes away, ``&`` keeps what both have. The groups are ``@all``, ``@init``, ``@self`` and one for each
state of a node: ``@up``, ``@down``, ``@neverup`` …
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.membership import serf
from openssi.cluster.membership.serf import LIVING, NEVERUP, UCLEANUP
from openssi.core.text import node_notation

_STATES = (NEVERUP, *LIVING, UCLEANUP, serf.DOWN)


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
    groups = _groups(cluster) if "@" in text else {}
    return node_notation.evaluate_node_set(text, groups, lambda name: cluster.find(name).number)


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
