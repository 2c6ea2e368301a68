"""Nodes whose interconnect is a bond or a bridge: the drivers that their images need, and the first node's as an HA node.

Without root failover Debian builds the first node's interconnect. With it the initrd does, by kernel arguments that are noted from
the running interface while Debian still has it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

from openssi.cluster.boot.kernel_choice import KernelChoice, KernelChoices, read_kernel_settings
from openssi.cluster.config import configuration, link_stack
from openssi.cluster.config.bond_argument import find_value, list_link_drivers
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc.changes import Change, CommandChange, FileChange
from openssi.cluster.ha import failover_settings
from openssi.cluster.remote.remote_commands import format_ranges
from openssi.core.errors import Error
from openssi.core.files import read_text_or_empty
from openssi.core.text import edited_files

DRIVER_LIST = "etc/mkinitrd/modules.d/openssi-bond"
_NOTICE = "# Written by ssi-ksync: the drivers for the kernel arguments ssi.bond= and ssi.bridge=. Changes are lost.\n"
_NOTE_HEAD = "# Kernel arguments that build this node's interconnect with root failover; see README.network-bonding.\n"


def _list_drivers(cluster: Cluster, arguments: str) -> list[str]:
    try:
        return list_link_drivers(f"{cluster.settings.kernel_arguments} {arguments}")
    except ValueError as problem:
        raise Error(str(problem), hint="correct it in /cluster/etc/cluster.toml or with ssi-kernel") from None


def bond_driver_changes(cluster: Cluster, choices: KernelChoices) -> list[Change]:
    """Return the changes that put a driver into the images for the first bond or bridge, and take it out after the last one."""
    entries = [choices.all, *(choices.of(node.number) for node in cluster.nodes)]
    drivers = sorted({driver for entry in entries for driver in _list_drivers(cluster, entry.arguments)})
    text = _NOTICE + "".join(f"?{driver}\n" for driver in drivers)
    if (read_text_or_empty(cluster.root / DRIVER_LIST) or _NOTICE) == text:
        return []
    why = (
        f"boot images with the {' and the '.join(drivers)} driver"
        if drivers
        else "boot images without bonds and bridges"
    )
    return [FileChange(DRIVER_LIST, text), CommandChange(("mkinitrd", "--all", "--quiet"), why)]


def list_bond_warnings(cluster: Cluster, choices: KernelChoices) -> Iterator[str]:
    """Yield a line for the nodes whose bond has no second port; without root failover the init node's is Debian's."""
    single = [
        node.number
        for node in cluster.nodes
        if "," not in node.mac
        and (node != cluster.init_node or failover_settings.takes_part(cluster.root, node))
        and "bonding" in _list_drivers(cluster, read_device_arguments(cluster, node, choices))
    ]
    if single:
        yield f"warning: node {format_ranges(single)}: one MAC address, so the bond has one port (ssi-chnode N --mac A,B)"


def read_device_arguments(cluster: Cluster, node: Node, choices: KernelChoices | None = None) -> str:
    """Return the arguments of ssi-kernel for the boot device of ``node``; an HA node's noted ones come before its own."""
    choices = choices or read_kernel_settings(cluster.root)
    noted = _read_note(cluster, node) if failover_settings.takes_part(cluster.root, node) else ""
    own = choices.node.get(str(node.number), KernelChoice())
    return " ".join(filter(None, (choices.all.arguments, noted, own.arguments)))


def require_ha_interconnect(cluster: Cluster, ha_nodes: Iterable[Node]) -> None:
    """Raise Error unless the initrd can build the interconnect of each of ``ha_nodes``; nothing is written."""
    choices = read_kernel_settings(cluster.root)
    for node in ha_nodes:
        _list_drivers(cluster, choices.of(node.number).arguments)
        _next_note(cluster, node)


def interconnect_changes(cluster: Cluster, driver_list: Path) -> list[Change]:
    """Return the changes that note the first node's interconnect, and name its drivers in ``driver_list`` of the HA nodes' image."""
    notes = {node: _next_note(cluster, node) for node in cluster.nodes}
    drivers = sorted({driver for note in notes.values() for driver in list_link_drivers(note)})
    changes: list[Change] = [
        FileChange(str(_note_path(Path(), node)), f"{_NOTE_HEAD}{note}\n")
        for node, note in notes.items()
        if note != _read_note(cluster, node)
    ]
    if drivers or (cluster.root / driver_list).exists():
        changes.append(FileChange(str(driver_list), "".join(f"{driver}\n" for driver in drivers)))
    return changes


def _note_path(root: Path, node: Node) -> Path:
    return configuration.node_directory(root, node.number) / "interconnect"


def _read_note(cluster: Cluster, node: Node) -> str:
    path = _note_path(cluster.root, node)
    lines = edited_files.split_lines(edited_files.read_edited_text(path)) if path.exists() else ()
    try:
        return configuration.check_new_arguments(" ".join(word for _, words in lines for word in words))
    except ValueError as problem:
        raise Error(f"{path}: {problem}") from None


def _next_note(cluster: Cluster, node: Node) -> str:
    """Return the arguments of the running interface if ``node`` is this machine and Debian has built that; else those noted."""
    here = configuration.this_node_number(cluster.root) in (None, node.number)
    if here and node.number == cluster.init_node.number and not failover_settings.is_member(cluster.root):
        return _describe_interconnect(cluster, node)
    return _read_note(cluster, node)


def _describe_interconnect(cluster: Cluster, node: Node) -> str:
    root, name = cluster.root, cluster.settings.interface
    if not name:
        return ""
    stack = link_stack.read_link_stack(root, name)
    ports = link_stack.list_port_macs(root, name)
    if ports and set(ports) != set(node.mac.split(",")):
        raise Error(
            f"node {node.number}: /{configuration.TABLE} has {node.mac}: expected the NICs of {name}, to build it at boot",
            hint=f"ssi-create --yes registers them: {','.join(ports)}",
        )
    for lower in stack.names[1:]:
        for network, _ in link_stack.list_routes(root, lower):
            raise Error(
                f"interface {lower}: lies under the interconnect {name}, and would lose {network} with root failover",
                hint="move that network to a VLAN or NIC of its own; see README.network-bonding",
            )
    common = f"{cluster.settings.kernel_arguments} {read_kernel_settings(root).all.arguments}"
    values = {"ssi.bond": stack.bond, "ssi.vlan": stack.vlan, "ssi.bridge": stack.bridge}
    # An empty value cancels that of the other nodes.
    words = [f"{key}={value}" for key, value in values.items() if value or find_value(common, key)]
    words += [f"ssi.route={network},{router}" for network, router in link_stack.list_routes(root, name) if router]
    try:
        return configuration.check_new_arguments(" ".join(words))
    except ValueError as problem:
        raise Error(f"interface {name}: {problem}", hint="rename the interface") from None
