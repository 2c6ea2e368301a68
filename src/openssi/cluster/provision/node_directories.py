"""/cluster/node<N>, the directory of a node: made under another name, put in place, moved aside and recovered.

A node's directory is made whole under another name and renamed once the table has the node; it is renamed away
before the line goes. recover_node_directories() finishes or undoes an interrupted change so that the directories
match the table.
"""

from __future__ import annotations

import secrets
import shutil
from collections.abc import Callable, Iterable
from pathlib import Path

from openssi.cluster.cdsl import cdsl
from openssi.cluster.config import clustertab, configuration
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc.changes import CopyChange, DirectoryChange, apply_changes, copy_tree
from openssi.cluster.etc.derived_files import INTERCONNECT_NOTE
from openssi.cluster.etc.journal import Journal
from openssi.cluster.provision.first_node_plan import CHRONY, chrony_node_text
from openssi.core import files
from openssi.core.errors import Error

_NEW, _OLD = ".new-node", ".old-node"
INTERFACES = f"auto lo\niface lo inet loopback\n{INTERCONNECT_NOTE}\n"


def make_new_directory(cluster: Cluster, node: Node, nodename: str) -> None:
    """Make the directory of the new ``node`` under its temporary name; Error when the node has one already.

    The caller syncs the disk before the table gets the node.
    """
    root = cluster.root
    home = configuration.node_directory(root, node.number)
    if home.exists():
        raise Error(
            f"/cluster/{home.name}: exists, but the table has no such node",
            hint="move it away if nobody needs it",
        )
    paths = configuration.list_node_directories(root)
    for path in paths:
        cdsl.check_cdsl_path(Path("/", path))
    new = _aside(root, _NEW, node.number)
    own = _write_own_files(cluster, nodename, new)
    for path in paths:
        (new / path).parent.mkdir(parents=True, exist_ok=True)
        copy_tree(root / path, new / path, content=False)
    first = cluster.init_node.number
    others = [link for link in cdsl.list_cdsls(root, first) if link.as_posix().lstrip("/") not in own]
    for link in others:
        cdsl.copy_cdsl(root, link, first, new)


def _write_own_files(cluster: Cluster, nodename: str, new: Path) -> set[str]:
    """Write the files that differ from node to node into the directory ``new``; return their paths."""
    for directory in ("etc/network", f"{Path(CHRONY).parent}", "var/lib"):
        (new / directory).mkdir(parents=True)
    own = {
        "etc/nodename": f"{nodename}\n",
        "etc/hostname": f"{nodename}\n",
        "etc/machine-id": f"{secrets.token_hex(16)}\n",
        "etc/network/interfaces": INTERFACES,
        CHRONY: chrony_node_text(cluster.service_address),
    }
    for path, text in own.items():
        files.write_file(new / path, text, mode=0o444 if path == "etc/machine-id" else 0o644, durable=False)
    return set(own)


def install_new_directories(root: Path, numbers: Iterable[int]) -> None:
    """Give the new directories of the nodes ``numbers`` their final names; the table must have the nodes already."""
    for number in numbers:
        (root / "cluster" / f"{_NEW}{number}").rename(configuration.node_directory(root, number))
    files.sync_directory(root / "cluster")


def set_directory_aside(root: Path, number: int) -> None:
    """Rename the directory of node ``number``, if there is one, so that it is removed once the table's line is."""
    home = configuration.node_directory(root, number)
    if home.exists():
        home.rename(_aside(root, _OLD, number))


def _aside(root: Path, prefix: str, number: int) -> Path:
    path = root / "cluster" / f"{prefix}{number}"
    if path.exists():
        shutil.rmtree(path)
    return path


def recover_node_directories(root: Path) -> list[str]:
    """Finish or undo an interrupted add or remove so that the node directories match the table; return log lines.

    The caller holds the cluster lock.
    """
    cdsl.recover_cdsl_change(root)
    numbers = {node.number for node in clustertab.read_clustertab(root / configuration.TABLE)}
    files.remove_temporaries([root / configuration.TABLE, root / "etc/fstab"])
    lines = []
    for aside in sorted((root / "cluster").glob(".*-node*")):
        kind, _, digits = aside.name.partition("-node")
        if kind not in (".new", ".old") or not digits.isdecimal():
            continue
        home = configuration.node_directory(root, int(digits))
        if int(digits) in numbers and not home.exists():
            aside.rename(home)
            lines.append(f"/cluster/{home.name}: put in place")
        else:
            shutil.rmtree(aside)
            lines.append(f"/cluster/{aside.name}: removed")
    return lines


def make_listed_directories(root: Path, say: Callable[[str], None]) -> None:
    """Make the directories listed in /cluster/etc/pernode for each node that has none yet; the caller holds the lock.

    Nodes mount them at their next boot. The init node's copy has the present content, which was its own; the others
    get only the directories in it, as a new node does.
    """
    cluster = configuration.load_cluster(root)
    first, journal = cluster.init_node, Journal(root)
    nodes = [node for node in cluster.nodes if configuration.node_directory(root, node.number).is_dir()]
    for path in configuration.list_node_directories(root):
        try:
            cdsl.check_cdsl_path(Path("/", path))
        except Error as problem:
            say(f"warning: /{configuration.PERNODE}: {problem}")
            continue
        missing = [] if (root / path).is_dir() else [DirectoryChange(path)]
        copies = [CopyChange(path, f"cluster/node{node.number}/{path}", content=node == first) for node in nodes]
        apply_changes(root, [*missing, *copies], journal, say)
