"""ssi-shutdown: power off or reboot the whole cluster, nodes first, the root last; or some nodes, or one after the other."""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from openssi.cluster.boot import localboot, root_disk_boot
from openssi.cluster.config import configuration
from openssi.cluster.failover import enable, failover_update, switching
from openssi.cluster.ha import failover_members, failover_settings, pacemaker, quorum
from openssi.cluster.membership import ending_nodes, node_sets, serf
from openssi.cluster.membership.cluster_view import acting_init_node
from openssi.cluster.membership.serf import DOWN, GOINGDOWN, SHUTDOWN, UP
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.commands import print_warning, root_directory
from openssi.commands.parsers import Parser, add_node_sets, make_parser
from openssi.core.errors import Error

_DOWN_S = 180.0
_UP_S = 900.0
_SERVES = "still serves the root"
_FORCE_HINT = "see ssi-failover; --force overrides"
# Past logind: without polkit it denies --check-inhibitors=no to root, too.
_FORCED = 'systemctl "$1" || systemctl start --no-block --job-mode=replace-irreversibly "$1.target"'
_STATE = "/usr/lib/openssi/set-state"
# systemctl fails, too, on a node that shuts down already, or if the shutdown ends it.
_STAY_UP = ["sh", "-c", f"systemctl is-system-running | grep -qx 'running\\|degraded' && {_STATE} {UP}"]


def _parser() -> Parser:
    parser = make_parser(
        "ssi-shutdown",
        "Power off (-h) or reboot (-r) the cluster: first the nodes, all at once, then the init node, which serves "
        "the root filesystem. With --node only these nodes; with --rolling one node after the other, the cluster stays up.",
        writes=True,
        short_help=False,  # -h halts
    )
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("-h", "--halt", action="store_true", help="power off")
    mode.add_argument("-r", "--reboot", action="store_true", help="reboot")
    mode.add_argument(
        "--rolling", action="store_true", help="reboot one node after the other; the init node only with root failover"
    )
    add_node_sets(parser, "-n", "--node")
    parser.add_argument(
        "-t",
        "--timeout",
        type=float,
        default=_DOWN_S,
        metavar="SECONDS",
        help="for the nodes to go down (default: 180)",
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="continue despite inhibitors, without nodes that are not down in time, and with -h or -r without HA nodes that root failover needs",
    )
    return parser


def main(argv: Sequence[str]) -> int:
    """Shut down in the planned order, printing each step; Error when a node does not go down or come up in time."""
    options = _parser().parse_args(argv)
    root = root_directory()
    cluster = configuration.load_cluster(root)
    try:
        first, living_numbers = acting_init_node(root), node_sets.living_nodes(cluster)
    except Error:
        if not options.force:
            raise
        # Without membership it is unknown which nodes are up.
        first, living_numbers = cluster.init_node.number, [node.number for node in cluster.nodes]
    if failover_settings.uses_failover(root):
        first = _find_server(cluster, options)
    targets: list[int] = []
    if options.nodes or options.exclude:
        targets = node_sets.choose_nodes(cluster, options.nodes, options.exclude, living_numbers)
        if not targets:
            raise Error("no node is chosen", hint="cluster -v")
    if options.rolling:
        return _roll(root, living_numbers, first, targets, options)
    steps = plan_shutdown(living_numbers, first, targets, excluding=bool(options.exclude))
    # Before it is forwarded, too: a refusal of the init node might not be seen.
    _require_no_inhibitor([number for step in steps for number in step], options)
    if configuration.this_node_number(root) != first:
        return _forward(root, first, argv, options, apart=[first] in steps and not options.dry_run)
    has_engine = [first] in steps and failover_settings.is_member(root)
    if not options.force:
        _check_plan(cluster, steps, first, living_numbers, options)
    off = has_engine and failover_settings.read_failover_settings(root) is None  # from the next start on
    if off:
        root_disk_boot.require_own_network(cluster)  # the root may have moved since
    verb = "poweroff" if options.halt else "reboot"
    if first in targets and [first] not in steps:
        print(f"node {first} stays up: it has the root of the nodes that do")
    if has_engine:
        _bring_new_settings(root, options)
    if options.dry_run:
        print("\n".join(f"{verb} {remote_commands.format_ranges(step)}" for step in steps))
        return 0
    force = options.force or has_engine
    if has_engine:
        for line in pacemaker.end_takeovers(living_numbers):
            print_warning(line)
        if off:
            root_disk_boot.put_grub_back(root)  # at once: the power may fail
            switching.release_first_node(cluster, print_warning)
    end = time.monotonic() + options.timeout
    for step in steps:
        if step == [first]:
            ending = set(living_numbers)
            with suppress(Error):  # --force works without membership
                ending |= ending_nodes.list_ending_nodes(root)
            _wait_for_kernels(cluster, ending - {first}, end, force=True)
            if off:
                enable.finish_removal(root)
        _step(root, step, verb, first, limit=options.timeout, force=force, rolling=False)
    if options.halt and [first] not in steps:
        _wait_for_kernels(cluster, set(targets) - {first}, end, force=force)
    return 0


