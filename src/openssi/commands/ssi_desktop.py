"""ssi-desktop: desktops at the cluster's address, terminals for them, and greeters on the nodes' own screens."""

from __future__ import annotations

import argparse
import json
import os
import time
from collections.abc import Mapping, Sequence

from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.membership import node_sets
from openssi.cluster.remote import remote_commands
from openssi.cluster.remote.remote_commands import format_ranges
from openssi.cluster.state.open_files import printable
from openssi.commands import print_warning, root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import files, prompt
from openssi.core.errors import Error
from openssi.core.text.unified_diff import text_difference
from openssi.desktop import certificate, haproxy, running, screens, servers
from openssi.desktop.terminals import service as terminals


def _parser() -> Parser:
    parser = make_parser(
        "ssi-desktop",
        "Serve one desktop for each user at the cluster's address, by RDP; boot terminals for them; "
        "or show a greeter on the screens of nodes.",
        reports=True,
        writes=True,
        asks=True,
    )
    parser.add_argument(
        "action", nargs="?", choices=("status", "enable", "disable", "screens", "terminals"), default="status",
        help="default: status",
    )  # fmt: skip
    parser.add_argument(
        "target", metavar="NODE|INTERFACE", nargs="?",
        help="a set of nodes such as 2-5,9 or @all; for terminals the init node's interface in their network",
    )  # fmt: skip
    parser.add_argument("--off", action="store_true", help="with screens and terminals: undo it")
    parser.add_argument("--proxy-dhcp", action="store_true", help="with terminals: the network has a DHCP server")
    parser.add_argument("--range", metavar="FIRST-LAST", help="with terminals: the addresses to lease")
    parser.add_argument(
        "--rebuild", action="store_true", help="with terminals: build their image from today's packages"
    )
    return parser


def main(argv: Sequence[str]) -> int:
    """Print the desktops, or make the change."""
    parser = _parser()
    options = parser.parse_intermixed_args(argv)
    _check_usage(parser, options)
    cluster = configuration.load_cluster(root_directory())
    if options.action == "status":
        return _print_status(cluster, as_json=options.json)
    if options.action == "terminals" and not configuration.is_init_node(cluster.root):
        return remote_commands.forward_command("init", ["ssi-desktop", *argv])
    if not options.dry_run and not os.access(cluster.root / "etc", os.W_OK):
        raise Error(f"{options.action}: /etc cannot be written", hint="run it as root")
    {"enable": _enable, "disable": _disable, "screens": _set_screens, "terminals": _set_terminals}[options.action](
        cluster, options
    )
    return 0


def _check_usage(parser: Parser, options: argparse.Namespace) -> None:
    action = options.action
    if options.off and action not in ("screens", "terminals"):
        parser.error("--off: expected screens or terminals")
    if (options.proxy_dhcp or options.range or options.rebuild) and (action != "terminals" or options.off):
        parser.error("--proxy-dhcp, --range, --rebuild: expected terminals INTERFACE")
    if options.json and action != "status":
        parser.error("--json: expected status")
    if options.target and (action == "status" or (action == "terminals" and options.off)):
        parser.error(f"{action}: unexpected argument '{printable(options.target)}'")
    if not options.target and action not in ("status", "disable") and not options.off:
        parser.error(f"{action}: expected {'an interface' if action == 'terminals' else 'nodes, such as 2-5 or @all'}")


def _find_nodes(cluster: Cluster, text: str) -> set[int]:
    if numbers := set(node_sets.find_nodes(cluster, text)):
        return numbers
    raise Error(f"'{text}': no node is in this set", hint="cluster -v lists the nodes")


def _print_differences(cluster: Cluster, texts: Mapping[str, str]) -> None:
    old = {name: files.read_text_or_empty(cluster.root / name) for name in texts}
    lines = [
        line
        for name in texts
        if old[name] != texts[name]
        for line in text_difference(name, old[name] or None, texts[name])
    ]
    print("\n".join(lines or ["nothing changes"]))


def _confirm(options: argparse.Namespace, loss: str) -> None:
    if options.yes:
        return
    if not prompt.at_console():
        raise Error(loss, hint="--yes accepts that")
    if not prompt.Console().yes(f"{loss[0].upper()}{loss[1:]}. Continue?", default=False):
        raise Error("nothing is changed")


