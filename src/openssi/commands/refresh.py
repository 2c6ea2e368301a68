"""refresh: on the init node, update the files derived from clustertab, and reload the running servers."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from pathlib import Path

from openssi.cluster.config import configuration, hand_edits
from openssi.cluster.etc.changes import apply_changes
from openssi.cluster.etc.journal import Journal
from openssi.cluster.ha import moved_filesystems
from openssi.cluster.nfsroot import service_address
from openssi.cluster.provision import first_node_plan, node_directories, nodes
from openssi.commands import print_warning, root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.text.toml_edits import keep_comments


def _parser() -> Parser:
    return make_parser("refresh", "Update the files derived from /etc/clustertab, on the init node.")


def main(argv: Sequence[str]) -> int:
    """Finish interrupted changes, then update the derived files; does nothing on other nodes. Error when the exports fail."""
    _parser().parse_args(argv)
    root = root_directory()
    if not configuration.cluster_exists(root) or not configuration.is_init_node(root):
        return 0
    with configuration.lock_cluster(root):
        for line in node_directories.recover_node_directories(root):
            print(line)
        hand_edits.normalize_files(root, print)
        for line in hand_edits.list_edit_problems(configuration.load_cluster(root)):
            print_warning(line)
        node_directories.make_listed_directories(root, print)
        apply_changes(root, first_node_plan.plan_upgrade(configuration.load_cluster(root)), Journal(root), print)
        _finish_failover_off(root)
        if root == Path("/"):
            follow_card(root)
        if not nodes.refresh_cluster(root, print):
            raise Error(
                "the NFS server has not taken all exports: a node may get no root",
                hint="fix what the warning reports, then systemctl restart openssi-refresh",
            )
    return 0


def _finish_failover_off(root: Path) -> None:
    """Remove what root failover has left if the restart after ssi-failover off was interrupted."""
    if moved_filesystems.is_list_left_over(root):
        from openssi.cluster.failover import enable  # it loads all of mkinitrd, which a boot need not wait for

        enable.finish_removal(root)


def follow_card(root: Path) -> None:
    """Put the present name of the interconnect's card into the settings, if it has another one there."""
    cluster = configuration.load_cluster(root)
    card = service_address.interconnect_card(cluster, service_address.list_addresses(cluster))
    if card and card != cluster.settings.interface:
        path = root / configuration.SETTINGS
        files.write_file(path, keep_comments(path, dataclasses.replace(cluster.settings, interface=card).text))
        print(f"the interconnect interface is {card} now, not {cluster.settings.interface}")
