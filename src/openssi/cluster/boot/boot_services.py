"""The boot server on the init node: its tftp tree, made from the cluster's state, and its daemons."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from openssi.cluster.boot import bonded_nodes, kernel_choice
from openssi.cluster.boot.kernel_choice import KernelSettings
from openssi.cluster.config import configuration, hand_edits
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc import derived_files
from openssi.cluster.etc.changes import apply_changes
from openssi.cluster.etc.journal import Journal
from openssi.cluster.ha import failover_settings
from openssi.core import run
from openssi.core.errors import Error
from openssi.netboot import dhcp, kernel_images, loaders, tftp_tree
from openssi.netboot.kernel_images import KernelImage
from openssi.netboot.serial_console import list_console_warnings
from openssi.netboot.sync import TftpChanges, compare_tftp_tree, sync_tftp_tree
from openssi.netboot.tftp_tree import TftpPlan

_DNSMASQ = "openssi-dnsmasq.service"


def sync_boot_server(
    cluster: Cluster, settings: KernelSettings | None = None, *, say: Callable[[str], None] = lambda _: None
) -> TftpChanges:
    """Update the tftp tree from the table, the kernels and the initrds; return the changes, or Error without a kernel.

    Nodes boot the kernels of ``settings``, by default those that are chosen; ``say`` gets a line for each
    change of kernel, and warnings about new entries. The caller holds the cluster lock.
    """
    hand_edits.require_valid_addresses(cluster)
    images = kernel_images.find_kernel_images(cluster.root)
    settings = settings or kernel_choice.current_settings(cluster, images)
    plan = _plan(cluster, images, settings)
    if driver_changes := bonded_nodes.bond_driver_changes(cluster, settings):
        for line in apply_changes(cluster.root, driver_changes, Journal(cluster.root), lambda _: None):
            say(f"warning: {line}; fix this, then run ssi-ksync --build")
        plan = _plan(cluster, kernel_images.find_kernel_images(cluster.root), settings)
    for line in kernel_choice.choice_lines(kernel_choice.read_kernel_settings(cluster.root), settings):
        say(line)
    changes = kernel_choice.settings_changes(cluster.root, settings)
    apply_changes(cluster.root, changes, Journal(cluster.root), lambda _: None)
    tree_changes = sync_tftp_tree(cluster.root / dhcp.TREE, plan)
    arguments = [cluster.settings.kernel_arguments, *(choice.arguments for _, choice in settings.tables())]
    if tree_changes.stale:
        for line in (*list_console_warnings(" ".join(arguments)), *bonded_nodes.list_bond_warnings(cluster, settings)):
            say(line)
    return tree_changes


def compare_boot_server(cluster: Cluster, settings: KernelSettings | None = None) -> TftpChanges:
    """Return the changes that sync_boot_server() would make; nothing is written."""
    images = kernel_images.find_kernel_images(cluster.root)
    settings = settings or kernel_choice.current_settings(cluster, images)
    return compare_tftp_tree(cluster.root / dhcp.TREE, _plan(cluster, images, settings))


def _plan(cluster: Cluster, images: Sequence[KernelImage], settings: KernelSettings) -> TftpPlan:
    network = derived_files.boot_network(cluster)
    return tftp_tree.plan_tftp_tree(
        replace(network, arguments=f"{network.arguments} {settings.all.arguments}".strip()),
        cluster.nodes,
        kernel_images.put_image_first(images, settings.all.kernel),
        loaders.find_loaders(cluster.root),
        choices={int(number): choice for number, choice in settings.node.items()},
    )


def reload_boot_server(cluster: Cluster, say: Callable[[str], None]) -> bool:
    """Make the servers on the init node follow the files made from the table; ``say`` gets a line for each failure.

    Returns False if the exports have failed, for which no server's unit fails. On another node nothing is done:
    the init node watches the table (openssi-refresh.path), with root failover each ten seconds.
    """
    root = cluster.root
    if root != Path("/") or not configuration.is_init_node(root) or not Path("/run/systemd/system").is_dir():
        return True
    return reload_servers(cluster, say, restart=has_newer_settings(root, _start_of_dnsmasq()))


def reload_servers(cluster: Cluster, say: Callable[[str], None], *, restart: bool) -> bool:
    """Run all of reload_commands(), with a line for each that fails; return False if the root is served here and not exported."""
    exported, *_ = [_try_command(argv, say) for argv in reload_commands(cluster, restart=restart)]
    # The root may just have moved to another node, which exports it.
    return exported or (
        failover_settings.is_member(cluster.root) and not (cluster.root / failover_settings.SERVED_HERE).exists()
    )


def _try_command(argv: Sequence[str], say: Callable[[str], None]) -> bool:
    try:
        run.run(argv, timeout=run.PATIENCE_S)
    except Error as problem:
        say(f"warning: {run.format_command(argv)}: {problem}")
        return False
    return True


def _start_of_dnsmasq() -> str:
    words = ["systemctl", "show", "--value", "--timestamp=unix", "--property=ExecMainStartTimestamp", _DNSMASQ]
    try:
        return run.output(words, timeout=run.PATIENCE_S).decode()
    except Error:
        return ""


def has_newer_settings(root: Path, started: str) -> bool:
    """Return True if the settings are newer than the start of dnsmasq, ``started``, as systemctl prints it: @SECONDS.

    This also covers settings written by another node, or by an interrupted update. A start in the future tells nothing: the clock was set back.
    """
    second = started.strip().removeprefix("@")
    paths = [path for path in (root / dhcp.CONFIGURATION, root / dhcp.ENVIRONMENT) if path.exists()]
    if not second.isdecimal():
        return False
    return int(second) > time.time() or any(path.stat().st_mtime >= int(second) for path in paths)


def reload_commands(cluster: Cluster, *, restart: bool = False) -> list[list[str]]:
    """Return the commands that make the running servers follow the table; one that is not running reads it when it starts.

    The first one is for the exports. ``restart`` is for new settings: while they run, the servers read the nodes only.
    """
    on = derived_files.boot_network(cluster)
    leases = dhcp.read_leases(cluster.root / dhcp.LEASES)
    servers = ["try-restart", _DNSMASQ, "openssi-httpd.service"] if restart else ["try-reload-or-restart", _DNSMASQ]
    # With root failover the HA layer serves the root.
    member = failover_settings.is_member(cluster.root)
    return [
        [failover_settings.IN_LAYER, "/lib/failover/export", cluster.service_address]
        if member
        else ["exportfs", "-ra"],
        ["/usr/lib/openssi/guard-ports"],
        ["systemctl", *servers],
        *(dhcp.release_command(on.interface, lease) for lease in dhcp.find_stale_leases(leases, cluster.nodes, on)),
    ]
