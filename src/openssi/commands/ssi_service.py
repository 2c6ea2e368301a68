"""ssi-service: print and change the policy that says which services run on which nodes."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from pathlib import Path

from openssi.cluster.cdsl import cdsl
from openssi.cluster.config import configuration, services
from openssi.cluster.ha import failover_settings
from openssi.cluster.membership import node_sets, serf
from openssi.cluster.provision import dry_runs
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.cluster.state import open_files, service_state, splitting
from openssi.commands import print_warning, root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import prompt, run
from openssi.core.errors import Error
from openssi.core.text import edited_files
from openssi.core.text.unified_diff import text_difference
from openssi.cvip import port_weights

_NO_RULE = "only where systemd has it enabled on the init node"
_SCOPE = "every|init|once|none|NODE[,NODE...]"


def _parser() -> Parser:
    parser = make_parser(
        "ssi-service",
        "Print or change which services run where: on every node, on the init node, once per cluster, on none, "
        "or on a set of nodes such as 2-5,9. Or drain nodes: they get no new connections to the cluster virtual IP.",
        reports=True,
        writes=True,
    )
    parser.add_argument("--now", action="store_true", help="start or stop the unit on the nodes at once")
    state = parser.add_mutually_exclusive_group()
    state.add_argument(
        "--split-state", action="store_true", help="give each node its own copy of what the unit writes, without asking"
    )
    state.add_argument("--share-state", action="store_true", help="leave what the unit writes shared, without asking")
    parser.add_argument(
        "-x", "--exclude", metavar="NODE", action="append", default=[],
        help="with set, drain and undrain: not these nodes; may be repeated",
    )  # fmt: skip
    parser.add_argument(
        "action", nargs="?", choices=("list", "set", "reset", "drain", "undrain"), default="list", help="default: list"
    )
    parser.add_argument(
        "unit", metavar="UNIT", nargs="?", help="cron, cron.service, backup.timer …; for drain and undrain the nodes"
    )
    parser.add_argument("scope", metavar=_SCOPE, nargs="?", help="where the unit runs")
    return parser


def main(argv: Sequence[str]) -> int:
    """List the policy, or set or reset the line of one unit; ``--now`` starts and stops the unit accordingly."""
    parser = _parser()
    options = parser.parse_intermixed_args(argv)
    root = root_directory()
    if options.exclude and (options.action in ("list", "reset") or options.scope in ("init", "once", "none")):
        parser.error("--exclude: expected drain, undrain, or set with every or with nodes")
    if (options.split_state or options.share_state) and (
        options.action != "set" or options.scope in ("init", "once", "none")
    ):
        parser.error("--split-state, --share-state: expected set with every or with nodes")
    if options.action == "list":
        if options.scope is not None or options.now:
            parser.error("list: expected at most a UNIT, and no --now")
        return _list_rules(root, options.unit, as_json=options.json)
    if options.action in ("drain", "undrain"):
        if options.unit is None or options.scope is not None or options.now:
            parser.error(f"{options.action}: expected a node or a set of nodes alone")
        return _drain_nodes(
            root, options.unit, options.exclude, drained=options.action == "drain", dry_run=options.dry_run
        )
    if options.unit is None or (options.action == "set") == (options.scope is None):
        parser.error(f"{options.action}: expected UNIT{' and its scope' if options.action == 'set' else ' alone'}")
    name = services.check_unit(options.unit)
    scope = _scope(root, options.scope, options.exclude) if options.action == "set" else None
    places = [] if options.share_state else _find_shared_state(root, name, scope)
    if options.dry_run:
        _print_difference(root, name, scope, now=options.now)
        for place in places:
            print(f"~ {place} (a copy for each node{'' if options.split_state else ', with --split-state'})")
        _warn_of_missing_unit(root, name, scope)
        return 0
    if places and (options.split_state or _ask_to_split(name, places)):
        splitting.split_service_state(root, name, places, print)
    with configuration.lock_cluster(root):
        services.change_rule(root, name, scope)
    rule = services.load_services(root).get(name)
    print(f"{name}: {rule.scope if rule else _NO_RULE}")
    _warn_of_missing_unit(root, name, scope)
    if options.now:
        return apply_rule(root, name, rule)
    print("The nodes follow when they boot next; with --now at once.")
    _warn_of_running_unit(root, name, rule)
    return 0


def _find_shared_state(root: Path, name: str, scope: str | None) -> list[Path]:
    """Return what the instances of the unit would write together under ``scope``; Error if the rules are faulty."""
    if not scope or not (scope == "every" or ":" in scope) or not cdsl.list_node_numbers(root):
        return []
    services.load_services(root)  # before anything is stopped
    return service_state.find_shared_state(root, name, open_files.collect_open_files(root)[0])


def _ask_to_split(name: str, places: Sequence[Path]) -> bool:
    """Return the administrator's answer; without a terminal warn and return False."""
    listing = ", ".join(open_files.printable(str(place)) for place in places)
    danger = f"{name} writes {listing}, which all nodes share: its instances overwrite each other's files"
    if not prompt.at_console():
        print_warning(f"{danger} (--split-state gives each node its own copy; --share-state ends this warning)")
        return False
    print(f"{danger}.")
    return prompt.Console().yes("Stop it for a moment, and give each node its own copy?", default=True)


