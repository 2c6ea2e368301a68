"""Root failover follows the table and its settings: each member is checked, its boot device written, and the running engine reconfigured."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from openssi.cluster.boot import bonded_nodes, boot_services, localboot, root_disk_boot
from openssi.cluster.config import configuration
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.config.fstab import FstabEntry
from openssi.cluster.etc import derived_files
from openssi.cluster.failover import drbd, enable
from openssi.cluster.ha import bmc, engine_members, failover_members, failover_settings, iscsi, moved_filesystems
from openssi.cluster.ha.engine_members import EngineView
from openssi.cluster.ha.failover_settings import DEFERRED, LAYER_SETTINGS, MEMBERS, FailoverSettings
from openssi.cluster.remote import remote_commands
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.prompt import Say

STILL_HAS_ENGINE = "its boot device still has the HA runtime and its key: erase it before that machine starts"


@dataclass(frozen=True)
class FailoverUpdate:
    """A checked change: the ``members`` of ``cluster`` get ``drivers``, and the filesystems ``moved`` move with the root.

    ``running`` is None before the engine's first start. ``restart_reason`` is empty if it can follow without a restart.
    """

    cluster: Cluster
    settings: FailoverSettings
    members: Sequence[Node]
    drivers: Sequence[str]
    moved: Sequence[FstabEntry]
    running: EngineView | None
    restart_reason: str

    @property
    def line(self) -> str:
        """The line for --dry-run."""
        names, when = _join(node.number for node in self.members), " by ssi-shutdown -r" if self.restart_reason else ""
        return f"! node {names}: boot image with the HA runtime and {' '.join(self.drivers)}, onto their boot devices{when}"


def plan_failover_update(
    cluster: Cluster, settings: FailoverSettings, warn: Say, *, dry: bool, new_copies: bool = False
) -> FailoverUpdate:
    """Check that each member can take part, and return the change; Error names what one lacks.

    With ``new_copies`` the caller prepares the copies of ``settings`` before it applies the change.
    """
    bonded_nodes.require_ha_interconnect(cluster, filter(settings.is_candidate, cluster.nodes))
    enable.require_shared_boot(cluster.root)
    for text, remedy in failover_settings.list_missing_devices(cluster, settings):
        raise Error(text, hint=remedy)
    members = failover_settings.list_members(cluster, settings)
    running = engine_members.query_engine_view(cluster.init_node.number)
    # Settings that were saved before off: external metadata do not tell what was written since without DRBD.
    if settings.copies and not (new_copies or running or (cluster.root / failover_settings.LAYER).exists()):
        raise Error(
            f"/{failover_settings.SETTINGS}: key 'copies': root failover was disabled, so the other replica is outdated",
            hint="wipe it, and specify both again: ssi-failover on --copy",
        )
    # No later engine could end the reservation, or give a key to a member that has lost its own.
    if running and running.reserved and not settings.reserve_disk:
        raise Error(
            f"/{failover_settings.SETTINGS}: key 'reserve-disk': expected true while the HA stack has the disk reserved",
            hint=failover_settings.OFF_HINT,
        )
    reason = (
        engine_members.find_restart_reason(running, _target_view(_engine_texts(cluster, settings))) if running else ""
    )
    if reason and not (cluster.root / failover_settings.LAYER).exists():
        raise Error(f"root failover was disabled, and {reason}", hint="ssi-shutdown -r first")
    numbers = [node.number for node in members]
    # Until the restart, the old members and the new ones could each have a majority.
    if running and reason and (leaving := running.online.difference(numbers)):
        raise _cannot_leave(min(leaving), reason)
    moved = moved_filesystems.list_moved(cluster, members, settings, running=running is not None)
    devices = [entry.device for entry in moved if entry.device not in settings.volumes.values()]
    for line in iscsi.list_login_warnings(cluster.root):
        warn(line)
    drivers = enable.list_drivers(members, settings, devices, warn)
    for filesystem in [*([] if settings.copies else [settings.device]), *devices]:
        enable.require_shared_disk(members, filesystem)
    if not dry:  # it writes a key to the disk, and removes it
        enable.require_reservations(members, settings)
    bmc.check_member_boards(cluster.root, numbers)
    for node in failover_settings.list_fenced_by_hand(cluster, settings):
        warn(f"node {node.number}: {failover_settings.BY_HAND} (see ha-fencing in the manual)")
    return FailoverUpdate(cluster, settings, members, drivers, moved, running, reason)


def plan_table_change(cluster: Cluster, nodes: Sequence[Node], warn: Say, *, dry: bool) -> FailoverUpdate | None:
    """Return the update for a table that has ``nodes`` instead, None if the members stay; Error if one cannot leave now.

    Apply it before the table takes a right from a node, and after the table has given one.
    """
    settings = failover_settings.read_failover_settings(cluster.root)
    if settings is None:
        return None
    joining = [node for node in nodes if node not in cluster.nodes and settings.is_candidate(node)]
    bonded_nodes.require_ha_interconnect(cluster, joining)
    before, after = (set(_list_rights(table, settings)) for table in (cluster.nodes, nodes))
    if before == after:
        return None
    if before < after and (waiting := [node.number for node in nodes if node.initnode and not node.bootdev]):
        warn(
            f"node {_join(waiting)}: new HA nodes wait for its boot device, or for its --no-failover and ssi-failover update"
        )
        return None
    can_start = any(node.initnode and root_disk_boot.has_own_network(cluster.root, node.number) for node in nodes)
    for number, right in sorted(before - after):
        if right == "serves" and not can_start:
            raise Error(
                f"node {number}: the first node: no other can start the cluster without root failover",
                hint=f"give it another machine: ssi-chnode {number} --mac MAC",
            )
    witnesses = tuple(node.number for node in nodes if node.number in settings.witnesses)
    changed = replace(cluster, nodes=tuple(nodes))
    update = plan_failover_update(changed, replace(settings, witnesses=witnesses), warn, dry=dry)
    reason = update.restart_reason if update.running else "the cluster has not restarted since ssi-failover on"
    if before - after and reason:
        raise _cannot_leave(min(before - after)[0], reason)
    return update


def plan_repeated_join(cluster: Cluster, node: Node, warn: Say, *, dry: bool) -> FailoverUpdate | None:
    """Return the update if the table lets ``node`` serve the root, but the running engine has not learnt that; else None."""
    settings = failover_settings.read_failover_settings(cluster.root)
    if settings is None or not node.initnode or any(other.initnode and not other.bootdev for other in cluster.nodes):
        return None
    running = engine_members.query_engine_view(cluster.init_node.number)
    if running is None or running.members.get(node.number) == (node.ip, True):
        return None
    return plan_failover_update(cluster, settings, warn, dry=dry)


def _cannot_leave(number: int, reason: str) -> Error:
    return Error(f"node {number}: cannot leave root failover now: {reason}", hint=engine_members.MEMBERS_HINT)


def _list_rights(nodes: Iterable[Node], settings: FailoverSettings) -> Iterator[tuple[int, str]]:
    for node in nodes:
        if node.initnode and node.bootdev:
            yield node.number, "serves"
        if node.number in settings.witnesses:
            yield node.number, "votes"


def apply_failover_update(update: FailoverUpdate, say: Say, warn: Say) -> None:
    """Write what the members boot from, reconfigure the running engine, and say which nodes must restart.

    What the engine cannot follow waits for apply_deferred_update(). A member that restarted alone would otherwise run beside the others
    with other times, witnesses or fences, and two could serve the root.
    """
    cluster, names = update.cluster, _join(node.number for node in update.members)
    if update.running and update.restart_reason:
        with configuration.lock_cluster(cluster.root):
            enable.defer_configuration(cluster.root, update.settings, update.moved, say)
            derived_files.refresh_derived_files(configuration.load_cluster(cluster.root))
        _mount_moved(cluster, warn)
        _dismiss_former_members(update, None, say, warn)
        say(f"node {names} keep their settings, BMCs and replicas ({update.restart_reason}) until ssi-shutdown -r")
        return
    _write_boot_devices(update, say, warn)
    if update.running:
        absent = _reconfigure_engine(cluster, update.settings)
        say(f"node {names} take part in root failover; each gets new programs when it restarts")
        for number in absent:
            say(f"node {number} is missing until it has started from its boot device: onnode {number} reboot")
    else:
        say(f"node {names} take part in root failover from their next boot on: restart all together, ssi-shutdown -r")


def apply_deferred_update(root: Path, say: Say, warn: Say, *, dry: bool, force: bool = False) -> None:
    """Write the settings that have waited, if any, onto the members' boot devices; the caller then restarts the whole cluster.

    With ``force``, settings that are refused are a warning. A write that fails is always an Error: the members may differ then.
    """
    if not (root / DEFERRED).exists():
        return
    with failover_settings.lock_members(root, dry=dry):
        try:
            if not (settings := failover_settings.read_failover_settings(root)):
                return
            update = plan_failover_update(configuration.load_cluster(root), settings, warn, dry=dry)
        except Error as problem:
            if force:
                warn(f"new settings of root failover: {problem}")
                return
            hint = "--force restarts without them; for a lost HA node see ha-changes in the manual"
            raise Error(f"new settings of root failover: {problem}", hint=hint) from None
        say(update.line if dry else "root failover gets its new settings")
        if dry:
            return
        try:
            _write_boot_devices(update, say, warn)
        except Error as problem:
            hint = "the boot devices may differ now: fix it, and repeat the command before an HA node restarts"
            raise Error(f"new settings of root failover: {problem}", hint=hint) from None


def _write_boot_devices(update: FailoverUpdate, say: Say, warn: Say) -> None:
    cluster, root = update.cluster, update.cluster.root
    if not update.running:
        drbd.require_metadata(cluster, update.settings.copies)
    with configuration.lock_cluster(root):
        written = failover_members.read_next_view(root)
        enable.write_configuration(cluster, update.settings, update.drivers, update.moved, say)
        derived_files.refresh_derived_files(configuration.load_cluster(root))
    if update.running:
        _mount_moved(cluster, warn)
    else:
        enable.keep_card(cluster)
    enable.make_images(root)
    early, late = order_boot_devices(update)
    _write_all(cluster, early, say)
    root_disk_boot.put_grub_aside(root)
    _write_all(cluster, late, say)
    _dismiss_former_members(update, written, say, warn)
    sync_members_images(root, warn)
    (root / DEFERRED).unlink(missing_ok=True)


def order_boot_devices(update: FailoverUpdate) -> tuple[list[Node], list[Node]]:
    """Return the members whose devices are written while the root's disk can still start a machine, in their order, and the rest.

    The power may fail between any two. Until the first node's own is written the others have no quorum, or they would mount the root
    beside it; with it they have, or nothing would serve the root. DRBD's empty replica cannot be mounted, but is waited for.
    """
    if update.running:
        return list(update.members), []
    first = [node for node in update.members if node == update.cluster.init_node]
    others = sorted((node for node in update.members if node not in first), key=lambda node: node.initnode)
    outside = bool(update.settings.witness_host)
    count = len(others) if update.settings.copies else (len(update.members) + outside) // 2 - outside
    return [*others[:count], *first], others[count:]


def _write_all(cluster: Cluster, members: Sequence[Node], say: Say) -> None:
    """Write the boot devices of ``members``, and raise Error for those that fail.

    A failure does not stop the others once the root is served by the engine: they would boot with other settings, and nothing would name them.
    """
    failed: list[int] = []
    for node in members:
        if not localboot.refresh_boot_device(cluster, node, say):
            failed.append(node.number)
            if root_disk_boot.is_grub_in_place(cluster.root):
                break
    if failed:
        raise Error(f"node {_join(failed)}: the boot device is not up to date", hint="fix it, and repeat the command")


def _mount_moved(cluster: Cluster, warn: Say) -> None:
    moved_filesystems.mount_moved(cluster)
    for line in moved_filesystems.list_filesystem_problems(cluster, cluster.init_node.number):
        warn(line)


def _dismiss_former_members(update: FailoverUpdate, written: EngineView | None, say: Say, warn: Say) -> None:
    """Take the engine and its key from their boot devices: a majority of former members would serve the root.

    ``written`` is the view of the layer that the devices had so far.
    """
    running = update.running
    former = {number for view in (running, written) if view for number in view.nodes}
    down = running.members.keys() - running.online if running else set()
    nodes = {node.number: node for node in update.cluster.nodes if node.bootdev and node.number not in down}
    for number in sorted(former - {node.number for node in update.members}):
        if not (number in nodes and localboot.refresh_boot_device(update.cluster, nodes[number], say)):
            warn(f"node {number}: {STILL_HAS_ENGINE}")


def _reconfigure_engine(cluster: Cluster, settings: FailoverSettings) -> list[int]:
    """Give the running engine its members and boards, and return those that must restart to do their part."""
    root, server, texts = cluster.root, cluster.init_node.number, _engine_texts(cluster, settings)
    target = _target_view(texts)
    with configuration.lock_cluster(root):
        # Again: a member may have failed while the images were made.
        running = engine_members.query_engine_view(server)
        reason = engine_members.find_restart_reason(running, target) if running else f"it has ended on node {server}"
        if running is None or reason:
            raise Error(f"the list of HA nodes is unchanged: {reason}", hint="ssi-failover; then repeat the command")
        archive = engine_members.pack_change(texts, enable.pack_secrets(root))
        files.write_file(root / engine_members.CHANGE, archive, mode=0o600)
        try:
            for number, argv in engine_members.plan_member_change(running, texts, server):
                remote_commands.ask_node(
                    number, argv, hint="repeat the command; if it changes nothing, ssi-failover update"
                )
        finally:
            (root / engine_members.CHANGE).unlink()
    # A key for the reserved disk is given at boot alone.
    keyless = {n for n, member in target.members.items() if settings.reserve_disk and member != running.members.get(n)}
    return sorted(target.members.keys() - running.online | keyless)


def _engine_texts(cluster: Cluster, settings: FailoverSettings) -> dict[str, str]:
    return failover_settings.engine_files(cluster, settings, cluster.root / failover_settings.TEMPLATES)


def _target_view(texts: Mapping[str, str]) -> EngineView:
    return engine_members.parse_engine_view(texts[MEMBERS] + texts[LAYER_SETTINGS])


def _join(numbers: Iterable[int]) -> str:
    return ", ".join(map(str, numbers))


def sync_members_images(root: Path, warn: Say) -> None:
    """Let the tftp tree follow the members' images. They boot from their own devices: a failure here undoes nothing."""
    try:
        with configuration.lock_cluster(root):
            boot_services.sync_boot_server(configuration.load_cluster(root))
    except (Error, OSError) as problem:
        warn(f"{problem}; run ssi-ksync")
