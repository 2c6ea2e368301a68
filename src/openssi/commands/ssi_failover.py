"""ssi-failover: let another node take over the root when the one that serves it fails; print who serves it, and move it."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import (
    drbd,
    drbd_metadata,
    drill_report,
    failover_state,
    fence_trial,
    switch_on,
    switching,
)
from openssi.cluster.ha import failover_members, failover_settings, pacemaker, quorum
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.cluster.remote import remote_commands
from openssi.commands import print_warning, root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import prompt, run
from openssi.core.errors import Error
from openssi.core.network.network_links import parse_links
from openssi.cvip.cvip_address import find_outside_card

_OF_A_NODE = ("standby", "unstandby", "test", "discard")
_CONVERSIONS = {"convert": drbd_metadata.convert_root, "unconvert": drbd_metadata.unconvert_root}


def _parser() -> Parser:
    parser = make_parser(
        "ssi-failover",
        "Manage root failover: another node takes over the root filesystem when its server fails.",
        reports=True,
        writes=True,
        asks=True,
    )
    parser.add_argument(
        "--boot",
        metavar="NODE:DEVICE",
        action="append",
        default=[],
        help="with on, for each HA node: an empty disk, or a partition, that it is to boot from; the roles follow from who sees the root",
    )
    parser.add_argument(
        "--witness",
        metavar="NODE",
        action="append",
        help="with on: a quorum-only node, which votes but cannot serve the root filesystem",
    )
    parser.add_argument(
        "--witness-host",
        metavar="ADDRESS",
        help="with on: a quorum device outside the cluster, for an even number of HA nodes",
    )
    parser.add_argument(
        "--copy",
        metavar="[POINT=]NODE:DISK[:METADATA]",
        action="append",
        default=[],
        help="with on: a DRBD replica of the root filesystem, or of the one on POINT; "
        "with --boot, that of the first node's root is implied; later: a replacement disk",
    )
    parser.add_argument("--token-ms", metavar="MS", type=int, help="with on: Corosync's token timeout (default: 2300)")
    parser.add_argument("--watchdog-s", metavar="S", type=int, help="with on: the watchdog's timeout (default: 5)")
    drills = parser.add_mutually_exclusive_group()
    drills.add_argument(
        "--all",
        action="store_true",
        help="with test: move the root to each node that can serve it, and fence each HA node",
    )
    drills.add_argument(
        "--finish", action="store_true", help="with test: complete the last test --all, and print its table"
    )
    parser.add_argument(
        "--reserve-disk",
        action="store_true",
        help="with on: fence by SCSI-3 reservations; with test, before on: test those instead of a reset",
    )
    parser.add_argument(
        "--i-have-switched-it-off",
        metavar="NODE",
        dest="switched_off",
        help="with takeover: manually fence the lost node of a two-node cluster; if it still runs, data is destroyed",
    )
    parser.add_argument(
        "action",
        nargs="?",
        choices=("status", "on", "off", "update", "move", *_OF_A_NODE, "takeover", *_CONVERSIONS),
        default="status",
        help="default: status; update: after a change of /cluster/etc/failover.toml or of the nodes; "
        "discard: resolve a split brain by overwriting a node's DRBD replica; "
        "convert: free space for DRBD's metadata in the root partition",
    )
    parser.add_argument(
        "node",
        metavar="NODE",
        nargs="?",
        help="with move: the target (default: any eligible node); with standby, unstandby, test and discard: the node",
    )
    return parser


def _parse_options(argv: Sequence[str]) -> argparse.Namespace:
    parser = _parser()
    options = parser.parse_args(argv)
    if bool(options.switched_off) != (options.action == "takeover"):
        parser.error("expected takeover --i-have-switched-it-off NODE")
    if options.node and options.action not in ("move", *_OF_A_NODE):
        parser.error(f"{options.action}: expected no more arguments")
    drills = options.all or options.finish
    if drills and (options.action != "test" or options.node or options.reserve_disk):
        parser.error("--all, --finish: expected the action test, without a node")
    if not (options.node or drills) and options.action in _OF_A_NODE:
        parser.error(f"{options.action}: expected a node")
    if (options.witness or options.witness_host or options.copy) and options.action != "on":
        parser.error("--witness, --witness-host, --copy: expected the action on")
    if (options.boot or (options.token_ms, options.watchdog_s) != (None, None)) and options.action != "on":
        parser.error("--boot, --token-ms, --watchdog-s: expected the action on")
    if options.reserve_disk and (options.copy or options.action not in ("on", "test")):
        parser.error("--reserve-disk: expected the action test, or on without --copy")
    return options


def main(argv: Sequence[str]) -> int:
    """Print the state, or change it; return 1 when status finds no node that serves the root."""
    options = _parse_options(argv)
    root = root_directory()
    if options.action in _CONVERSIONS:
        _CONVERSIONS[options.action](root, print, dry=options.dry_run)
        return 0
    first = configuration.load_cluster(root).init_node.number
    switches = options.action == "off" or (options.action == "on" and not (root / failover_settings.SETTINGS).exists())
    # Only the init node knows whether the engine serves the root: others boot without it, or wait for the restart with it.
    if (switches or options.copy) and configuration.this_node_number(root) not in (None, first):
        if options.boot and not options.dry_run:
            raise Error("--boot: resets the other HA nodes, and would end this login", hint=f"type it on node {first}")
        return remote_commands.forward_command(first, ["ssi-failover", *argv])
    writes = options.action in ("on", "off", "update") and not options.dry_run
    # A lost login must not leave a node switched off, or root failover half on.
    with run.interrupted_by_signals():
        if options.boot:
            confirm = partial(_is_confirmed, "Enable root failover", options, "nothing is changed without --yes")
            return switch_on.set_up_failover(root, _read_request(options), _make_report(), confirm)
        if options.all or options.finish:
            return _drill(root, options)
        with failover_settings.lock_members(root, dry=not writes):
            return _answer(configuration.load_cluster(root), options)


def _answer(cluster: Cluster, options: argparse.Namespace) -> int:
    root = cluster.root
    settings = failover_settings.read_failover_settings(root)
    if options.action == "on" or (options.action == "update" and settings):
        switch_on.apply_request(cluster, settings, _read_request(options), _make_report())
        return 0
    if options.action == "takeover":
        print(pacemaker.confirm_switched_off(root, cluster.find(options.switched_off).number, dry=options.dry_run))
        return 0
    # After off, the engine serves the root until the restart.
    if options.action in ("move", "standby", "unstandby") and (settings or failover_settings.is_member(root)):
        return _place_root(cluster, settings, options)
    if settings is None:
        return _answer_while_off(cluster, options)
    return _answer_while_on(cluster, settings, options)


def _answer_while_on(cluster: Cluster, settings: FailoverSettings, options: argparse.Namespace) -> int:
    match options.action:
        case "off":
            switching.switch_off(cluster, print, print_warning, dry=options.dry_run)
            return 0
        case "discard":
            return _discard(cluster, settings, options)
        case "test" if options.reserve_disk:
            raise Error(
                "--reserve-disk: root failover is already enabled", hint="without it, test uses the configured fencing"
            )
        case "test":
            _test_fence(cluster, settings, options)
            return 0
    return _print_state(cluster, settings, as_json=options.json)


def _test_fence(cluster: Cluster, settings: FailoverSettings, options: argparse.Namespace) -> None:
    node = cluster.find(options.node)
    if node in failover_settings.list_fenced_by_hand(cluster, settings):
        raise Error(f"node {node.number}: {failover_settings.BY_HAND}", hint="see ha-fencing in the manual")
    _require_layer(cluster)
    quorum.require_majority_without(cluster.root, [node.number], "ssi-failover")
    if options.json:
        seconds = fence_trial.time_engine_fence(cluster, node.number, print_warning, dry=options.dry_run)
        print(json.dumps({"node": node.number, "fenced-s": seconds and round(seconds, 1)}))
    else:
        print(fence_trial.try_engine_fence(cluster, node.number, print_warning, dry=options.dry_run))


def _answer_while_off(cluster: Cluster, options: argparse.Namespace) -> int:
    if options.reserve_disk:
        print(fence_trial.try_reservations(cluster, cluster.find(options.node).number, dry=options.dry_run))
    elif options.action == "test":
        fence_trial.try_fence(cluster, cluster.find(options.node).number, print, print_warning, dry=options.dry_run)
    elif options.action in ("move", "update", *_OF_A_NODE):
        raise Error(f"{options.action}: root failover is disabled", hint=failover_members.format_on_line(cluster))
    elif options.json:
        print(json.dumps({"on": False}))
    elif failover_settings.is_member(cluster.root):
        print("root failover ends with the next restart of the cluster: ssi-shutdown -r")
    else:
        print(f"root failover is disabled: {failover_members.format_on_line(cluster)}")
    return 0


def _place_root(cluster: Cluster, settings: FailoverSettings | None, options: argparse.Namespace) -> int:
    node = cluster.find(options.node) if options.node else None
    move, standby = options.action == "move", options.action == "standby"
    if settings and settings.copies and (move or (standby and node == cluster.init_node)):
        _require_other_copy(cluster)
    if node is None or move:
        print(pacemaker.move_root(cluster.root_capable, node, dry=options.dry_run))
    else:
        print(pacemaker.set_standby(cluster.root_capable, node, standby, dry=options.dry_run))
    if not options.dry_run:
        sys.stdout.flush()
        for line in pacemaker.await_former_init_node(cluster.root):
            print_warning(line)
    return 0


def _discard(cluster: Cluster, settings: FailoverSettings, options: argparse.Namespace) -> int:
    number = cluster.find(options.node).number
    loss = drbd.describe_discard(settings, number)
    if options.dry_run:
        print(f"would be: {loss}")
        return 0
    print(loss, flush=True)
    question, hint = (
        f"Overwrite the DRBD replicas on node {number}",
        "save what you need first: see ha-recovery in the manual",
    )
    if not _is_confirmed(question, options, "nothing is discarded without --yes", hint):
        return 1
    with failover_settings.lock_members(cluster.root):  # not before: the answer may take hours
        if failover_settings.read_failover_settings(cluster.root) != settings:
            raise Error(
                f"/{failover_settings.SETTINGS}: has changed meanwhile, so nothing is discarded",
                hint=f"run it again: ssi-failover discard {number}",
            )
        drbd.discard_copies(cluster, number)
    print(f"DRBD is resyncing the replica on node {number}; ssi-failover shows the progress")
    return 0


def _require_other_copy(cluster: Cluster) -> None:
    if other := drbd.query_other_copy(cluster.init_node.number):
        raise Error(f"the other DRBD replica cannot become Primary: {other}", hint="see ha-recovery in the manual")


def _require_layer(cluster: Cluster) -> None:
    if failover_settings.is_member(cluster.root):
        return
    if configuration.is_init_node(cluster.root):
        raise Error("root failover is enabled, and begins with the next restart of the cluster", hint="ssi-shutdown -r")
    raise Error("this node did not boot with the HA runtime", hint=f"ask on node {cluster.init_node.number}")


def _print_state(cluster: Cluster, settings: FailoverSettings, *, as_json: bool) -> int:
    _require_layer(cluster)
    state = failover_state.query_failover_state(settings)
    status = 0 if state.server else 1
    if as_json:
        record = {"on": True, "members": [vars(member) for member in state.members]}
        more = {"other-copy": state.other_copy or None, "witness-votes": state.witness_votes}
        print(json.dumps(record | more | {"warnings": failover_state.collect_failover_warnings(cluster, state)}))
        return status
    for member in state.members:
        ready = "on standby" if member.standby else "banned: see crm_mon -1L" if member.banned else "ready"
        words = "serves the root" if member.serves else ready if member.online else "down"
        able = member.number in cluster.root_capable
        print(f"node {member.number}: {words}{'' if able else ' (votes only)'}")
    if settings.witness_host:
        print(f"witness {settings.witness_host}: {'votes' if state.witness_votes else 'does not answer'}")
    for line in failover_state.list_failover_warnings(cluster, state):
        print_warning(line)
    return status


def _read_request(options: argparse.Namespace) -> switch_on.OnRequest:
    return switch_on.OnRequest(
        boots=options.boot,
        copies=options.copy,
        witnesses=options.witness or (),
        witness_host=options.witness_host,
        reserve_disk=options.reserve_disk,
        token_ms=options.token_ms,
        watchdog_s=options.watchdog_s,
        yes=options.yes,
        dry=options.dry_run,
    )


def _make_report() -> switch_on.OnReport:
    return switch_on.OnReport(partial(print, flush=True), print_warning, _list_missing_cards)


def _is_confirmed(question: str, options: argparse.Namespace, refusal: str, hint: str = "") -> bool:
    """Return True with --yes, or the answer at a console; without one, raise Error with ``refusal``."""
    if not options.yes and not prompt.at_console():
        raise Error(refusal, hint=hint)
    return bool(options.yes) or prompt.Console().yes(question, default=False)


def _drill(root: Path, options: argparse.Namespace) -> int:
    confirm = partial(_is_confirmed, "Begin", options, "no node is reset without --yes")
    show = partial(print, flush=True)
    say = partial(print, file=sys.stderr) if options.json else show
    return drill_report.conduct_drill(
        root, confirm, show, say, is_new=options.all, as_json=options.json, dry=options.dry_run
    )


def _list_missing_cards(cluster: Cluster) -> Iterator[str]:
    """Yield a line for each node that may take the root, but cannot answer for the CVIP, which follows the root."""
    if not (cvip := cluster.settings.cvip):
        return
    for number in cluster.root_capable:
        listing = "".join(remote_commands.ask_node(number, ["ip", "-json", "address"]))
        if find_outside_card(cvip, parse_links(listing.encode())) is None:
            yield (
                f"node {number}: has no interface in the network of the CVIP {cvip}: "
                "the CVIP is gone while it serves the root (see README.CVIP)"
            )
