"""ssi-status: the cluster on one screen."""

from __future__ import annotations

import json
import shutil
import sys
import time
from collections.abc import Iterable, Sequence
from ipaddress import IPv4Address
from pathlib import Path

from openssi.cluster.boot import kernel_choice, localboot
from openssi.cluster.checks import health
from openssi.cluster.checks.health import Problem
from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster, is_init_node, this_node_number
from openssi.cluster.ha import failover_settings
from openssi.cluster.membership.cluster_view import ClusterView, observe_cluster
from openssi.cluster.membership.load_figures import Load, measure_clock_offsets
from openssi.cluster.membership.serf import DOWN, LIVING, NEVERUP, UP
from openssi.cluster.nfsroot import service_address
from openssi.cluster.remote import remote_commands
from openssi.cluster.remote.remote_commands import format_ranges
from openssi.commands import print_warning, root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core.errors import Error
from openssi.core.network.network_links import list_links
from openssi.cvip import cvip_address, cvip_state, original_settings, port_weights
from openssi.initrd import installed_images
from openssi.metrics import collection

_PERIOD_S = 2.0
_SLOW_S = 60.0  # checking the boot images rebuilds them in memory
_COLOURS = {UP: "32", DOWN: "31", NEVERUP: "90"}
_CLOCK_S = 5.0  # a busy node reads a datagram late, which looks like an offset
_LOW_MEMORY = 0.05  # of all memory
_UNKNOWN = 3  # the highest exit status that monitoring programs know


def _parser() -> Parser:
    parser = make_parser(
        "ssi-status",
        "Print nodes, load, memory, uptime, and the problems that need attention.",
        reports=True,
        epilog="exit status: 0, or 1 if something needs attention (with --json and --prometheus always 0; with --check see there)",
    )
    parser.add_argument(
        "--check",
        action="store_true",
        help="check the init node, for monitoring: exit status 0 ok, 1 warning, 2 critical, 3 unknown",
    )
    parser.add_argument(
        "--prometheus",
        action="store_true",
        help="print metrics in Prometheus's text format; with --check, the number of problems that it finds",
    )
    parser.add_argument("-w", "--watch", action="store_true", help="print a new screen every 2 seconds, until Ctrl-C")
    return parser


def main(argv: Sequence[str]) -> int:
    """Print the screen once, repeatedly (--watch), as JSON or as metrics; return 1 if something needs attention."""
    parser = _parser()
    options = parser.parse_args(argv)
    if options.prometheus and (options.json or options.watch):
        parser.error("--prometheus: expected neither --json nor --watch")
    root = root_directory()
    if options.check:
        if configuration.this_node_number(root) is not None and not configuration.is_init_node(root):
            status = remote_commands.forward_command("init", ["ssi-status", *argv])
            if status > _UNKNOWN and not options.prometheus:
                return _report_unknown("the init node has not answered (cluster -v)", as_json=options.json)
            return status
        if not options.prometheus:
            return check_init_node(root, as_json=options.json)
    if options.prometheus:
        if options.check:
            sys.stdout.write(collection.collect_check_metrics(root, _find_all_problems, print_warning))
        else:
            sys.stdout.write(collection.collect_metrics(root, _find_quick_problems, print_warning))
        return 0
    if options.json:
        view = observe_cluster(root)
        problems = attention_lines(root, view, _list_slow_problems(view.cluster))
        cvip = cvip_state.read_cvip_state(root)
        record = {"name": view.cluster.name, "nodes": node_facts(view), "attention": problems}
        print(json.dumps(record | ({"cvip": cvip_state.state_record(cvip)} if cvip else {})))
        return 0
    slow: list[str] = []
    due = 0.0
    while True:
        view = observe_cluster(root)
        if time.monotonic() >= due:
            slow, due = _list_slow_problems(view.cluster), time.monotonic() + _SLOW_S
        problems = attention_lines(root, view, slow)
        lines = status_screen(view, problems, colour=options.watch or sys.stdout.isatty())
        if not options.watch:
            print("\n".join(lines))
            return 1 if problems else 0
        print("\033[H\033[2J" + "\n".join(lines), flush=True)
        time.sleep(_PERIOD_S)


