"""setport_weight: choose the ports that the CVIP balances, and how many connections each node gets."""

from __future__ import annotations

from collections.abc import Sequence

from openssi.cluster.config import configuration
from openssi.cluster.membership import node_sets
from openssi.cluster.provision import dry_runs
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, add_node_sets, make_parser
from openssi.core.errors import Error
from openssi.cvip import port_weights
from openssi.cvip.port_weights import PortWeight


def _parser() -> Parser:
    parser = make_parser(
        "setport_weight",
        "Load-balance these ports of the cluster virtual IP across the nodes that listen on them (the real servers).",
        writes=True,
    )
    parser.add_argument("--start-port", type=int, metavar="PORT", required=True, help="the first port, TCP and UDP")
    parser.add_argument("--end-port", type=int, metavar="PORT", help="the last one; default: the first")
    parser.add_argument(
        "--weight", type=int, metavar="WEIGHT", default=1,
        help="a node with weight 2 gets twice as many connections as one with 1 (default); 0: no load balancing",
    )  # fmt: skip
    parser.add_argument("--by-load", action="store_true", help="an idle node gets more connections than a busy one")
    add_node_sets(parser)
    return parser


def main(argv: Sequence[str]) -> int:
    """Write the weight of the ports into cvip.toml; the director follows at once."""
    options = _parser().parse_args(argv)
    root = root_directory()
    cluster = configuration.load_cluster(root)
    if cluster.settings.cvip is None:
        raise Error(f"/{configuration.SETTINGS}: no cvip: the cluster has no virtual address", hint="see README.CVIP")
    nodes = node_sets.choose_nodes(cluster, options.nodes, options.exclude, [node.number for node in cluster.nodes])
    some = bool(options.nodes or options.exclude)
    if some and not nodes:
        raise Error("no node is in that set", hint="cluster -v lists the nodes")
    last = options.start_port if options.end_port is None else options.end_port
    if options.start_port == last == port_weights.NFS:
        raise Error(
            f"port {last}: NFS is never load-balanced: its server keeps state for each client",
            hint="see README.nfs-server",
        )
    try:
        rule = PortWeight(options.start_port, last, options.weight, tuple(nodes) if some else (), options.by_load)
    except ValueError as problem:
        raise Error(str(problem)) from None
    if options.dry_run:
        before = port_weights.read_cvip_settings(root)
        lines = dry_runs.settings_difference(root, port_weights.FILE, before.with_rule(rule).text)
        print("\n".join(lines or ["nothing changes"]))
        return 0
    with configuration.lock_cluster(root):
        port_weights.write_cvip_settings(root, port_weights.read_cvip_settings(root).with_rule(rule))
    return 0
