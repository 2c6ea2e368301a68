"""The difference that planned changes would make, as lines: a unified diff of each text, + - ~ for all else.

``+`` is added, ``-`` removed, ``~`` replaced, ``!`` a command that is run.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping
from pathlib import Path

from openssi.cluster.boot import bonded_nodes, boot_services, kernel_choice
from openssi.cluster.boot.kernel_choice import KernelSettings
from openssi.cluster.config import clustertab, configuration
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc import derived_files
from openssi.cluster.etc.changes import Change, CommandChange, CopyChange, DirectoryChange, FileChange, LinkChange
from openssi.cluster.provision import node_mentions
from openssi.core import run
from openssi.core.errors import Error
from openssi.core.text import edited_files
from openssi.core.text.toml_edits import keep_comments
from openssi.core.text.unified_diff import text_difference
from openssi.netboot import dhcp
from openssi.netboot.kernel_images import find_kernel_images
from openssi.netboot.sync import TftpChanges

_OTHERS_MAY_READ = 0o044


def settings_difference(root: Path, path: str, text: str) -> list[str]:
    """Return the unified diff of the TOML file ``path`` below ``root`` when it gets the values of ``text``."""
    old = (root / path).read_text(errors="replace") if (root / path).exists() else None
    return text_difference(path, old, keep_comments(root / path, text))


def changes_difference(root: Path, changes: Iterable[Change]) -> list[str]:
    """Return the lines of difference that ``changes`` make on the tree ``root``; nothing for those already made."""
    return [line for change in changes for line in _difference(root, change)]


def _difference(root: Path, change: Change) -> list[str]:
    match change:
        case CommandChange():
            return [f"! {run.format_command(change.argv)} ({change.why})"]
        case DirectoryChange():
            return [] if (root / change.path).is_dir() else [f"+ /{change.path}/"]
        case CopyChange():
            return [] if (root / change.path).is_dir() else [f"+ /{change.path}/ (as /{change.source}/)"]
        case LinkChange():
            return _link_difference(root / change.path, change)
        case FileChange():
            return _file_difference(root / change.path, change)
    return [f"~ {change.title}"]


def _link_difference(place: Path, change: LinkChange) -> list[str]:
    if place.is_symlink() and str(place.readlink()) == change.target:
        return []
    sign = "~" if place.is_symlink() or place.exists() else "+"
    return [f"{sign} /{change.path} -> {change.target}"]


def _file_difference(place: Path, change: FileChange) -> list[str]:
    old = place.read_bytes() if place.exists() else None
    if old == change.data:
        return []
    if not change.mode & _OTHERS_MAY_READ:
        return [f"{'+' if old is None else '~'} /{change.path} (for root alone, {len(change.data)} bytes)"]
    text = None if old is None else old.decode(errors="surrogateescape")
    lines = text_difference(change.path, text, change.data.decode(errors="surrogateescape"))
    return lines or [f"{'+' if old is None else '~'} /{change.path} ({len(change.data)} bytes)"]


def boot_lines(changes: TftpChanges) -> list[str]:
    """Return a line for each file of the tftp tree that ``changes`` adds, replaces or removes."""
    return [
        *(f"+ /{dhcp.TREE}/{name}" for name in changes.added),
        *(f"~ /{dhcp.TREE}/{name}" for name in changes.changed),
        *(f"- /{dhcp.TREE}/{name}" for name in (*changes.removed, *changes.pruned)),
    ]


def boot_difference(cluster: Cluster, settings: KernelSettings | None = None) -> list[str]:
    """Return the difference that sync_boot_server() makes, with the same arguments."""
    settings = settings or kernel_choice.current_settings(cluster, find_kernel_images(cluster.root))
    return [
        *changes_difference(cluster.root, bonded_nodes.bond_driver_changes(cluster, settings)),
        *changes_difference(cluster.root, kernel_choice.settings_changes(cluster.root, settings)),
        *boot_lines(boot_services.compare_boot_server(cluster, settings)),
    ]


def add_difference(cluster: Cluster, names: Mapping[Node, str]) -> list[str]:
    """Return the difference made by adding the nodes in ``names``."""
    table = text = _table(cluster)
    for node in names:
        text = clustertab.put_node_line(text, node)
    return [
        *text_difference(configuration.TABLE, table, text),
        *(f"+ /cluster/node{node.number}/" for node in names),
        *_following(
            cluster, [*cluster.nodes, *names], {**cluster.names, **{node.number: name for node, name in names.items()}}
        ),
    ]


def change_difference(cluster: Cluster, node: Node, nodename: str | None) -> list[str]:
    """Return the difference made by replacing the line of a node by ``node``, and its name by ``nodename`` unless None."""
    table, number = _table(cluster), node.number
    lines = text_difference(configuration.TABLE, table, clustertab.put_node_line(table, node))
    if nodename is not None and nodename != cluster.name_of(number):
        for name in ("etc/hostname", "etc/nodename"):
            path = f"cluster/node{number}/{name}"
            lines += text_difference(path, f"{cluster.name_of(number)}\n", f"{nodename}\n")
    names = {**cluster.names, number: nodename or cluster.name_of(number)}
    others = [other for other in cluster.nodes if other.number != number]
    return lines + _following(cluster, [*others, node], names)


def remove_difference(cluster: Cluster, number: int) -> list[str]:
    """Return the difference that removing node ``number`` makes."""
    table = _table(cluster)
    lines = [
        *text_difference(configuration.TABLE, table, clustertab.drop_node_line(table, number)),
        f"- /cluster/node{number}/",
    ]
    lines += changes_difference(cluster.root, node_mentions.forget_changes(cluster.root, number))
    names = {other: name for other, name in cluster.names.items() if other != number}
    others = [node for node in cluster.nodes if node.number != number]
    return [*lines, f"- /{dhcp.HOSTS}/node{number}", *_following(cluster, others, names)]


def _following(cluster: Cluster, nodes: Iterable[Node], names: Mapping[int, str]) -> list[str]:
    """Return the difference of the files made from the table, and of the boot entries, once it holds ``nodes``."""
    future = dataclasses.replace(cluster, nodes=tuple(sorted(nodes, key=lambda node: node.number)))
    lines = changes_difference(cluster.root, derived_files.derived_changes(future, names))
    try:
        return lines + boot_difference(future)
    except Error as error:
        return [*lines, f"warning: boot entries would not be written: {error}"]


def _table(cluster: Cluster) -> str:
    return edited_files.read_edited_text(cluster.root / configuration.TABLE)