def check_init_node(root: Path, *, as_json: bool) -> int:
    """Print the problems of the cluster with their remedies; return the exit status that monitoring programs expect."""
    try:
        cluster = configuration.load_cluster(root)
    except Error as error:
        return _report_unknown(str(error), as_json=as_json)
    checks: dict[str, health.Check] = {
        "nodes": lambda: _find_node_problems(root),
        "images": lambda: [Problem("images", line) for line in installed_images.list_image_problems(root)],
    }
    problems = [*health.check_cluster(cluster), *health.run_checks(checks)]
    status = 2 if any(problem.critical for problem in problems) else 1 if problems else 0
    if as_json:
        word = ("well", "warning", "critical")[status]
        print(json.dumps({"name": cluster.name, "status": word, "problems": [vars(problem) for problem in problems]}))
    else:
        print("\n".join(map(str, problems)) or "all is well")
    return status


def _report_unknown(reason: str, *, as_json: bool) -> int:
    print(json.dumps({"status": "unknown", "reason": reason}) if as_json else f"unknown: {reason}")
    return _UNKNOWN


def _find_node_problems(root: Path) -> list[Problem]:
    return [Problem("nodes", line) for line in _node_lines(root, observe_cluster(root))]


def _find_all_problems(root: Path) -> list[Problem]:
    """Return the problems of --check, but for the boot images: they are never critical, and checking them rebuilds them."""
    cluster = configuration.load_cluster(root)
    return [*health.check_cluster(cluster), *health.run_checks({"nodes": lambda: _find_node_problems(root)})]


def _find_quick_problems(root: Path) -> list[Problem]:
    """Return the problems of the screen, but for the boot images and the tree that serves them."""
    view = observe_cluster(root)
    return [
        *(Problem("nodes", line) for line in _node_lines(root, view)),
        *health.check_redundancy(view.cluster),
        *(Problem("addresses", line, critical=True) for line in _service_address_lines(root, view)),
        *(Problem("cvip", line) for line in _cvip_lines(root, view)),
    ]


def node_facts(view: ClusterView) -> list[dict[str, object]]:
    """Return the facts of each node, in the order of their numbers."""
    records = []
    for node in view.cluster.nodes:
        load = view.loads.get(node.number)
        records.append(
            {
                "number": node.number,
                "nodename": view.cluster.name_of(node.number),
                "state": view.states[node.number],
                "role": view.roles[node.number],
                "address": node.ip,
                "load": load.level if load else None,
                "cpus": load.cpus if load else None,
                "memory_mib": load.memory_mib if load else None,
                "free_mib": load.free_mib if load else None,
                "uptime_s": load.uptime_s if load else None,
                "kernel": load.kernel if load else None,
                "outdated": load.outdated if load else None,
            }
        )
    return records


def list_boot_problems(cluster: Cluster) -> list[str]:
    """Return a line for each image that is not up to date, or else for the tree that serves them; hooks of packages hide both."""
    images = list(installed_images.list_image_problems(cluster.root))
    return images or [f"{problem.text}; run {problem.remedy}" for problem in health.boot_tree_problems(cluster)]


def _list_slow_problems(cluster: Cluster) -> list[str]:
    return [*list_boot_problems(cluster), *(problem.line for problem in health.check_redundancy(cluster))]


def attention_lines(root: Path, view: ClusterView, slow: Iterable[str]) -> list[str]:
    """Return the problems that need attention, a line each; the ``slow`` ones take too long to find for each screen."""
    return [*_node_lines(root, view), *slow, *_service_address_lines(root, view), *_cvip_lines(root, view)]


