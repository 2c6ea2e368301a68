"""Files that were edited by hand: they pass the checks of the commands, and get the form that shell scripts read."""

from __future__ import annotations

import stat
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from openssi.cluster.config import clustertab, configuration, fstab, plain_tables, services
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.text import edited_files


def check_table_addresses(cluster: Cluster, text: str) -> None:
    """Raise Error with the line of the table ``text`` that is faulty, or has an address that no node of ``cluster`` may have."""
    clustertab.parse_clustertab(text, f"/{configuration.TABLE}", partial(_check_address, cluster))


def require_valid_addresses(cluster: Cluster) -> None:
    """Raise Error as check_table_addresses() does for /etc/clustertab; it is read only if a node of ``cluster`` is wrong."""
    try:
        for node in cluster.nodes:
            _check_address(cluster, node)
    except ValueError as problem:
        check_table_addresses(cluster, edited_files.read_edited_text_or_empty(cluster.root / configuration.TABLE))
        raise Error(f"/{configuration.TABLE}: node {node.number}: {problem}") from None


def _check_address(cluster: Cluster, node: Node) -> None:
    configuration.check_node_address(cluster, node.ip)


def normalize_files(root: Path, say: Callable[[str], None]) -> None:
    """Save the files that the initrd and onnode read as those expect them, if they are not; the caller holds the lock.

    Error if one of them is faulty; it is left as it is then.
    """
    numbers = [node.number for node in clustertab.read_clustertab(root / configuration.TABLE)]
    readers: dict[str, Callable[[Path], str]] = {
        configuration.TABLE: lambda path: clustertab.normalize_clustertab(edited_files.read_edited_text(path)),
        configuration.SETTINGS: edited_files.read_toml_text,
        configuration.PERNODE: lambda path: edited_files.read_edited_text(path).replace("\u00a0", " "),
        **{f"cluster/node{number}/etc/nodename": _read_name_line for number in numbers},
    }
    for name, read in readers.items():
        path = (root / name).resolve()
        if path.is_file() and (content := read(path).encode()) != path.read_bytes():
            files.write_file(path, content, mode=stat.S_IMODE(path.stat().st_mode))
            say(f"/{name}: saved again in its plain form, with the same meaning")


def _read_name_line(path: Path) -> str:
    name = edited_files.read_name(path)
    return f"{name}\n" if name else edited_files.read_edited_text(path, edited_files.ANYWHERE)


def list_edit_problems(cluster: Cluster) -> Iterator[str]:
    """Yield file, line and cause of each thing in the administrator's files that does not do what it says."""
    for find in (_find_in_settings, _find_in_table, _find_in_pernode, _find_in_services, _find_in_mount_tables):
        try:
            yield from find(cluster)
        except Error as problem:
            yield str(problem)


def _find_in_settings(cluster: Cluster) -> Iterator[str]:
    try:
        configuration.check_new_arguments(cluster.settings.kernel_arguments)
    except ValueError as problem:
        yield f"/{configuration.SETTINGS}: {problem}"


def _find_in_table(cluster: Cluster) -> Iterator[str]:
    for line, columns in edited_files.split_lines(edited_files.read_edited_text(cluster.root / configuration.TABLE)):
        node, where = cluster.node(int(columns[0])), f"/{configuration.TABLE}: line {line}"
        if not configuration.node_directory(cluster.root, node.number).is_dir():
            yield f"{where}: node {node.number} cannot boot without /cluster/node{node.number} (remove the line, and run ssi-addnode)"
        if node.initnode and node != cluster.init_node and not cluster.settings.root_failover:
            yield f"{where}: node {node.number} has the init flag, but root failover is not enabled (write 0)"


def _find_in_pernode(cluster: Cluster) -> Iterator[str]:
    text = edited_files.read_edited_text_or_empty(cluster.root / configuration.PERNODE)
    for line, words in edited_files.split_lines(text):
        if len(words) > 1 or not words[0].startswith("/") or ".." in words[0].split("/"):
            yield f"/{configuration.PERNODE}: line {line}: '{' '.join(words)}': expected one absolute path without blanks or .."


def _find_in_services(cluster: Cluster) -> Iterator[str]:
    for rule in services.load_services(cluster.root).values():
        if rule.scope not in services.WORDS and (absent := _list_absent(cluster, rule.scope)):
            yield f"{rule.source}: {rule.unit}: {absent}"


def _find_in_mount_tables(cluster: Cluster) -> Iterator[str]:
    for name, place in fstab.TABLES.items():
        text = plain_tables.read_plain_table(cluster.root, name)
        if "\0" in text or "\r" in text.rstrip("\r"):
            yield f"/{name}: neither mount nor systemd can read it (save it as UTF-8 with Unix line ends)"
            continue
        yield from plain_tables.list_table_faults(cluster.root, name)
        for number, line in enumerate(text.split("\n"), 1):
            if column := plain_tables.find_options(line, place):
                device, point, kind, *_ = line.split()
                entry = fstab.FstabEntry(device, point, kind, tuple(column[0].split(",")))
                if problem := _explain_unreached_nodes(cluster, entry, mounts=name == "etc/fstab"):
                    yield f"/{name}: line {number}: {problem}"


def _explain_unreached_nodes(cluster: Cluster, entry: fstab.FstabEntry, *, mounts: bool) -> str:
    """Return why ``entry`` reaches fewer nodes than it names, "" if it does not; ``mounts`` is True for a line of fstab."""
    marks = [at for at, option in enumerate(entry.options) if option.startswith((fstab.OPTION, "node="))]
    if len(marks) > 1:
        return f"only the last {fstab.OPTION} counts (join nodes by colons: 2:3)"
    if entry.nodes is None or entry.nodes in ("*", plain_tables.NOBODY):
        return ""
    for option in entry.options[marks[0] + 1 :][:1]:
        if option.lower() in map(str.lower, cluster.names.values()):
            return f"'{option}' is taken for a mount option: a comma ends {fstab.OPTION} (join nodes by colons: 2:3)"
    first, *others = entry.nodes.split(":")
    if others and not (mounts and (entry.shared or entry.moves or entry.point == "/")):
        remedy = "write one line for each node" + (", or add _netdev if a server has it" if mounts else "")
        return f"node {first} alone uses it, since a disk has one user ({remedy})"
    return _list_absent(cluster, entry.nodes)


def _list_absent(cluster: Cluster, nodes: str) -> str:
    present = {str(node.number) for node in cluster.nodes}
    absent = [number for number in nodes.split(":") if number not in present]
    return f"node {', '.join(absent)}: not in /{configuration.TABLE}" if absent else ""