def _bring_new_settings(root: Path, options: argparse.Namespace) -> None:
    if options.reboot:
        failover_update.apply_deferred_update(root, print, print_warning, dry=options.dry_run, force=options.force)


def _forward(root: Path, first: int, argv: Sequence[str], options: argparse.Namespace, *, apart: bool) -> int:
    """Run the command on the init node ``first``; ``apart`` from the connection, which ends with this node."""
    start = []
    if apart:
        remote_commands.ask_node(first, ["ssi-shutdown", "--dry-run", *argv])  # nobody would see a later refusal
        _bring_new_settings(root, options)
        start = ["systemd-run", "--collect", "--unit", "ssi-shutdown"]
    return remote_commands.forward_command(first, [*start, "ssi-shutdown", *argv])


def _find_server(cluster: configuration.Cluster, options: argparse.Namespace) -> int:
    """Return the node that serves the root with root failover. After a move, the former one keeps the init role for a while."""
    root, own = cluster.root, configuration.this_node_number(cluster.root)
    end = time.monotonic() + options.timeout
    while own and failover_settings.is_member(root):
        if (root / failover_settings.SERVED_HERE).exists():
            return own
        if cluster.init_node.number != own:
            break
        if time.monotonic() >= end:
            if options.force:
                break
            raise Error(f"node {own}: is the init node, but does not serve the root", hint=_FORCE_HINT)
        time.sleep(0.5)
    return cluster.init_node.number


def _require_no_inhibitor(numbers: Sequence[int], options: argparse.Namespace) -> None:
    if not options.force and not options.dry_run:
        ending_nodes.require_no_inhibitor(numbers, options.timeout / 6)


def _check_plan(
    cluster: configuration.Cluster, steps: list[list[int]], first: int, living: list[int], options: argparse.Namespace
) -> None:
    """Raise Error for what only --force goes on with; this node is the init node ``first``."""
    root = cluster.root
    if [first] not in steps:
        if failover_settings.is_member(root):
            quorum.require_majority_without(root, steps[0], _FORCE_HINT)
    elif not pacemaker.have_takeovers_ended():
        if options.reboot:
            failover_members.require_members_for_start(cluster, living)
            _require_boot_devices(cluster, living, first)
        if failover_settings.is_member(root):
            quorum.require_voters_among(root, living, options.timeout)


def _require_boot_devices(cluster: configuration.Cluster, living: Sequence[int], first: int) -> None:
    """Raise Error if root failover begins, changes or ends with this restart, and one of the ``living`` nodes would start as before."""
    root = cluster.root
    switches, runs = failover_settings.awaits_restart(root), failover_settings.is_member(root)
    if switches and not runs and root_disk_boot.is_grub_in_place(root):
        raise Error(root_disk_boot.STILL_STARTS, hint="ssi-failover update; --force overrides")
    old = [n for n in cluster.nodes if n.number in living and localboot.has_unfinished_update(cluster, n)]
    if old and (switches or (runs and failover_members.awaits_other_settings(root, first))):
        with failover_settings.lock_members(root):  # the update may still run, for a node that has just come up
            if failed := [node.number for node in old if localboot.has_unfinished_update(cluster, node)]:
                hint = "ssi-ksync; --force overrides"
                raise Error(f"node {failed[0]}: the last update of its boot device did not finish", hint=hint)


