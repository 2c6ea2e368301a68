"""Nodes whose interconnect is a bond: the driver that their image needs, and what cannot be combined with it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

from openssi.cluster.boot.kernel_choice import KernelChoices, read_kernel_settings
from openssi.cluster.config.bond_argument import find_bond_mode
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc.changes import Change, CommandChange, FileChange
from openssi.cluster.ha import failover_settings
from openssi.cluster.remote.remote_commands import format_ranges
from openssi.core.errors import Error
from openssi.core.files import read_text_or_empty

DRIVER_LIST = "etc/mkinitrd/modules.d/openssi-bond"
_NOTICE = "# Written by ssi-ksync: the bonding driver, while kernel arguments have ssi.bond=. Changes are lost.\n"
_NO_FAILOVER = "root failover does not work on a bonded interconnect"


def _is_bonded(cluster: Cluster, arguments: str) -> bool:
    try:
        return bool(find_bond_mode(f"{cluster.settings.kernel_arguments} {arguments}"))
    except ValueError as problem:
        raise Error(str(problem), hint="correct it in /cluster/etc/cluster.toml or with ssi-kernel") from None


def _list_bonded(cluster: Cluster, choices: KernelChoices, nodes: Iterable[Node]) -> list[Node]:
    return [node for node in nodes if _is_bonded(cluster, choices.of(node.number).arguments)]


def bond_driver_changes(cluster: Cluster, choices: KernelChoices) -> list[Change]:
    """Return the changes that put the driver into the images for the first bond, and take it out after the last one."""
    path = cluster.root / DRIVER_LIST
    needed = _is_bonded(cluster, choices.all.arguments) or _list_bonded(cluster, choices, cluster.nodes)
    text = _NOTICE + ("?bonding\n" if needed else "")
    if (read_text_or_empty(path) or _NOTICE) == text:
        return []
    why = f"boot images {'with' if needed else 'without'} the bonding driver"
    return [FileChange(DRIVER_LIST, text), CommandChange(("mkinitrd", "--all", "--quiet"), why)]


def list_bond_warnings(cluster: Cluster, choices: KernelChoices) -> Iterator[str]:
    """Yield a line for the nodes whose bond has no second port; the init node has its own in /etc/network/interfaces."""
    bonded = _list_bonded(cluster, choices, cluster.nodes)
    if single := [node.number for node in bonded if "," not in node.mac and node != cluster.init_node]:
        yield f"warning: node {format_ranges(single)}: one MAC address, so the bond has one port (ssi-chnode N --mac A,B)"


def require_unbonded(cluster: Cluster, nodes: Iterable[Node], choices: KernelChoices | None = None) -> None:
    """Raise Error if one of the HA nodes ``nodes`` has a bond by ``choices``, which are the present ones by default."""
    if bonded := _list_bonded(cluster, choices or read_kernel_settings(cluster.root), nodes):
        raise Error(
            f"node {format_ranges([node.number for node in bonded])}: {_NO_FAILOVER}",
            hint="give ssi.bond= only to nodes that are not HA nodes; see README.network-bonding",
        )


def require_unbonded_members(cluster: Cluster, choices: KernelChoices | None = None) -> None:
    """Raise Error if root failover is enabled, and ``choices`` give a bond to a node that boots with the HA layer."""
    choices = choices or read_kernel_settings(cluster.root)
    bonded = _list_bonded(cluster, choices, cluster.nodes)
    members = [node for node in bonded if node.bootdev and failover_settings.takes_part(cluster.root, node)]
    require_unbonded(cluster, members, choices)


def require_unbonded_interface(cluster: Cluster) -> None:
    """On the init node, raise Error if its interconnect is a bond or lies on one."""
    name = cluster.settings.interface
    if name and _lies_on_bond(cluster.root / "sys/class/net" / name):
        raise Error(f"interface {name}: {_NO_FAILOVER}", hint="see README.network-bonding")


def _lies_on_bond(interface: Path) -> bool:
    return (interface / "bonding").is_dir() or any(map(_lies_on_bond, interface.glob("lower_*")))
