"""cluster: the nodes of the cluster and their states."""

from __future__ import annotations

import json
from collections.abc import Sequence

from openssi.cluster.membership import node_sets
from openssi.cluster.membership.cluster_view import ClusterView, observe_cluster
from openssi.cluster.membership.serf import UP
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, add_node_sets, make_parser
from openssi.cvip import cvip_state, port_weights


def _parser() -> Parser:
    parser = make_parser(
        "cluster", "Print the numbers of the nodes that are UP, or more about the nodes.", reports=True, verbose=False
    )
    parser.add_argument("-v", "--verbose", action="store_true", help="all nodes: number, state, name, address, role")
    add_node_sets(parser)
    parser.add_argument("--cvip", action="store_true", help="who serves which port of the cluster virtual IP")
    parser.add_argument("-V", "--node", metavar="NODE", help="details of this node, by number or name")
    return parser


def main(argv: Sequence[str]) -> int:
    """Print the numbers of the nodes that are UP or of a set, the list of nodes (-v), one node (-V N), or JSON."""
    options = _parser().parse_args(argv)
    root = root_directory()
    if options.cvip:
        cvip = cvip_state.load_cvip_state(root)
        print(json.dumps(cvip_state.state_record(cvip)) if options.json else "\n".join(cvip_state.state_lines(cvip)))
        port_weights.read_cvip_settings(root)  # a fault in them may be why a port is missing
        return 0
    view = observe_cluster(root)
    if options.node is not None:
        number = view.cluster.find(options.node).number
        facts = node_details(view, number)
        print(
            json.dumps(facts)
            if options.json
            else "\n".join([f"Node {number}:", *(f"{k}: {v}" for k, v in facts.items())])
        )
        return 0
    whole = options.json or options.verbose
    default = [number for number, word in view.states.items() if whole or word == UP]
    selection = node_sets.choose_nodes(view.cluster, options.nodes, options.exclude, default)
    if options.json:
        records = [node_record(view, number) | _silence(view, number) for number in selection]
        print(json.dumps({"name": view.cluster.name, "nodes": records}))
    elif options.verbose:
        print("\n".join(node_listing(view, selection)))
    else:
        print(" ".join(map(str, selection)))
    return 0


def node_record(view: ClusterView, number: int) -> dict[str, object]:
    """Return number, state, name, address and role of a node."""
    node = view.cluster.node(number)
    return {
        "number": number,
        "state": view.states[number],
        "nodename": view.cluster.name_of(number),
        "address": node.ip,
        "role": view.roles[number],
    }


def _silence(view: ClusterView, number: int) -> dict[str, object]:
    return {"silent_s": view.silent[number]} if number in view.silent else {}


def node_listing(view: ClusterView, numbers: Sequence[int]) -> list[str]:
    """Return the lines of ``cluster -v`` for the nodes ``numbers``, columns aligned."""
    rows = [[str(value) for value in node_record(view, number).values()] for number in numbers]
    rows = [[f"{number}:", *rest] for number, *rest in rows]
    widths = [max(len(row[column]) for row in rows) for column in range(5)] if rows else []
    return [
        " ".join([row[0].rjust(widths[0]), *(c.ljust(w) for c, w in zip(row[1:], widths[1:], strict=True))]).rstrip()
        + (f" (silent for {view.silent[number]} s: root not responding?)" if number in view.silent else "")
        for number, row in zip(numbers, rows, strict=True)
    ]


def node_details(view: ClusterView, number: int) -> dict[str, object]:
    """Return the keys that OpenSSI 1.x had for a node, then the further ones."""
    node = view.cluster.node(number)
    transitions = [transition for transition in view.history if transition.node == number]
    load = view.loads.get(number)
    last, first = (transitions[-1], transitions[0]) if transitions else (None, None)
    return {
        "State": view.states[number],
        "Previous state": last.old if last else "-",
        "Reason for last transition": last.cause if last else "-",
        "Last transition ID": last.id if last else "-",
        "Last transition time": last.when if last else "-",
        "First transition ID": first.id if first else "-",
        "First transition time": first.when if first else "-",
        "Number of CPUs": load.cpus_configured if load else "-",
        "Number of CPUs online": load.cpus if load else "-",
        "Nodename": view.cluster.name_of(number),
        "Address": node.ip,
        "MAC": node.mac,
        "Network boot": {"P": "PXE", "E": "Etherboot"}[node.protocol],
        "Role": view.roles[number],
        "May be the init node": "yes" if node.initnode else "no",
        "Local boot device": node.bootdev or "-",
        "Kernel": load.kernel if load else "-",
        "Memory": f"{load.memory_mib} MiB" if load else "-",
        "Load": load.level if load else "-",
    }