def _enable(cluster: Cluster, options: argparse.Namespace) -> None:
    numbers = _find_nodes(cluster, options.target)
    if options.dry_run:
        _print_differences(cluster, servers.plan_enabling(cluster, numbers))
        return
    servers.enable_servers(cluster, numbers)
    print("\n".join(_describe_service(cluster)))


def _disable(cluster: Cluster, options: argparse.Namespace) -> None:
    if not servers.is_enabled(cluster):
        print("desktops are not enabled")
        return
    serving = servers.list_servers(cluster)
    numbers = _find_nodes(cluster, options.target) & serving if options.target else serving
    if options.target and not numbers:
        print(f"nothing changes: no node of {printable(options.target)} serves desktops")
        return
    if options.dry_run:
        _print_differences(cluster, servers.plan_disabling(cluster, numbers))
        return
    reports = running.read_reports(cluster.root)
    users = [one.user for n in sorted(numbers & reports.keys()) for one in reports[n].desktops if not one.on_screen]
    if users:
        _confirm(options, f"the desktops of {printable(', '.join(users))} will end, with their unsaved work")
    servers.disable_servers(cluster, numbers)
    print("\n".join(_describe_service(cluster)))


def _set_screens(cluster: Cluster, options: argparse.Namespace) -> None:
    before = screens.list_screens(cluster)
    named = _find_nodes(cluster, options.target) if options.target else before
    numbers = before - named if options.off else before | named
    if before or numbers:
        texts = screens.plan_screens(cluster, numbers)
        if options.dry_run:
            _print_differences(cluster, texts)
            for place in screens.list_shared_state(cluster.root):
                print(f"~ {place} (a copy for each node)")
            return
        if stopped := screens.list_interrupted(cluster, numbers):
            _confirm(options, f"LightDM stops on node {format_ranges(stopped)}, with any session on that screen")
        screens.set_screens(cluster, numbers, print)
    print(_describe_screens(cluster) or "no node shows a greeter")


def _set_terminals(cluster: Cluster, options: argparse.Namespace) -> None:
    if not options.off:
        terminals.serve_terminals(
            cluster.root, options.target, proxy_dhcp=options.proxy_dhcp, lease_range=options.range,
            rebuild=options.rebuild, dry_run=options.dry_run,
        )  # fmt: skip
    elif options.dry_run:
        print(f"would stop: {line}" if (line := terminals.terminals_line(cluster.root)) else "nothing changes")
    else:
        terminals.stop_terminals(cluster.root)


def _describe_service(cluster: Cluster) -> list[str]:
    if not (serving := servers.list_servers(cluster)):
        return ["no node serves desktops (ssi-desktop enable NODES)"]
    return [
        f"desktops: node {format_ranges(sorted(serving))}, at {cluster.settings.cvip or 'the init node'} port {haproxy.PORT}",
        f"certificate: SHA-256 {certificate.read_fingerprint(cluster.root)}",
    ]


def _describe_screens(cluster: Cluster) -> str:
    numbers = screens.list_screens(cluster)
    return f"screens: node {format_ranges(sorted(numbers))}" if numbers else ""


def _print_status(cluster: Cluster, *, as_json: bool) -> int:
    now = int(time.time())
    desktops = sorted(
        (one.user, number, max(0, now - one.last_input), one.on_screen)
        for number, report in running.read_reports(cluster.root).items()
        for one in report.desktops
    )
    problems = list(servers.list_problems(cluster))
    if as_json:
        record = {
            "address": cluster.settings.cvip,
            "nodes": sorted(servers.list_servers(cluster)),
            "screens": sorted(screens.list_screens(cluster)),
            "terminals": terminals.describe_terminals(cluster.root),
            "desktops": [dict(zip(("user", "node", "idle-s", "on-screen"), one, strict=True)) for one in desktops],
            "problems": problems,
        }
        print(json.dumps(record))
        return 0
    for line in filter(
        None, [*_describe_service(cluster), _describe_screens(cluster), terminals.terminals_line(cluster.root)]
    ):
        print(line)
    width = max((len(printable(user)) for user, *_ in desktops), default=0)
    if desktops:
        print(f"\n{'USER':<{max(4, width)}}  NODE      IDLE")
    for user, number, idle_s, on_screen in desktops:
        idle = f"{idle_s // 3600}:{idle_s // 60 % 60:02}:{idle_s % 60:02}"
        print(f"{printable(user):<{max(4, width)}}  {number:>4}  {idle:>8}{'  on its screen' if on_screen else ''}")
    for problem in problems:
        print_warning(problem)
    return 0
