"""A node's fence is tried: before root failover is on its management board or its watchdog resets it, and afterwards the engine."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Mapping

from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import enable, watchdogs
from openssi.cluster.ha import bmc, engine_members, failover_settings, pacemaker
from openssi.cluster.ha.failover_settings import IN_LAYER
from openssi.cluster.membership import node_sets, serf
from openssi.cluster.remote import remote_commands
from openssi.core import run
from openssi.core.errors import Error

_NOTICED_S = 150.0  # until a watchdog of up to 60 s has reset a node, and membership has surely missed it
_LOST_S = 150.0  # corosync takes a node for lost after 2.2 tokens, of up to 60 s
_BOOT_S = 1200.0
_FENCE_S = 300
_TIMED_OUT = 124  # timeout(1)
_BOARD_HINT = f"/{bmc.BOARDS}: may its user control power, and is it this node's BMC?"
_WATCHDOG_S = failover_settings.FailoverSettings.watchdog_s


def try_fence(
    cluster: Cluster, number: int, say: Callable[[str], None], warn: Callable[[str], None], *, dry: bool = False
) -> None:
    """Reset node ``number``; Error if it has no fence, or does not start anew. The fence of the init node is only checked."""
    has_board = _check_fences(cluster, number, say, warn)
    fence = "BMC" if has_board else "watchdog"
    if number == cluster.init_node.number:
        say(f"node {number}: serves the root, so it is not reset: test it when root failover is enabled, after a move")
        return
    boot = require_spare_node(cluster, number)
    if dry:
        say(f"would reset node {number} by its {fence}")
        return
    say(f"node {number}: resetting it by its {fence}")
    if has_board:
        hint = _BOARD_HINT
        _sync(cluster, number)
        _cycle_power(cluster.init_node.number, number)
    else:
        hint = watchdogs.HINT
        watchdogs.starve_watchdog(number, _WATCHDOG_S)
    await_restart(cluster, number, boot, say, cause=fence, hint=hint)
    say(f"node {number}: was reset by its {fence}")


def await_restart(
    cluster: Cluster, number: int, boot: str | None, say: Callable[[str], None], *, cause: str, hint: str
) -> None:
    """Wait until node ``number`` has another ``boot`` than this one of read_boot(); Error with ``hint`` if the ``cause`` leaves it running."""
    now = _wait_for_change(cluster, number, boot, _NOTICED_S)
    if now is None:  # it may only hang, or be cut off
        say(f"node {number}: is down; waiting for it to start again")
        now = _wait_for_change(cluster, number, None, _BOOT_S)
    if now is None:
        raise Error(f"node {number}: not back after {_BOOT_S:.0f} s", hint="look at its console")
    if now == boot:
        raise Error(f"node {number}: still runs: its {cause} has not reset it", hint=hint)


def await_up(cluster: Cluster, number: int) -> None:
    """Wait until node ``number``, which is starting, is UP; Error if that takes longer than any boot."""
    end = time.monotonic() + _BOOT_S
    while node_sets.read_states(cluster)[number] != serf.UP:
        if time.monotonic() >= end:
            raise Error(f"node {number}: not up after {_BOOT_S:.0f} s", hint="look at its console")
        time.sleep(0.5)


def try_reservations(cluster: Cluster, number: int, *, dry: bool = False) -> str:
    """Let the init node take a key on the root's disk from node ``number``, as the engine would; return a line to print.

    The disk is not reserved for this, so all can write meanwhile. Error if it does not do that, or the engine runs.
    """
    server = cluster.init_node.number
    if number == server or number not in cluster.root_capable:
        raise Error(
            f"node {number}: expected a node that can serve the root, and does not", hint="ssi-chnode NODE --failover"
        )
    _require_no_engine(cluster)
    device = "UUID=" + remote_commands.ask_node(server, ["findmnt", "--noheadings", "--output", "UUID", "/"])[-1]
    if dry:
        return f"would let node {server} take a key on the root disk from node {number}"
    hint = "apt install sg3-utils; a disk without persistent reservations needs another fencing method: see ha-fencing in the manual"
    remote_commands.ask_node(number, [enable.RESERVER, "try", device], hint=hint)
    try:
        remote_commands.ask_node(number, [enable.RESERVER, "try", device, "keep"], hint=hint)
        remote_commands.ask_node(server, [enable.RESERVER, "try", device, "take"], hint=hint)
    finally:  # it gives back a key that is left
        remote_commands.ask_node(number, [enable.RESERVER, "try", device], hint=hint)
    return f"node {number}: node {server} has taken its key on the root disk: ssi-failover on --reserve-disk"


def try_engine_fence(cluster: Cluster, number: int, warn: Callable[[str], None], *, dry: bool = False) -> str:
    """Let the engine on this node fence node ``number`` as if that had failed; return how long it took, to print."""
    seconds = time_engine_fence(cluster, number, warn, dry=dry)
    if seconds is None:
        return f"would reset node {number}"
    return f"node {number} was fenced after {seconds:.0f} s; the root could have been taken from it then"


def time_engine_fence(cluster: Cluster, number: int, warn: Callable[[str], None], *, dry: bool = False) -> float | None:
    """Let the engine on this node fence node ``number``; return after how many seconds, None if ``dry``.

    Error if the node runs on, or another one is lost. For a board we call the engine's agent ourselves: the engine would go on to the next
    fence, or make a node that still runs reset itself, and so hide a board that refuses, or that of another machine.
    """
    members = {member.number: member for member in pacemaker.query_engine()}
    if number not in members or not members[number].online:
        raise Error(f"node {number}: expected an HA node that is ready", hint="ssi-failover")
    if members[number].serves:
        raise Error(f"node {number}: serves the root", hint="ssi-failover move first")
    _require_other_node(cluster, number)
    board = _check_engine_board(cluster, number)
    if dry:
        return None
    limit = board.cycle_timeout_s if board else _FENCE_S
    if board:
        argv, hint = ["fence_power", "reboot", str(number)], _BOARD_HINT
    else:
        argv = ["stonith_admin", "--reboot", f"node{number}", "--timeout", str(_FENCE_S)]
        hint = "does its watchdog work?"
    _sync(cluster, number)
    before = _read_joins()
    start = time.monotonic()
    # In a session of its own, with its own limit: an interruption between off and on would leave the node off.
    apart = ["setsid", "--fork", "--wait", "timeout", str(limit)]
    status, _, errors = run.run_status([*apart, IN_LAYER, *argv], timeout=limit + run.PATIENCE_S)
    complaints = errors.decode(errors="replace").strip().splitlines()
    if status != 0:
        failure = f"{argv[0]} has not finished after {limit} s" if status == _TIMED_OUT else f"{argv[0]} has failed"
        raise Error(f"node {number}: not fenced: {complaints[-1] if complaints else failure}", hint=hint)
    if complaints:
        warn(complaints[-1])
    seconds = time.monotonic() - start
    lost = _wait_for_loss(before)
    if others := lost - {number}:
        raise Error(f"node {min(others)}: was lost when node {number} was fenced", hint=hint)
    if not lost:
        raise Error(f"node {number}: still runs, though it counts as fenced", hint=hint)
    return seconds


def _check_engine_board(cluster: Cluster, number: int) -> bmc.Board | None:
    """Return the management board of node ``number``, if it has one; Error if the engine has another one for it than the list."""
    board = next((board for board in bmc.read_boards(cluster.root) if board.node == number), None)
    path = failover_settings.find_layer_root(cluster.root) / bmc.IN_IMAGE
    if board and board.line not in (path.read_text().splitlines(keepends=True) if path.exists() else []):
        raise Error(
            f"node {number}: Pacemaker has a different BMC for it than /{bmc.BOARDS}",
            hint="ssi-failover update, and the restart if that asks for one",
        )
    return board


def _wait_for_loss(before: Mapping[int, bytes]) -> set[int]:
    """Return the first nodes of ``before``, a result of _read_joins(), that leave or join anew; none if all stay."""
    end = time.monotonic() + _LOST_S
    while True:
        lost = {number for number, _ in before.items() - _read_joins().items()}
        if lost or time.monotonic() >= end:
            return lost
        time.sleep(0.5)


def _read_joins() -> dict[int, bytes]:
    """Return the nodes that corosync sees, and how often each has joined."""
    listing = run.output([IN_LAYER, "corosync-cmapctl", "runtime.members."], timeout=run.PATIENCE_S)
    present = re.findall(rb"(\d+)\.status .* = joined", listing)
    counts = re.findall(rb"(\d+)\.join_count .* = (\d+)", listing)
    return {int(number): count for number, count in counts if number in present}


def _sync(cluster: Cluster, number: int) -> None:
    for node in (number, cluster.init_node.number):  # by mistake, the board may be that of the server
        remote_commands.ask_node(node, ["sync"])


def _cycle_power(server: int, number: int) -> None:
    try:
        remote_commands.ask_node(server, [bmc.AGENT, "off", str(number)], hint=_BOARD_HINT)
    finally:
        remote_commands.ask_node(server, [bmc.AGENT, "on", str(number)], hint=_BOARD_HINT)


def _check_fences(cluster: Cluster, number: int, say: Callable[[str], None], warn: Callable[[str], None]) -> bool:
    """Return True if node ``number`` has a management board; Error if that does not answer, or it has no watchdog either."""
    boards = [board for board in bmc.read_boards(cluster.root) if board.node == number]
    try:
        say(f"node {number}: has a watchdog: {' '.join(enable.ask_watchdog(number, _WATCHDOG_S, warn))}")
    except Error as problem:
        if not boards:
            raise
        if len(cluster.nodes) > 2:
            warn(f"{problem}; only a two-node cluster needs none")
    if boards and (askers := [other for other in cluster.root_capable if other != number]):
        bmc.check_boards(askers, boards)
        say(f"node {number}: its BMC answers node {', '.join(map(str, askers))}")
    return bool(boards)


def _require_other_node(cluster: Cluster, number: int) -> None:
    if number == configuration.this_node_number(cluster.root):
        raise Error(f"node {number}: cannot watch its own reset", hint=f"type this on node {cluster.init_node.number}")


def _require_no_engine(cluster: Cluster) -> None:
    if engine_members.query_engine_view(cluster.init_node.number):
        raise Error("the HA stack runs until the whole cluster restarts", hint="ssi-shutdown -r")


def require_spare_node(cluster: Cluster, number: int) -> str:
    """Return the id of the boot of node ``number``; Error unless its reset can be watched, and stops no other node."""
    _require_no_engine(cluster)
    _require_other_node(cluster, number)
    if (boot := read_boot(cluster, number)) is None:
        raise Error(f"node {number}: not up", hint="cluster -v")
    return boot


def _wait_for_change(cluster: Cluster, number: int, boot: str | None, seconds: float) -> str | None:
    """Return read_boot() when it is another than ``boot``, or after ``seconds``."""
    end = time.monotonic() + seconds
    while (now := read_boot(cluster, number)) == boot and time.monotonic() < end:
        time.sleep(0.5)
    return now


def read_boot(cluster: Cluster, number: int) -> str | None:
    """Return the id of the boot of node ``number``, None while it is down."""
    member = serf.read_members(cluster.root).get(number)
    return member.boot if member and member.state != serf.DOWN else None
