"""Root failover is enabled, brought up to date and disabled as a whole; an attempt to enable it that fails is undone."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from openssi.cluster.boot import localboot, root_disk_boot
from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import drbd, drbd_metadata, enable, failover_update
from openssi.cluster.failover.failover_update import FailoverUpdate
from openssi.cluster.ha import failover_settings, moved_filesystems, qdevice
from openssi.core.errors import Error
from openssi.core.prompt import Say


def list_losses(cluster: Cluster) -> Iterator[str]:
    """Yield a line for each filesystem and service that root failover takes from the cluster, or endangers."""
    yield from enable.list_lost_mounts(cluster)
    yield from enable.list_shared_swap(cluster.root)
    yield from enable.list_lost_services(cluster.root)


def list_untried_devices(update: FailoverUpdate) -> Iterator[str]:
    """Yield a line for each other HA node that has not started from its boot device, before root failover is first enabled."""
    for node in update.members:
        if node != update.cluster.init_node and not localboot.has_booted_from_device(node):
            yield f"node {node.number}: has not started from its boot device: put that first in its boot order before the restart"


def carry_out(
    update: FailoverUpdate, copies: Sequence[str], say: Say, warn: Say, *, new_witness: bool, dry: bool
) -> None:
    """Write what the members boot from, after the metadata of the new ``copies``, and the keys for a ``new_witness`` outside."""
    if new_witness:
        say(qdevice.fetch_witness_keys(update.cluster.root, update.settings.witness_host, warn, dry=dry))
    if dry:
        say(update.line)
        return
    if copies:
        drbd.prepare_copies(update.cluster, update.settings, copies)
    failover_update.apply_failover_update(update, say, warn)


@contextmanager
def undo_on_failure(cluster: Cluster, say: Say, warn: Say) -> Iterator[None]:
    """Leave root failover disabled, and the cluster able to boot as it did, if the block that first enables it does not end well."""
    try:
        yield
    except BaseException:
        if failover_settings.read_failover_settings(cluster.root):
            # Members that boot with the HA layer would take the root from this node, which boots without it.
            devices = _remove(cluster, warn)
            release_first_node(cluster, warn)
            for line in devices.lines:  # not before: the terminal may be gone
                say(line)
            warn("root failover stays disabled")
        else:
            drbd_metadata.wipe_metadata(cluster)
        raise


def switch_off(cluster: Cluster, say: Say, warn: Say, *, dry: bool) -> None:
    """Disable root failover from the next restart of the cluster on; Error unless the first node serves the root."""
    root_disk_boot.require_own_network(cluster)
    moved_filesystems.require_init_node_first(cluster)
    if dry:
        say("! nodes boot without the HA runtime, the init node from the root disk")
        return
    devices = _remove(cluster, warn)
    if not failover_settings.is_member(cluster.root):
        release_first_node(cluster, warn)
    for line in devices.lines:
        say(line)
    say(
        "root failover ends with the next restart of the cluster; do it now, ssi-shutdown -r: "
        f"node {cluster.init_node.number} starts from the root disk then, and no other may"
    )
    devices.require_written()


def release_first_node(cluster: Cluster, warn: Say) -> None:
    """Let the init node's boot device start it from the root's disk; warn if that fails."""
    first = cluster.init_node
    try:
        localboot.release_boot_device(cluster, first)
    except Error as problem:
        warn(f"{problem}; start it from the root disk: {first.bootdev} may have the HA runtime and its keys")


def _remove(cluster: Cluster, warn: Say) -> localboot.DeviceUpdates:
    """Take root failover out of the next boot; return how the boot devices have fared."""
    members = {node.number for node in cluster.nodes if failover_settings.takes_part(cluster.root, node)}
    with configuration.lock_cluster(cluster.root):
        enable.remove_configuration(cluster.root)
    # While the engine serves the root, it may move, and its disk must not start a machine: ssi-shutdown does the rest.
    if not failover_settings.is_member(cluster.root):
        enable.finish_removal(cluster.root)
    devices = localboot.update_boot_devices(cluster)
    drbd_metadata.wipe_metadata(cluster)
    failover_update.sync_members_images(cluster.root, warn)
    for number in sorted(members.intersection(devices.absent)):
        warn(f"node {number}: {failover_update.STILL_HAS_ENGINE}")
    return devices
