"""Metrics of root failover: whether it would work now, and the state of DRBD."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.failover import failover_state
from openssi.cluster.ha import failover_settings, pacemaker
from openssi.cluster.remote import remote_commands
from openssi.core.errors import Error
from openssi.metrics.exposition import Gauge, Sample

_ENABLED = Gauge("openssi_failover_enabled", "1 if root failover is enabled.")
_READY = Gauge("openssi_failover_ready", "1 if another node could take over the root filesystem now.")
_SUCCESSORS = Gauge("openssi_failover_standby_nodes", "Other nodes on which Pacemaker may start the root filesystem.")
_SPARE_VOTES = Gauge("openssi_failover_spare_votes", "Votes that the cluster can lose without losing quorum.")
_DRBD = Gauge("openssi_drbd_info", "States of a DRBD volume, as its Primary reports them; always 1.")
_REPLICAS = Gauge("openssi_drbd_up_to_date_replicas", "Replicas of a DRBD volume that are UpToDate, of 2.")
_OUT_OF_SYNC = Gauge("openssi_drbd_out_of_sync_bytes", "Data of a DRBD volume that a resync has yet to copy.")
_VOLUME = re.compile(r"^ *(\d+): cs:(\w+) ro:\S+ ds:(\w+)/(\w+).*\n.* oos:(\d+)", re.MULTILINE)  # oos is in KiB
_TIMEOUT_S = 20  # an engine that hangs must not hide the other sources


def sample_failover(root: Path) -> Iterator[Sample]:
    """Yield whether failover is enabled, and ready; Error if the HA stack can't be asked: that takes root on an HA node."""
    settings = failover_settings.read_failover_settings(root)
    yield _ENABLED.sample(settings is not None)
    if settings is None:
        return
    if failover_settings.awaits_restart(root) and configuration.is_init_node(root):
        yield _READY.sample(False)
        return
    state = failover_state.query_failover_state(settings, timeout=_TIMEOUT_S)
    successors = pacemaker.list_successors(state.members, configuration.load_cluster(root).root_capable)
    spare_votes = state.votes.total - state.votes.quorum
    is_hindered = state.in_maintenance or state.other_copy or state.failed_fences or state.pending_fences
    yield _READY.sample(state.server is not None and bool(successors) and spare_votes > 0 and not is_hindered)
    yield _SUCCESSORS.sample(len(successors))
    yield _SPARE_VOTES.sample(spare_votes)


def sample_drbd(root: Path) -> Iterator[Sample]:
    """Yield the state of each volume, if the root is on DRBD; Error if its server reports none."""
    settings = failover_settings.read_failover_settings(root)
    if settings is None or not settings.copies:
        return
    if failover_settings.awaits_restart(root) and configuration.is_init_node(root):
        return
    server = configuration.load_cluster(root).init_node.number
    volumes = _VOLUME.findall("\n".join(remote_commands.ask_node(server, ["cat", "/proc/drbd"], timeout=_TIMEOUT_S)))
    if not volumes:
        raise Error(f"node {server}: /proc/drbd: no volume", hint="ssi-failover")
    for volume, connection, disk, peer_disk, behind_kib in volumes:
        yield _DRBD.sample(1, volume=volume, connection=connection, disk=disk, peer_disk=peer_disk)
        yield _REPLICAS.sample([disk, peer_disk].count("UpToDate"), volume=volume)
        yield _OUT_OF_SYNC.sample(int(behind_kib) * 1024, volume=volume)
