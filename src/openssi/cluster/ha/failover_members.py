"""Members that root failover cannot do without; for the changes of the table that it can follow see failover_update."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.ha import failover_settings, moved_filesystems
from openssi.cluster.ha.engine_members import MEMBERS_HINT, EngineView, parse_engine_view, query_engine_view
from openssi.cluster.ha.failover_settings import IN_LAYER, LAYER, LAYER_SETTINGS, MEMBERS
from openssi.cluster.remote import remote_commands
from openssi.core import run
from openssi.core.errors import Error
from openssi.initrd.formats import codecs

PENDING_END = "root failover is disabled, which needs a restart of the whole cluster"
PENDING_SETTINGS = "root failover has new settings, which need a restart of the whole cluster"


def require_no_member(root: Path, number: int) -> None:
    """Raise Error if node ``number`` is a member: out of the cluster it would keep its key, its vote and its right to serve the root."""
    settings = failover_settings.read_failover_settings(root)
    named = (*settings.witnesses, *(copy.node for copy in settings.copies)) if settings else ()
    if number in named or _list_roles(root, number):
        raise Error(f"node {number}: is an HA node: the HA stack would still count on it", hint=MEMBERS_HINT)


def check_member_change(root: Path, old: Node, new: Node) -> None:
    """Raise Error if the line ``new`` takes from a member what the engine relies on, or lets a node serve a root that it cannot have."""
    if new.initnode and not old.initnode:
        require_able_to_serve(root, new)
    readdressed, unbootable = new.ip != old.ip, old.bootdev and not new.bootdev
    # After ssi-failover off the engine runs until the restart, and is told nothing any more.
    demoted = old.initnode and not new.initnode and failover_settings.read_failover_settings(root) is None
    roles = _list_roles(root, old.number) if readdressed or unbootable or demoted else []
    for refused, reason in (
        (readdressed and roles, f"Corosync knows it as {old.ip}"),
        (unbootable and roles, "it starts the HA stack from its boot device"),
        (demoted and any(roles), "Pacemaker would still give it the root"),
    ):
        if refused:
            raise Error(f"node {old.number}: is an HA node: {reason}", hint=MEMBERS_HINT)


def explain_no_init_flag(root: Path, number: int, bootdev: str | None = None) -> str:
    """Return why node ``number`` cannot get the init flag while root failover is on; an empty text if it can.

    With a ``bootdev`` it would join at once, and plan_table_change() asks the running engine.
    """
    settings = failover_settings.read_failover_settings(root)
    if settings and not settings.partitions_of(number):
        return "has no replica of the root filesystem: DRBD replicates it between two other nodes"
    is_pair = bootdev is None and (view := read_next_view(root)) and view.pair
    if is_pair and query_engine_view(configuration.load_cluster(root).init_node.number):
        return "cannot become an HA node while root failover runs as a two-node cluster"
    return ""


def require_able_to_serve(root: Path, node: Node) -> None:
    """Raise Error if explain_no_init_flag() has a reason against ``node``."""
    if reason := explain_no_init_flag(root, node.number, node.bootdev):
        raise Error(f"node {node.number}: {reason}", hint=MEMBERS_HINT)


def list_next_steps(node: Node) -> Iterator[str]:
    """Yield a line if ``node``, which has just got the init flag, cannot take the root yet."""
    if node.bootdev is None:
        yield f"It may take over the root, so it needs a local boot device: ssi-chnode {node.number} --device DEVICE"


def format_on_line(cluster: Cluster) -> str:
    """Return the command that enables root failover on the nodes that can serve the root, and on others until there are three."""
    numbers = list(cluster.root_capable)
    # A cluster of one node is yet to get the others.
    others = [node.number for node in cluster.nodes] if cluster.nodes[1:] else [1, 2, 3]
    numbers += [number for number in others if number not in numbers][: max(0, 3 - len(numbers))]
    return " ".join(["ssi-failover on", *(f"--boot {number}:/dev/DISK" for number in sorted(numbers))])


def list_enabling_steps(cluster: Cluster) -> Iterator[str]:
    """Yield the lines that end a yes to root failover while that is disabled: what to type next."""
    yield "To enable root failover, name an empty disk of each HA node when all are up (onall lsblk lists them):"
    if not (cluster.root / failover_settings.TEMPLATES).exists():
        yield "    apt-get install --no-install-recommends openssi-failover"
    yield f"    {format_on_line(cluster)}"


def list_steps_for(root: Path, node: Node) -> Iterator[str]:
    """Yield what to type next for ``node``, which has just got the init flag."""
    if failover_settings.uses_failover(root):
        yield from list_next_steps(node)
    elif node.bootdev is None:
        yield from list_enabling_steps(configuration.load_cluster(root))


def require_no_pending_end(root: Path) -> None:
    """Raise Error on a node without the engine between ssi-failover off and the restart: nothing tells it who still votes."""
    if moved_filesystems.is_list_left_over(root):
        raise Error(PENDING_END, hint="ssi-shutdown -r")


def awaits_other_settings(root: Path, number: int, timeout: float = run.PATIENCE_S) -> bool:
    """Return True if settings wait for a restart, or members boot with others than the engine on node ``number`` has.

    Error after ``timeout`` seconds.
    """
    if (root / failover_settings.DEFERRED).exists():
        return True
    target = read_next_view(root)
    if target is None:
        return False
    lines = remote_commands.ask_node(number, [IN_LAYER, "cat", f"/{MEMBERS}", f"/{LAYER_SETTINGS}"], timeout=timeout)
    running = parse_engine_view("\n".join(lines))
    return (running.fixed, running.members) != (target.fixed, target.members)


def read_next_view(root: Path) -> EngineView | None:
    """Return the view of the layer that members boot with; None while root failover is off."""
    if not (root / LAYER).exists():
        return None
    segments = codecs.read_segments((root / LAYER).read_bytes(), f"/{LAYER}")
    texts = [entry.content for part in segments for entry in part.entries if entry.name in (MEMBERS, LAYER_SETTINGS)]
    return parse_engine_view(b"".join(texts).decode())


def _list_roles(root: Path, number: int) -> list[bool]:
    """Return whether node ``number`` may serve the root, for each engine that has it as a member: that of the next boot, and the running one."""
    require_no_pending_end(root)
    views = [read_next_view(root)]
    if failover_settings.is_member(root):
        views.append(parse_engine_view(run.output([IN_LAYER, "cat", f"/{MEMBERS}"], timeout=run.PATIENCE_S).decode()))
    elif views[0]:
        script = f"[ ! -e /run/ssi/failover ] || {IN_LAYER} cat /{MEMBERS}"
        lines = remote_commands.ask_node(configuration.load_cluster(root).init_node.number, ["sh", "-c", script])
        views.append(parse_engine_view("\n".join(lines)))
    return [view.members[number][1] for view in views if view and number in view.members]


def require_members_for_start(cluster: Cluster, living: Collection[int]) -> None:
    """Raise Error if, after a restart of the ``living`` nodes, the engine would not serve the root before another member is back."""
    settings = failover_settings.read_failover_settings(cluster.root)
    if settings is None:
        return
    members = [node for node in cluster.nodes if node.bootdev and failover_settings.takes_part(cluster.root, node)]
    absent = [node.number for node in members if node.number not in living]
    lacks_copy = settings.copies and any(settings.partitions_of(number) for number in absent)
    if absent and (lacks_copy or 2 * len(absent) >= len(members) + bool(settings.witness_host)):
        raise Error(
            f"node {remote_commands.format_ranges(absent)}: not up, and the cluster would wait for it after the restart",
            hint="start it first; or --force, and see ssi.alone in the manual, ha-recovery",
        )