def plan_shutdown(
    living: Sequence[int], first: int, chosen: Sequence[int], *, excluding: bool = False
) -> list[list[int]]:
    """Return the steps: lists of nodes that go together. The init node ``first`` goes last, and only if all others do.

    Otherwise it is an Error to choose it, unless the choice is made by ``excluding`` nodes: then it stays up, too.
    """
    numbers = _require_living(living, chosen)
    others = [number for number in numbers if number != first]
    if first in numbers and (staying := sorted(set(living) - set(numbers))):
        if excluding and others:
            return [others]
        raise Error(
            f"node {first} has the root of node {remote_commands.format_ranges(staying)}: it goes last",
            hint="ssi-shutdown without --node takes all down in order; systemctl reboot on it makes the others wait for it",
        )
    return [step for step in (others, [first] if first in numbers else []) if step]


def plan_rolling(
    living: Sequence[int], first: int, chosen: Sequence[int], own: int | None, *, movable: bool
) -> list[int]:
    """Return the nodes in the order of a rolling reboot; the init node ``first`` is among them if the root is ``movable``.

    It follows the others. The node ``own``, on which the command runs, is the very last: the command ends with it.
    """
    numbers = [number for number in _require_living(living, chosen) if movable or number != first]
    if chosen and not numbers:
        raise Error(
            f"node {first} has the root, and without root failover no other node can take it",
            hint="systemctl reboot on it makes the others wait for it",
        )
    return sorted(numbers, key=lambda number: (number == own, number == first))


def _require_living(living: Sequence[int], chosen: Sequence[int]) -> list[int]:
    """Return the nodes ``chosen``, or all ``living`` ones without a choice; Error when one is not up."""
    if missing := sorted(set(chosen) - set(living)):
        raise Error(f"node {remote_commands.format_ranges(missing)}: not up", hint="cluster -v")
    return sorted(chosen or living)


def _roll(root: Path, living: Sequence[int], first: int, chosen: Sequence[int], options: argparse.Namespace) -> int:
    """Reboot one node after the other, from this node: a connection to the init node would end when either of them goes."""
    own = configuration.this_node_number(root)
    failover_members.require_no_pending_end(root)
    movable = failover_settings.uses_failover(root)
    if movable and own == first and not failover_settings.is_member(root):
        raise Error("root failover is enabled, which needs a restart of the whole cluster", hint="ssi-shutdown -r")
    if movable and failover_members.awaits_other_settings(root, first):
        raise Error(failover_members.PENDING_SETTINGS, hint="ssi-shutdown -r")
    numbers = plan_rolling(living, first, chosen, own, movable=movable)
    _require_no_inhibitor(numbers, options)
    for number in numbers:
        if options.dry_run:
            print(f"move the root, reboot {number}" if movable and number == first else f"reboot {number}")
            continue
        _require_no_inhibitor([number], options)
        if movable:
            _release_member(root, number)
        _step(root, [number], "reboot", own, limit=options.timeout, force=options.force, rolling=True)
    return 0


def _release_member(root: Path, number: int) -> None:
    """Wait until root failover can do without node ``number``, and move the root away from it; Error when it cannot."""
    end = time.monotonic() + _UP_S
    announced = ""
    moved = False
    while True:
        reason = _find_reason_to_wait(root, number)
        if not reason:
            return
        if reason == _SERVES:
            if moved:
                raise Error(f"node {number}: {_SERVES}", hint="ssi-failover")
            print(remote_commands.ask_node(number, ["ssi-failover", "move"])[-1], flush=True)
            moved = True
            continue
        if time.monotonic() >= end:
            raise Error(f"node {number}: not rebooted: {reason}", hint="ssi-failover")
        if reason != announced:
            print(f"node {number}: waiting: {reason}", flush=True)
            announced = reason
        time.sleep(2)


