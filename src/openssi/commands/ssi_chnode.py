"""ssi-chnode: change the entry of a node in the table, and give it a local boot device."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence
from pathlib import Path

from openssi.cluster.boot import localboot, root_disk_boot
from openssi.cluster.checks import preflight
from openssi.cluster.config import clustertab, configuration
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import failover_update
from openssi.cluster.ha import failover_members, failover_settings
from openssi.cluster.membership.ending_nodes import require_down
from openssi.cluster.provision import dry_runs, node_mentions, node_requests, nodes
from openssi.commands import print_warning, root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import prompt
from openssi.core.errors import Error
from openssi.core.prompt import Console


def _parser() -> Parser:
    parser = make_parser("ssi-chnode", "Change a node, or give it a local boot device.", writes=True)
    parser.add_argument("node", metavar="NODE", nargs="?", help="number, name or address (asked for at a console)")
    parser.add_argument(
        "--device", metavar="DEVICE|none", help="local boot device, a partition with a filesystem; 'none' removes it"
    )
    parser.add_argument("--mac", metavar="MAC", help="MAC address of its interconnect NIC")
    parser.add_argument("--ip", metavar="ADDRESS", help="its IP address there")
    parser.add_argument("--boot-protocol", metavar="P|E", help="PXE or Etherboot")
    parser.add_argument("--nodename", metavar="NAME", help="its hostname, from its next boot on")
    parser.add_argument(
        "--failover", action="store_true", default=None, help="it can serve the root filesystem (HA node)"
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="change the address even if the node is up: onnode reaches it after its next boot",
    )
    parser.add_argument(
        "--no-failover", dest="failover", action="store_false", help="it cannot serve the root filesystem"
    )
    return parser


def main(argv: Sequence[str]) -> int:
    """Ask for missing options, change the node's line, and make its boot device bootable."""
    options = _parser().parse_args(argv)
    root = root_directory()
    shown = None
    if options.node is None:
        if not prompt.at_console():
            raise Error("no node specified", hint="ssi-chnode NODE --device DEVICE")
        shown = _ask(configuration.load_cluster(root), Console(), options)
    elif options.failover and not options.device and not options.dry_run and prompt.at_console():
        shown = _ask_missing_device(configuration.load_cluster(root), Console(), options)
    with failover_settings.lock_members(root, dry=options.dry_run):
        cluster = configuration.load_cluster(root)
        if shown and shown not in cluster.nodes:  # the answers may take hours
            raise Error(
                f"node {shown.number}: another command has changed it meanwhile, so nothing is written",
                hint="run ssi-chnode again",
            )
        return _change(cluster, options)


def _change(cluster: Cluster, options: argparse.Namespace) -> int:
    root = cluster.root
    node = cluster.find(options.node)
    device = options.device
    if device and device != "none" and (node != cluster.init_node or cluster.settings.root_failover):
        node_requests.replace_node_fields(node, bootdev=device)  # checked before the node is asked
        device = localboot.stable_device_name(cluster, node, device)
    changed = _changed_node(cluster, node, device, options)
    node_requests.check_changed_node(cluster, changed, options.nodename)
    table = [changed if other == node else other for other in cluster.nodes]
    update = failover_update.plan_table_change(cluster, table, print_warning, dry=options.dry_run)
    if changed == node and (options.failover or device):
        update = failover_update.plan_repeated_join(cluster, node, print_warning, dry=options.dry_run)
    if update and changed.ip != node.ip:
        raise Error(f"node {node.number}: joins root failover", hint="change its address first, and restart it")
    if options.dry_run:
        lines = _difference(cluster, node, changed, options) + ([update.line] if update else [])
        print("\n".join(lines or ["nothing changes"]))
        return 0
    if changed.ip != node.ip and not options.force:
        # Nothing reaches the node at the new address before it has booted with it.
        require_down(cluster, node, print)
        preflight.require_free_addresses(cluster, [changed])
    if update and not changed.initnode:
        failover_update.apply_failover_update(update, print, print_warning)
    if changed != node or options.nodename:
        changed = nodes.change_node(root, node, changed, options.nodename, print)
        print(f"node {node.number}: {changed.line.strip()}")
    elif not device and not update:
        with configuration.lock_cluster(root):  # the same command may have failed after it wrote the table
            nodes.refresh_cluster(root, print)
        print("nothing changed")
    if update and changed.initnode:
        failover_update.apply_failover_update(update, print, print_warning)
    if device and device != "none" and (not (update and changed.initnode) or update.restart_reason):
        _install_device(configuration.load_cluster(root), changed, options.device)
    for line in _list_device_warnings(root, node, changed, written=bool(device)):
        print_warning(line)
    for line in _list_machine_warnings(cluster, node.number) if changed.mac != node.mac else ():
        print_warning(line)
    for line in failover_members.list_steps_for(root, changed) if changed.initnode and not node.initnode else ():
        print(line)
    return 0