def _drain_nodes(root: Path, text: str, excluded: Sequence[str], *, drained: bool, dry_run: bool) -> int:
    """Take the nodes of the set ``text``, less ``excluded``, out of the pools of the CVIP, or put them back."""
    numbers = node_sets.choose_nodes(configuration.load_cluster(root), [text], excluded, [])
    if dry_run:
        before = port_weights.read_cvip_settings(root)
        after = before.with_drained(numbers, drained=drained)
        print("\n".join(dry_runs.settings_difference(root, port_weights.FILE, after.text) or ["nothing changes"]))
        return 0
    with configuration.lock_cluster(root):
        settings = port_weights.read_cvip_settings(root)
        port_weights.write_cvip_settings(root, settings.with_drained(numbers, drained=drained))
    effect = "no new connections to the CVIP; open ones continue" if drained else "connections to the CVIP again"
    for number in numbers:
        print(f"node {number} gets {effect}")
    return 0


def _scope(root: Path, text: str, excluded: Sequence[str]) -> str:
    """Return ``text``, a word or a set of nodes, less ``excluded``, as the policy has it; Error when it is neither."""
    if text == "init" and failover_settings.uses_failover(root):
        raise Error("scope 'init': with root failover the unit would run on no node", hint="once: it follows the root")
    if not excluded and (text in services.WORDS or not configuration.cluster_exists(root)):
        return services.check_scope(text)
    cluster = configuration.load_cluster(root)
    try:
        numbers = [node.number for node in cluster.nodes] if text == "every" else node_sets.find_nodes(cluster, text)
    except Error as problem:
        words = ", ".join(services.WORDS)
        raise Error(f"scope '{text}': expected {words} or nodes: {problem.message}", hint=problem.hint) from None
    numbers = node_sets.choose_nodes(cluster, [], excluded, numbers)
    if not numbers:
        raise Error(f"scope '{text}': no node is in it", hint="none: the unit runs nowhere")
    return ":".join(map(str, numbers))


def _print_difference(root: Path, name: str, scope: str | None, *, now: bool) -> None:
    """Print how the administrator's file changes, and with ``now`` the command on each node."""
    path = root / services.OWN
    text = edited_files.read_edited_text(path) if path.exists() else None
    services.parse_services(text or "", f"/{services.OWN}", root)
    new = services.put_rule(text or "", name, scope)
    print("\n".join(text_difference(services.OWN, text, new) or ["nothing changes"]))
    if now:
        rule = (
            services.ServiceRule(name, scope, f"/{services.OWN}")
            if scope
            else services.load_shipped_services(root).get(name)
        )
        for number, verb in service_actions(root, name, rule):
            print(f"! onnode {number} systemctl {verb} {name}")


