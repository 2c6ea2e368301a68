"""Adding, changing and removing nodes: safe when killed at any point, and when several commands run at once.

The line in /etc/clustertab decides whether a node is in the cluster; its directory follows (node_directories).
"""

from __future__ import annotations

import dataclasses
import os
import re
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

from openssi.cluster.boot import boot_services
from openssi.cluster.config import clustertab, configuration, hand_edits
from openssi.cluster.config.clustertab import Node
from openssi.cluster.etc import derived_files
from openssi.cluster.ha import failover_members
from openssi.cluster.membership import serf
from openssi.cluster.provision import node_directories, node_mentions, node_requests
from openssi.cluster.provision.node_requests import NodeRequest
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.text import edited_files

Say = Callable[[str], None]


def add_node(root: Path, request: NodeRequest, say: Say = lambda _: None) -> Node:
    """Add a node to the cluster on the tree ``root`` and return its line; Error when ``request`` is refused."""
    return add_nodes(root, [request], say)[0]


def add_nodes(root: Path, requests: Sequence[NodeRequest], say: Say = lambda _: None) -> list[Node]:
    """Add nodes to the cluster on the tree ``root`` and return their lines; Error, and none is added, when one is refused.

    Once the table has the new lines the nodes are in, even if the rest is interrupted.
    """
    with configuration.lock_cluster(root, say):
        node_directories.recover_node_directories(root)
        cluster = configuration.load_cluster(root)
        added = node_requests.check_requests(cluster, requests)
        hand_edits.require_valid_addresses(cluster)
        text = _read_table(root)
        for node, request in zip(added, requests, strict=True):
            node_directories.make_new_directory(cluster, node, request.nodename)
            text = clustertab.put_node_line(text, node)
        serf.forget_former_machines(root, [node.number for node in added])
        os.sync()  # the directories are on the disk before the table has the nodes
        _write_table(root, text)
        node_directories.install_new_directories(root, [node.number for node in added])
        refresh_cluster(root, say)
    return added


def remove_node(root: Path, number: int, say: Say = lambda _: None) -> None:
    """Remove node ``number`` from the cluster, with its directory and its lines in other files; Error for the init node and members of root failover."""
    with configuration.lock_cluster(root, say):
        node_directories.recover_node_directories(root)
        cluster = configuration.load_cluster(root)
        if cluster.node(number) == cluster.init_node:
            raise Error(f"node {number}: the init node; without it there is no cluster", hint="ssi-create --undo")
        failover_members.require_no_member(root, number)
        text = clustertab.drop_node_line(_read_table(root), number)
        hand_edits.check_table_addresses(cluster, text)
        # First: the next machine with this number must not get a line that swaps onto its disk, or formats it.
        for change in node_mentions.forget_changes(root, number):
            files.write_file(root / change.path, change.data, mode=change.mode)
        machine_id = files.read_text_or_empty(configuration.node_directory(root, number) / "etc/machine-id").strip()
        node_directories.set_directory_aside(root, number)
        _write_table(root, text)
        if re.fullmatch(r"[0-9a-f]{32}", machine_id):
            shutil.rmtree(root / "var/log/journal" / machine_id, ignore_errors=True)
        node_directories.recover_node_directories(root)
        refresh_cluster(root, say)


def change_node(root: Path, old: Node, new: Node, nodename: str | None = None, say: Say = lambda _: None) -> Node:
    """Change what differs between ``old`` and ``new`` in that node's line, and its name; Error when a value is taken.

    Returns the new line. It keeps what another command has changed since ``old`` was read.
    """
    changes = {key: value for key, value in vars(new).items() if value != getattr(old, key)}
    with configuration.lock_cluster(root, say):
        node_directories.recover_node_directories(root)
        cluster = configuration.load_cluster(root)
        changed = dataclasses.replace(cluster.node(old.number), **changes)
        node_requests.check_changed_node(cluster, changed, nodename)
        text = clustertab.put_node_line(_read_table(root), changed)
        hand_edits.check_table_addresses(cluster, text)
        _write_table(root, text)
        if nodename is not None:
            home = configuration.node_directory(root, changed.number)
            files.write_file(home / "etc/hostname", f"{nodename}\n")
            files.write_file(home / "etc/nodename", f"{nodename}\n")
        refresh_cluster(root, say)
    return changed


def refresh_cluster(root: Path, say: Say) -> bool:
    """Update everything made from the table: trust, exports, DHCP and boot entries; the caller holds the lock.

    Returns False if the NFS server has not taken the exports.
    """
    cluster = configuration.load_cluster(root)
    for line in derived_files.duplicate_names(cluster):
        say(f"warning: {line}")
    derived_files.refresh_derived_files(cluster)
    try:
        boot_services.sync_boot_server(cluster, say=say)
    except Error as problem:
        say(f"warning: boot entries not written: {problem}; fix this, then run ssi-ksync")
    return boot_services.reload_boot_server(cluster, say)


def _read_table(root: Path) -> str:
    return edited_files.read_edited_text(root / configuration.TABLE)


def _write_table(root: Path, text: str) -> None:
    files.write_file(root / configuration.TABLE, clustertab.normalize_clustertab(text, f"/{configuration.TABLE}"))
