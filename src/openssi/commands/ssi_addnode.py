"""ssi-addnode: admit a machine to the cluster, before or while it waits in its network boot."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from openssi.cluster.checks import preflight
from openssi.cluster.config import clustertab, configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.ha import failover_members
from openssi.cluster.provision import dry_runs, node_lists, node_requests, nodes
from openssi.cluster.provision.node_lists import ListedNode
from openssi.cluster.provision.node_requests import NodeRequest
from openssi.commands import print_warning, root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import prompt
from openssi.core.errors import Error
from openssi.core.prompt import Console
from openssi.netboot import dhcp
from openssi.netboot.dhcp import DhcpLease


def _parser(name: str = "ssi-addnode") -> Parser:
    parser = make_parser(name, "Add a machine to the cluster.", reports=True, writes=True, asks=True)
    parser.add_argument(
        "--node-number", type=int, metavar="N", help=f"1 to {clustertab.HIGHEST} (default: the lowest free)"
    )
    parser.add_argument(
        "--mac",
        metavar="MAC|waiting",
        help="MAC address of its interconnect NIC; 'waiting': the only waiting machine",
    )
    parser.add_argument("--ip", metavar="ADDRESS", help="its IP address there (default: the network's with its number)")
    parser.add_argument("--boot-protocol", metavar="P|E", help="PXE or Etherboot (default: P)")
    parser.add_argument("--nodename", metavar="NAME", help="its hostname (default: node<N>)")
    parser.add_argument(
        "--failover", action="store_true", default=None, help="it can serve the root filesystem (HA node)"
    )
    many = parser.add_mutually_exclusive_group()
    many.add_argument("--waiting", action="store_true", help="only list the machines that wait to be added")
    many.add_argument("--all-waiting", action="store_true", help="add all waiting machines, in order of MAC address")
    many.add_argument(
        "--from",
        dest="list",
        type=Path,
        metavar="FILE",
        help="add the nodes of a table, such as CSV: MAC, and number, address, name; - is standard input",
    )
    return parser


def main(argv: Sequence[str], name: str = "ssi-addnode") -> int:
    """Ask for missing options, check the request and admit the node; ``name`` is that of the command."""
    parser = _parser(name)
    options = parser.parse_args(argv)
    root = root_directory()
    cluster = configuration.load_cluster(root)
    if options.waiting or options.all_waiting or options.mac == "waiting":
        _print_skipped(cluster)
    if options.waiting:
        return _list_waiting(cluster, as_json=options.json)
    if options.all_waiting or options.list:
        if options.node_number is not None or options.mac or options.ip or options.nodename or options.failover:
            parser.error("--from and --all-waiting: expected no answer but --boot-protocol")
        listed_nodes = (
            node_lists.read_node_list(options.list, print_warning)
            if options.list
            else node_lists.list_waiting_nodes(cluster)
        )
        return _add_listed(cluster, listed_nodes, options)
    if prompt.at_console() and not options.yes and not options.dry_run:
        request = _ask(cluster, Console(), options)
        if request is None:
            print("not saved")
            return 1
    else:
        request = _request(cluster, options)
        if options.mac == "waiting":
            _print_code(request.nodename, request.mac, _read_codes(cluster))
    if options.dry_run:
        node = node_requests.check_request(cluster, request)
        print("\n".join(dry_runs.add_difference(cluster, {node: request.nodename})))
        return 0
    preflight.require_free_addresses(cluster, [node_requests.check_request(cluster, request)])
    node = nodes.add_node(root, request, print)
    print(f"node {node.number} ({request.nodename}) is in the cluster: {node.mac} boots as {node.ip}")
    if node.initnode:
        for line in failover_members.list_steps_for(root, node):
            print(line)
    return 0


def _add_listed(cluster: Cluster, listed: Sequence[ListedNode], options: argparse.Namespace) -> int:
    """Add the listed nodes together, confirmed at a console; with --dry-run print the difference."""
    requests = node_lists.complete_requests(cluster, listed, options.boot_protocol or "P")
    added = node_requests.check_requests(cluster, requests)
    names = {node: request.nodename for node, request in zip(added, requests, strict=True)}
    codes = _read_codes(cluster)
    for node, name in names.items():
        if options.all_waiting or codes.get(node.mac):
            _print_code(name, node.mac, codes)
    if options.dry_run:
        print("\n".join(dry_runs.add_difference(cluster, names)))
        return 0
    if prompt.at_console() and not options.yes:
        console = Console()
        for node, name in names.items():
            console.say(f"  {name}: {node.line.strip()}")
        if not console.yes(f"Save {len(names)} nodes", default=True):
            print("not saved")
            return 1
    preflight.require_free_addresses(cluster, added)
    for node in nodes.add_nodes(cluster.root, requests, print):
        print(f"node {node.number} ({names[node]}) is in the cluster: {node.mac} boots as {node.ip}")
    return 0


def _read_codes(cluster: Cluster) -> dict[str, str]:
    return {lease.mac: lease.code for lease in waiting_machines(cluster)}


def _print_code(name: str, mac: str, codes: Mapping[str, str]) -> None:
    code = f"code {codes[mac]}" if codes.get(mac) else "no code yet"
    print(f"{name}: {mac} shows {code} on its console")


def waiting_machines(cluster: Cluster) -> list[DhcpLease]:
    """Return the machines that boot from the cluster and are not nodes."""
    return dhcp.find_waiting_machines(cluster.root, cluster.nodes)


def _print_skipped(cluster: Cluster) -> None:
    for lease in dhcp.find_pool_leases(cluster.root, cluster.nodes):
        if not lease.boots:
            print(f"skipped: {lease.mac} at {lease.ip} has a lease, but does not boot from us", file=sys.stderr)


def _list_waiting(cluster: Cluster, *, as_json: bool) -> int:
    leases = waiting_machines(cluster)
    if as_json:
        print(json.dumps([{"mac": lease.mac, "address": lease.ip, "code": lease.code} for lease in leases]))
        return 0
    for lease in leases:
        print(f"{lease.mac}\t{lease.ip}\t{lease.code or '-'}")
    return 0


def _request(cluster: Cluster, options: argparse.Namespace) -> NodeRequest:
    """Return the request that the options make, with defaults for the rest; Error without a MAC."""
    if not options.mac:
        raise Error("no answer for mac", hint="--mac MAC, --mac waiting, or run it at a console")
    mac = _only_waiting(cluster) if options.mac == "waiting" else options.mac
    number = node_requests.default_node_number(cluster) if options.node_number is None else options.node_number
    return NodeRequest(
        number=number,
        mac=mac,
        ip=options.ip or node_requests.default_node_address(cluster, number, mac),
        protocol=options.boot_protocol or "P",
        nodename=options.nodename or f"node{number}",
        failover=bool(options.failover),
    )


def _only_waiting(cluster: Cluster) -> str:
    """Return the MAC of the one machine that waits; Error when there is none or more than one."""
    macs = [lease.mac for lease in waiting_machines(cluster)]
    if len(macs) != 1:
        raise Error(
            f"--mac waiting: expected one machine that waits, found {', '.join(macs) or 'none'}",
            hint="specify it: --mac MAC",
        )
    return macs[0]


def _ask(cluster: Cluster, console: Console, options: argparse.Namespace) -> NodeRequest | None:
    """Return the request, its gaps filled at the console in the order of the guide; None when it is not to be saved."""
    number = options.node_number
    if number is None:
        number = console.ask(
            f"Node number, 1 to {clustertab.HIGHEST}",
            lambda text: node_requests.check_free_number(cluster, text),
            str(node_requests.default_node_number(cluster)),
        )
    mac = options.mac if options.mac and options.mac != "waiting" else _ask_mac(cluster, console)
    ip = options.ip or console.ask(
        f"Address on the interconnect {cluster.interconnect}",
        lambda text: node_requests.check_free_address(cluster, text, mac),
        node_requests.default_node_address(cluster, number, mac),
    )
    protocol = options.boot_protocol or console.ask(
        "Network boot by (P)XE or (E)therboot", lambda text: clustertab.check_boot_protocol(text.upper()), "P"
    )
    name = options.nodename or console.ask(
        "Nodename", lambda text: node_requests.check_free_name(cluster, text, ip, number), f"node{number}"
    )
    failover = bool(options.failover)
    if cluster.settings.root_failover and options.failover is None:
        if reason := failover_members.explain_no_init_flag(cluster.root, number):
            console.say(f"It will be an ordinary node, since it {reason}.")
        else:
            failover = console.yes("Root failover: can this node access the root disk", default=False)
    request = NodeRequest(number, mac, ip, protocol, name, failover)
    node = node_requests.check_request(cluster, request)
    console.say(f"  {name}: {node.line.strip()}")
    return request if console.yes("Save", default=True) else None


def _ask_mac(cluster: Cluster, console: Console) -> str:
    machine = console.choose(
        "MAC address of the new node",
        lambda: [_MachineChoice(lease.mac, lease.ip, lease.code) for lease in waiting_machines(cluster)],
        lambda text, _: _MachineChoice(node_requests.check_free_mac(cluster, text)),
        "no machine waits for an address now",
    )
    return machine.mac


class _MachineChoice:
    """A machine to choose: its MAC, the address leased to it, and the code on its console."""

    def __init__(self, mac: str, ip: str = "", code: str = "") -> None:
        self.mac = mac
        self.ip = ip
        self.code = code

    def __str__(self) -> str:
        return f"{self.mac}  waiting at {self.ip}" + (f", code {self.code}" if self.code else "")
