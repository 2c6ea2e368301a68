"""ssi-rmnode: take a node out of the cluster."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import failover_update
from openssi.cluster.ha import failover_members, failover_settings
from openssi.cluster.loadlevel import placement
from openssi.cluster.membership import node_sets
from openssi.cluster.membership.ending_nodes import require_down
from openssi.cluster.provision import dry_runs, nodes
from openssi.commands import print_warning, root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import prompt
from openssi.core.errors import Error
from openssi.core.prompt import Console
from openssi.cvip import port_weights


def _parser() -> Parser:
    parser = make_parser("ssi-rmnode", "Remove a node, or a set of nodes, from the cluster.", writes=True, asks=True)
    parser.add_argument("node", metavar="NODE", help="number, name or address, or a set such as 2-5,9 or @down")
    parser.add_argument("--force", action="store_true", help="even if it is up, or its state is unknown")
    return parser


def main(argv: Sequence[str]) -> int:
    """Remove the nodes from the table, with all files of their own."""
    options = _parser().parse_args(argv)
    root = root_directory()
    cluster = configuration.load_cluster(root)
    targets = [cluster.node(number) for number in node_sets.find_nodes(cluster, options.node)]
    if not targets:
        raise Error(f"nodes '{options.node}': no node is in this set", hint="cluster -v")
    if cluster.init_node in targets:
        number = cluster.init_node.number
        raise Error(f"node {number}: the init node; without it there is no cluster", hint="ssi-create --undo")
    if options.dry_run:
        if update := _plan_update(cluster, targets, dry=True):
            print(update.line)
        for node in targets:
            print("\n".join(dry_runs.remove_difference(cluster, node.number)))
        return 0
    if prompt.at_console() and not options.yes:
        _require_removable(cluster, targets, force=options.force)
        labels = ", ".join(f"node {node.number} ({cluster.name_of(node.number)})" for node in targets)
        if not Console().yes(f"Remove {labels} with its files in /cluster", default=False):
            return 1
    with failover_settings.lock_members(root):  # not before: the answer may take hours
        _remove(configuration.load_cluster(root), targets, force=options.force)
    return 0


def _plan_update(cluster: Cluster, targets: Sequence[Node], *, dry: bool) -> failover_update.FailoverUpdate | None:
    table = [node for node in cluster.nodes if node not in targets]
    update = failover_update.plan_table_change(cluster, table, print_warning, dry=dry)
    for node in [] if update else targets:
        failover_members.require_no_member(cluster.root, node.number)
    return update


def _remove(cluster: Cluster, targets: Sequence[Node], *, force: bool) -> None:
    root = cluster.root
    update = _plan_update(cluster, targets, dry=False)
    _require_removable(cluster, targets, force=force)
    # A faulty file is named before the first change.
    port_weights.read_cvip_settings(root)
    placement.read_loadlevel_settings(root)
    if update:
        failover_update.apply_failover_update(update, print, print_warning)
    for node in targets:
        name = cluster.name_of(node.number)
        _forget_settings(root, node.number)  # first: without the node, the command cannot be repeated
        nodes.remove_node(root, node.number, print)
        print(f"node {node.number} ({name}) is out of the cluster")


def _require_removable(cluster: Cluster, targets: Sequence[Node], *, force: bool) -> None:
    for node in targets:
        if node not in cluster.nodes:
            raise Error(f"node {node.number}: another command has changed it meanwhile", hint="cluster -v")
        if not force:
            require_down(cluster, node, print)


def _forget_settings(root: Path, number: int) -> None:
    """Take the node out of the settings of the CVIP and of load levelling: the next one with this number starts with the defaults."""
    with configuration.lock_cluster(root):
        if (root / port_weights.FILE).exists():
            port_weights.write_cvip_settings(root, port_weights.read_cvip_settings(root).without_node(number))
        if (root / placement.SETTINGS).exists():
            placement.write_loadlevel_settings(root, placement.read_loadlevel_settings(root).without_node(number))