def _list_device_warnings(root: Path, node: Node, changed: Node, *, written: bool) -> Iterator[str]:
    """Yield a line for what a boot device still has of ``node``; the present one was ``written`` just now, or not."""
    uuids = {name for name in (node.bootdev, changed.bootdev) if name and name.startswith("UUID=")}
    if len(uuids) == 2 and failover_settings.takes_part(root, node):  # a label might name the same device
        yield f"node {node.number}: if {node.bootdev} still exists, erase it: it has the HA runtime and its key"
    if changed.ip != node.ip and changed.bootdev and not written:
        yield f"node {node.number}: {changed.bootdev} still has the address {node.ip}: let it boot from the network once"


def _list_machine_warnings(cluster: Cluster, number: int) -> Iterator[str]:
    """Yield a line for each setting of node ``number`` that may not fit a machine with another card."""
    for place in node_mentions.list_hardware_lines(cluster.root, number):
        yield f"{place}: was written for the former machine of node {number}: check it before another one starts"
    if root_disk_boot.has_own_network(cluster.root, number) and number in cluster.root_capable:
        yield f"node {number}: without root failover it needs the name of the new interface in its /etc/network/interfaces"


def _install_device(cluster: Cluster, node: Node, name: str) -> None:
    if not localboot.has_boot_device(cluster, node):
        later = "; it boots from the device with root failover: ssi-failover on"
        print(
            f"node {node.number} is the init node: Debian keeps its /boot{later if cluster.settings.root_failover else ''}"
        )
        return
    for line in localboot.install_boot_device(cluster, node):
        print(line)
    print(f"node {node.number} boots from {name} of its own ({node.bootdev}); ssi-ksync keeps it up to date")


def _changed_node(cluster: Cluster, node: Node, device: str | None, options: argparse.Namespace) -> Node:
    """Return the node's line as the options ask for it; Error when a value does not fit."""
    changed = node_requests.replace_node_fields(
        node,
        mac=options.mac,
        ip=options.ip,
        protocol=options.boot_protocol,
        initnode=options.failover,
        bootdev=None if device == "none" else device,
    )
    if device == "none":
        changed = Node(changed.number, changed.ip, changed.mac, changed.protocol, initnode=changed.initnode)
    if changed.initnode and not node.initnode:
        cluster.require_root_failover(f"node {node.number}")
    return changed


def _difference(cluster: Cluster, node: Node, changed: Node, options: argparse.Namespace) -> list[str]:
    lines = []
    if changed != node or options.nodename:
        lines = dry_runs.change_difference(cluster, changed, options.nodename)
    if options.device and options.device != "none" and localboot.has_boot_device(cluster, changed):
        lines.append(f"! node {node.number}: kernels, initrds and GRUB onto {options.device}")
    return lines


def _ask(cluster: Cluster, console: Console, options: argparse.Namespace) -> Node:
    """Put the answers into ``options``, and return the node as it was shown."""
    for node in cluster.nodes:
        console.say(f"  {node.number}: {cluster.name_of(node.number)} {node.ip}, boot device {node.bootdev or 'none'}")
    others = [str(node.number) for node in cluster.nodes if node != cluster.init_node]
    default = others[0] if len(others) == 1 else None
    options.node = str(console.ask("Node", lambda text: cluster.find(text).number, default))
    node = cluster.find(options.node)
    options.device = _ask_device(console, node)
    return node


def _ask_missing_device(cluster: Cluster, console: Console, options: argparse.Namespace) -> Node:
    """Ask a node that is to serve the root for a boot device, if it has none; return the node as it was."""
    node = cluster.find(options.node)
    if node.bootdev is None:
        node_requests.check_changed_node(cluster, _changed_node(cluster, node, None, options), options.nodename)
        console.say(f"To take over the root, node {node.number} needs a boot device: now, or later with --device.")
        options.device = _ask_device(console, node)
    return node


def _ask_device(console: Console, node: Node) -> str:
    return console.ask("Local boot device (none: it boots from the network)", _device, node.bootdev or "none")


def _device(text: str) -> str:
    return text if text == "none" else clustertab.check_boot_device(text)