def _find_reason_to_wait(root: Path, number: int) -> str:
    """Return why root failover needs node ``number`` now, _SERVES if only for the root, or an empty text."""
    try:
        first = acting_init_node(root)
        report = json.loads(remote_commands.ask_node(first, ["ssi-failover", "--json"])[-1])
        ending = ending_nodes.list_ending_nodes(root)  # --force has gone on without them
    except Error as problem:  # as while the engine elects its leader, or moves the root
        return problem.message
    if not report["on"]:
        raise Error(failover_members.PENDING_END, hint="ssi-shutdown -r")
    members = {member["number"]: member for member in report["members"]}
    if number not in members:
        return ""
    # Without the majority all members reset themselves.
    if absent := [n for n, member in members.items() if n != number and (n in ending or not member["online"])]:
        return f"node {remote_commands.format_ranges(absent)} does not vote"
    if report["witness-votes"] is False:
        return "the witness does not vote"
    if members[number]["serves"]:
        return "the other DRBD replica is not up to date" if report["other-copy"] else _SERVES
    return "it is still the init node" if first == number else ""


def _step(
    root: Path, numbers: list[int], verb: str, own: int | None, *, limit: float, force: bool, rolling: bool
) -> None:
    """Take ``numbers`` down together and wait until they are; in a rolling reboot until they are up again. This is node ``own``.

    A node that does not go down within ``limit`` seconds is an Error, or with ``force`` a line; this node is not gone on without.
    """
    print(f"node {remote_commands.format_ranges(numbers)}: {verb}", flush=True)
    started = time.monotonic()
    # A node that hangs answers nothing: these calls take a third of the time at most.
    parallel_commands.run_on_nodes(numbers, [_STATE, SHUTDOWN], timeout=limit / 6)
    command = ["sh", "-c", _FORCED, "sh", verb] if force else ["systemctl", verb]
    try:
        answers = parallel_commands.run_on_nodes(numbers, command, timeout=limit / 6)
        # the connection may end before the answer comes
        if refusals := [answer for answer in answers if answer.status not in (0, remote_commands.UNREACHED)]:
            parallel_commands.run_on_nodes([answer.number for answer in refusals], _STAY_UP, timeout=limit / 6)
            text = refusals[0].output.decode(errors="replace").strip()
            raise Error(f"node {refusals[0].number}: systemctl {verb}: exit status {refusals[0].status}: {text}")
        if own in numbers:
            return  # this process goes with its node
        _wait(root, numbers, lambda word: word in (DOWN, serf.UCLEANUP), limit, "down", started)
    except Error as problem:
        if not force or own in numbers:
            raise
        print(f"{problem.message}: continuing without it", flush=True)
        return
    print(f"node {remote_commands.format_ranges(numbers)}: down after {time.monotonic() - started:.0f} s", flush=True)
    if rolling:
        _wait(root, numbers, lambda word: word == UP, limit + _UP_S, "up again", started)
        print(
            f"node {remote_commands.format_ranges(numbers)}: up again after {time.monotonic() - started:.0f} s",
            flush=True,
        )


def _wait_for_kernels(cluster: configuration.Cluster, numbers: set[int], end: float, *, force: bool) -> None:
    """Wait for nodes that are DOWN; one that still runs at the monotonic time ``end`` is an Error, or with ``force`` a line."""
    nodes = [node for node in cluster.nodes if node.number in numbers]
    if late := ending_nodes.wait_for_kernels(cluster.root, nodes, end):
        message = f"node {remote_commands.format_ranges(late)}: still runs"
        if not force:
            raise Error(message, hint="it is DOWN, but its address answers: look at its console")
        print(f"{message}: continuing without it", flush=True)


def _wait(
    root: Path, numbers: list[int], reached: Callable[[str], bool], seconds: float, word: str, started: float
) -> None:
    while True:
        members = serf.read_members(root)
        late_numbers = [n for n in numbers if not reached(members[n].state if n in members else DOWN)]
        if not late_numbers:
            return
        rest = seconds - (time.monotonic() - started)
        if rest <= 0:
            break
        time.sleep(min(rest, 0.5))
    raise Error(
        f"node {remote_commands.format_ranges(late_numbers)}: not {word} after {seconds:.0f} s",
        hint=f"states other than {GOINGDOWN}: cluster -v; the rest of the cluster was left as it is; --force overrides",
    )