def _list_rules(root: Path, only: str | None, *, as_json: bool) -> int:
    """Print unit and scope of each rule, or of ``only`` one; Error when that has none."""
    rules = services.load_services(root)
    if only is not None:
        name = services.check_unit(only)
        if name not in rules:
            raise Error(f"{name}: no rule; it runs {_NO_RULE}", hint=f"ssi-service set {name} SCOPE")
        rules = {name: rules[name]}
    if as_json:
        records = [{"unit": name, "scope": rule.scope, "file": rule.source} for name, rule in rules.items()]
        print(json.dumps(records))
        return 0
    width = max((len(name) for name in rules), default=0)
    for name, rule in rules.items():
        mark = "" if rule.source.endswith(services.SHIPPED) else "  (set here)"
        print(f"{name.ljust(width)}  {rule.scope}{mark}")
    return 0


def service_actions(root: Path, name: str, rule: services.ServiceRule | None) -> list[tuple[int, str]]:
    """Return for each node that is up its number and ``stop`` or ``start``, all stops first; Error when no node is up."""
    living_numbers = node_sets.living_nodes(configuration.load_cluster(root))
    members = serf.read_members(root)
    if not living_numbers:
        raise Error("no node is up", hint="cluster -v")
    actions = []
    for number in living_numbers:
        init = members[number].role == "init"
        runs = rule.runs_on(number, init=init) if rule else init and services.is_enabled(root, name)
        actions.append((number, "start" if runs else "stop"))
    return sorted(actions, key=lambda action: (action[1] == "start", action[0]))


def apply_rule(root: Path, name: str, rule: services.ServiceRule | None) -> int:
    """Stop the unit, then start it, on the nodes that are up, after they have read the policy; 1 when one could not.

    If a node cannot stop it, no node starts it: a service that runs twice may destroy its data.
    """
    actions = service_actions(root, name, rule)
    starting = [number for number, verb in actions if verb == "start"]
    failed = [number for number, verb in actions if verb == "stop" and not _run_systemctl(number, verb, name)]
    if failed and starting:
        where = remote_commands.format_ranges(failed)
        print(f"ssi-service: {name} is not started: it may still run on node {where}", file=sys.stderr)
        return 1
    failed += [number for number in starting if not _run_systemctl(number, "start", name)]
    return 1 if failed else 0


def _run_systemctl(number: int, verb: str, name: str) -> bool:
    """Let node ``number`` read the policy, and start or stop the unit; print why it could not and return False."""
    steps = [["systemctl", "daemon-reload"], ["systemctl", verb, name]]
    # By the new policy it may be masked there, and a masked unit ends without its ExecStop=.
    for words in steps if verb == "start" else reversed(steps):
        answer = remote_commands.run_on_node(number, words, timeout=run.PATIENCE_S)
        if answer.status != 0:
            text = " ".join(answer.output.decode(errors="replace").split())
            print(f"ssi-service: node {number}: {text}", file=sys.stderr)
            return False
    return True


def _warn_of_missing_unit(root: Path, name: str, scope: str | None) -> None:
    if scope and not services.is_installed(root, name):  # no error: a rule may come before its package
        print_warning(
            f"{name}: no unit file is installed, nor an executable init script (if it is misspelt: ssi-service reset {name})"
        )


def _warn_of_running_unit(root: Path, name: str, rule: services.ServiceRule | None) -> None:
    """Print a warning if the unit is active on nodes that lose it: one that boots before them starts it beside them."""
    has_membership = configuration.cluster_exists(root) and (root / serf.MEMBERS).exists()
    if not has_membership or not node_sets.living_nodes(configuration.load_cluster(root)):
        return
    losing = [number for number, verb in service_actions(root, name, rule) if verb == "stop"]
    answers = parallel_commands.run_on_nodes(
        losing, ["systemctl", "is-active", "--quiet", name], timeout=run.PATIENCE_S
    )
    running = [answer.number for answer in answers if answer.status == 0]
    if running:
        where = remote_commands.format_ranges(running)
        print(
            f"warning: {name} runs on node {where} until that boots, even if another node starts it earlier (--now stops it first)"
        )
