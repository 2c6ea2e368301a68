"""The plan of ssi-failover on --boot is carried out, up to where root failover itself is enabled: disks, roles, and a boot of each other HA node."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from openssi.cluster.boot import localboot
from openssi.cluster.config import configuration
from openssi.cluster.failover import drbd, enable, fence_trial, spare_disks, watchdogs
from openssi.cluster.failover.setup_plan import NodePlan, SetupPlan
from openssi.cluster.failover.spare_disks import BOOT, METADATA, REPLICA
from openssi.cluster.ha import failover_settings, iscsi
from openssi.cluster.provision import nodes
from openssi.cluster.remote import remote_commands
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.prompt import Say
from openssi.core.text.toml_edits import keep_comments

# Only the boot image of root failover does that by itself.
_LOG_IN = f'findfs "$2" || {{ modprobe --quiet iscsi_tcp; ssi_node=$1; . /{iscsi.LOGIN}; udevadm settle; }}'


def prepare_nodes(plan: SetupPlan, say: Say) -> list[str]:
    """Give each HA node its disks and its role; return the values of --copy for the replicas.

    The first node's disks stay as they are until the others have booted from theirs. After an Error the cluster boots as it did.
    """
    copies = [_pin_copy(plan, text) for text in plan.more_copies]
    _load_watchdogs(plan, plan.nodes)
    enable.require_reservations(plan.target.nodes, plan.settings)
    _allow_failover(plan)
    for node in plan.others:
        copies += _prepare_node(plan, node, say)
    _try_boot_devices(plan, say)
    _load_watchdogs(plan, plan.others)
    for node in plan.others:
        if node.serves and not plan.is_replicated and iscsi.read_login_script(plan.cluster.root):
            log_in = ["sh", "-c", _LOG_IN, "sh", str(node.number), plan.settings.device]
            remote_commands.ask_node(node.number, log_in, hint="see ha-iscsi in the manual")
    return copies + _prepare_node(plan, plan.first, say)


def _pin_copy(plan: SetupPlan, text: str) -> str:
    """Return the value of --copy with names of its partitions that last: a disk is sda at one boot and sdb at the next."""
    point, number, paths = drbd.split_place(plan.cluster, text)
    lasting = [spare_disks.inspect_device(number, path).lasting_path or path for path in paths]
    return f"{point}={number}:{':'.join(lasting)}"


def _load_watchdogs(plan: SetupPlan, chosen: Iterable[NodePlan]) -> None:
    for node in chosen:
        if node.watchdog:
            watchdogs.load_watchdog(node.number, node.watchdog, plan.settings.watchdog_s)


def _allow_failover(plan: SetupPlan) -> None:
    """Change the answer to ssi-create's question."""
    root = plan.cluster.root
    with configuration.lock_cluster(root):
        settings = configuration.load_cluster(root).settings
        if not settings.root_failover:
            path = root / configuration.SETTINGS
            files.write_file(path, keep_comments(path, replace(settings, root_failover=True).text))


def _prepare_node(plan: SetupPlan, node: NodePlan, say: Say) -> list[str]:
    """Make the partitions and the boot device of ``node``, and enter it in the table; return --copy for its replica, if it has one."""
    root = plan.cluster.root
    say(f"node {node.number}: preparing {', '.join(dict.fromkeys(device.path for device in node.devices.values()))}")
    paths = {purpose: device.lasting_path for purpose, device in node.devices.items()}
    for disk, sizes in node.partitions.items():
        paths |= spare_disks.partition_disk(disk, sizes, node.firmware)
    spare_disks.format_boot_device(node.number, paths[BOOT], node.firmware)
    with failover_settings.lock_members(root):
        failover_settings.require_off(root)
        cluster = configuration.load_cluster(root)
        old = cluster.node(node.number)
        new = replace(old, initnode=node.serves, bootdev=localboot.stable_device_name(cluster, old, paths[BOOT]))
        if new != old:
            new = nodes.change_node(root, old, new, say=say)
        if node in plan.others:
            localboot.install_boot_device(configuration.load_cluster(root), new, boot_entry=True)
    replica = [paths[purpose] for purpose in (REPLICA, METADATA) if purpose in paths]
    return [f"{node.number}:{':'.join(replica)}"] if replica else []


def _try_boot_devices(plan: SetupPlan, say: Say) -> None:
    """Reset the other HA nodes, all at once; Error unless each comes back from its boot device."""
    cluster = configuration.load_cluster(plan.cluster.root)
    boots = {node.number: fence_trial.require_spare_node(cluster, node.number) for node in plan.others}
    for node in plan.others:
        if node.watchdog:
            say(f"node {node.number}: resetting it by its watchdog")
            watchdogs.starve_watchdog(node.number, plan.settings.watchdog_s)
        else:
            say(f"node {node.number}: rebooting it")
            remote_commands.ask_node(node.number, ["systemd-run", "--quiet", "--on-active=2", "systemctl", "reboot"])
    for node in plan.others:
        cause, hint = ("watchdog", watchdogs.HINT) if node.watchdog else ("reboot command", "look at its console")
        fence_trial.await_restart(cluster, node.number, boots[node.number], say, cause=cause, hint=hint)
        fence_trial.await_up(cluster, node.number)
        if not localboot.has_booted_from_device(cluster.node(node.number)):
            raise Error(
                f"node {node.number}: is back, but not from {node.devices[BOOT].path}; root failover stays disabled",
                hint="put that disk first in the boot order of its firmware, and repeat the command",
            )
        say(f"node {node.number}: is back from its boot device")