def _node_lines(root: Path, view: ClusterView) -> list[str]:
    """Return a line for each problem of a node, its kernel and its programs."""
    problems = []
    for node in view.cluster.nodes:
        number, state = node.number, view.states[node.number]
        load = view.loads.get(number)
        if state == DOWN:
            last = next((transition for transition in reversed(view.history) if transition.node == number), None)
            since = f" since {last.when}: {last.cause}" if last else ""
            problems.append(f"node {number} is DOWN{since} (power it on, or remove it: ssi-rmnode {number})")
        elif number in view.silent:
            problems.append(
                f"node {number} is UP but has sent no load for {view.silent[number]} s: its root is not responding,"
                " or openssi-loads has stopped there (see troubleshooting in the manual)"
            )
        elif state in LIVING and load is None:
            problems.append(
                f"node {number} is {state} but sends no load (onnode {number} systemctl status openssi-loads)"
            )
        elif load is not None and load.free_mib < load.memory_mib * _LOW_MEMORY:
            problems.append(f"node {number} has {load.free_mib} MiB of memory left (onnode {number} top -o %MEM)")
    return [*problems, *_wrong_clocks(view), *_other_kernels(root, view), *_outdated_nodes(root, view)]


def _wrong_clocks(view: ClusterView) -> list[str]:
    """Return a line for the nodes whose clocks are ahead of the init node's, and one for those behind it."""
    serving = (number for number, role in view.roles.items() if role == "init")
    offsets = measure_clock_offsets(view.loads, next(serving, view.cluster.init_node.number))
    lines = []
    for sign, side in ((1, "ahead of"), (-1, "behind")):
        if wrong := {number: sign * offset for number, offset in offsets.items() if sign * offset > _CLOCK_S}:
            span = ("up to " if len(wrong) > 1 else "") + format_duration(round(max(wrong.values())))
            lines.append(
                f"the clock of node {format_ranges(list(wrong))} is {span} {side} the init node's (ssi-timesync)"
            )
    return lines


def _runs_from_disk(root: Path, view: ClusterView, number: int) -> bool:
    """Return True if node ``number`` has booted from the root's disk: the init node, unless the HA layer serves the root."""
    if view.roles.get(number) != "init" or failover_settings.is_member(root):
        return False
    # A node that is no member knows it by the settings alone.
    return is_init_node(root) or not (root / failover_settings.SETTINGS).exists()


def _other_kernels(root: Path, view: ClusterView) -> list[str]:
    """Return a line for the nodes that run each kernel that is not chosen for them; the root's disk starts Debian's choice."""
    settings = kernel_choice.read_kernel_settings(root)
    others: dict[tuple[str, str, str], list[int]] = {}
    for node in view.cluster.nodes:
        load, chosen_version = view.loads.get(node.number), settings.of(node.number).version
        if load and chosen_version not in ("", load.kernel) and not _runs_from_disk(root, view, node.number):
            # Its boot device would start the old kernel again.
            first = "ssi-ksync, then " if localboot.read_outdated_kernel(view.cluster, node) else ""
            others.setdefault((load.kernel, chosen_version, first), []).append(node.number)
    return [
        f"node {format_ranges(numbers)} runs Linux {kernel}, chosen is {chosen_version}: "
        f"{first}ssi-shutdown --rolling -w {format_ranges(numbers)}"
        for (kernel, chosen_version, first), numbers in others.items()
    ]


def _outdated_nodes(root: Path, view: ClusterView) -> list[str]:
    """Return a line for the nodes with processes that have mapped files which an upgrade has replaced.

    A node that runs from the root's disk is left out: its kernel keeps them.
    """
    numbers = [n for n, load in sorted(view.loads.items()) if load.outdated and not _runs_from_disk(root, view, n)]
    if not numbers:
        return []
    return [
        f"node {format_ranges(numbers)} runs programs that an upgrade has replaced: reboot it (ssi-shutdown --rolling)"
    ]


def _service_address_lines(root: Path, view: ClusterView) -> list[str]:
    """Return a line if this is the running init node and the other nodes can't reach it at the service address."""
    cluster = view.cluster
    if root != Path("/") or this_node_number(root) is None or not is_init_node(root):
        return []
    if service_address.has_service_address(cluster, service_address.list_addresses(cluster)):
        return []
    return [
        f"the service address {cluster.service_address} is missing: the nodes have no root"
        " (systemctl restart openssi-service-address)"
    ]


