"""What ssi-status checks of root failover."""

from __future__ import annotations

from collections.abc import Iterator

from openssi.cluster.boot import root_disk_boot
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import enable, failover_state
from openssi.cluster.ha import failover_members, failover_settings, moved_filesystems, pacemaker

_TIMEOUT_S = 20  # an engine or a member that hangs must not hide the rest of the status


def list_failover_problems(cluster: Cluster, *, thorough: bool) -> Iterator[tuple[str, str]]:
    """Yield text and remedy of each problem; Error if the engine or a member does not answer.

    ``thorough`` adds what is slow: the members' image, and the disks of the nodes that would take over.
    """
    settings = failover_settings.read_failover_settings(cluster.root)
    deferred = (cluster.root / failover_settings.DEFERRED).exists()
    if settings:
        yield from failover_settings.list_missing_devices(cluster, settings)
    if thorough and settings and not deferred and not enable.is_layer_current(cluster, settings):
        yield "the HA nodes' boot image has older programs than this system", "ssi-failover update"
    if settings and root_disk_boot.is_grub_in_place(cluster.root):
        yield root_disk_boot.STILL_STARTS, "ssi-failover update"
    if failover_settings.awaits_restart(cluster.root):
        text = f"root failover {'begins' if settings else 'ends'} with the next restart of the cluster"
        yield text, "ssi-shutdown -r"
    elif settings:
        state = failover_state.query_failover_state(settings, timeout=_TIMEOUT_S)
        for line in failover_state.list_failover_warnings(cluster, state, timeout=_TIMEOUT_S):
            yield line, "see ssi-failover"
        online = [member.number for member in state.members if member.online and thorough]
        if any(failover_members.awaits_other_settings(cluster.root, number, _TIMEOUT_S) for number in online):
            yield failover_members.PENDING_SETTINGS, "ssi-shutdown -r"
        for number in pacemaker.list_successors(state.members, cluster.root_capable) if thorough else []:
            for line in moved_filesystems.list_unusable_disks(cluster, settings, number, _TIMEOUT_S):
                yield line, f"onnode {number} lsblk"