def _cvip_lines(root: Path, view: ClusterView) -> list[str]:
    """Return a line if this running node does not serve the cluster's CVIP, and the remarks on OpenSSI's own settings."""
    cvip = view.cluster.settings.cvip
    lines = original_settings.original_lines(root, cvip)
    if not cvip or (number := this_node_number(root)) is None:
        return lines
    try:
        cvip_address.check_cvip(view.cluster)
    except Error as problem:
        return [*lines, f"the CVIP is not served: {problem}"]
    if (pool := view.cluster.settings.pool) and IPv4Address(pool[0]) <= IPv4Address(cvip) <= IPv4Address(pool[1]):
        lines.append(f"the CVIP {cvip} may be leased to a new machine: it is in the pool (ssi-create --pool)")
    if (served := cvip_state.read_cvip_state(root)) is None:
        lines.append(f"the CVIP {cvip} is not served by this node (systemctl status openssi-cvip)")
    elif served.director == number and cvip_address.find_outside_card(cvip, list_links()) is None:
        lines.append(f"the CVIP {cvip} can't be reached: no interface of this node, its director, is in its network")
    try:
        port_weights.read_cvip_settings(root)
    except Error as problem:
        lines.append(f"the CVIP {cvip} keeps its last settings: {problem}")
    return lines


def status_screen(view: ClusterView, problems: Sequence[str], *, colour: bool) -> list[str]:
    """Return the lines of the screen."""
    up = sum(state == UP for state in view.states.values())
    lines = [f"{view.cluster.name or 'cluster'}: {up} of {len(view.states)} nodes UP   {time.strftime('%F %T')}", ""]
    lines.append("node  name              state      load  cpus  memory used       up for    kernel")
    for node in view.cluster.nodes:
        lines.append(_line(view, node.number, view.loads.get(node.number), colour))
    if cvip := cvip_state.read_cvip_state(view.cluster.root):
        lines += ["", *cvip_state.state_lines(cvip)]
    lines += _pid_range_lines(view)
    lines += ["", "needs attention:", *(f"  {line}" for line in problems)] if problems else ["", "all is well"]
    rows = shutil.get_terminal_size((200, 1000)).lines
    return (
        lines
        if len(lines) < rows or not colour
        else [*lines[: rows - 2], "… (make the window larger, or ssi-status | less)"]
    )


def _pid_range_lines(view: ClusterView) -> list[str]:
    """Return a note on the nodes that have booted without their range of PIDs; they work as before, so it is no problem."""
    numbers = [number for number, load in view.loads.items() if not load.has_pid_range]
    if not numbers or not view.cluster.settings.cluster_pids:
        return []
    return ["", f"node {format_ranges(numbers)} gets cluster-wide PIDs at its next boot"]


def _line(view: ClusterView, number: int, load: Load | None, colour: bool) -> str:
    state = view.states[number]
    star = "*" if view.roles[number] == "init" else " "
    word = state.ljust(9)
    if colour and state in _COLOURS:
        word = f"\033[{_COLOURS[state]}m{word}\033[0m"
    head = f"{number:>4}{star} {view.cluster.name_of(number):<17} {word}"
    if load is None:
        return f"{head} root not responding?" if number in view.silent else head.rstrip()
    used = load.memory_mib - load.free_mib
    memory = f"{used}/{load.memory_mib} MiB"
    return f"{head} {load.level:>5}  {load.cpus:>4}  {memory:<17} {format_duration(load.uptime_s):<9} {load.kernel}"


def format_duration(seconds: int) -> str:
    """Return a time span in its two largest units, such as ``3 d 4 h``."""
    for size, unit, small, part in ((86400, "d", 3600, "h"), (3600, "h", 60, "min"), (60, "min", 1, "s")):
        if seconds >= size:
            return f"{seconds // size} {unit} {seconds % size // small} {part}"
    return f"{seconds} s"
