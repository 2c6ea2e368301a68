"""The cluster's configuration on its shared root: nodes, names, interconnect, service address.

The source is /etc/clustertab, /etc/clustername, /cluster/etc/cluster.toml and /cluster/node<N>/. Everything else
(DHCP entries, boot entries, exports, trust between the nodes) is derived from it, under the one lock.
"""

from __future__ import annotations

import dataclasses
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property, partial
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

from openssi.cluster.config import clustertab
from openssi.cluster.config.bond_argument import list_link_drivers
from openssi.cluster.config.clustertab import Node
from openssi.core import config, files
from openssi.core.errors import Error
from openssi.core.network.addresses import parse_interface, parse_ipv4
from openssi.core.text import edited_files

TABLE = "etc/clustertab"
NAME = "etc/clustername"
SETTINGS = "cluster/etc/cluster.toml"
LOCK = "cluster/etc/lock"
SERF_KEY = "cluster/etc/serf-key"
INITNODE = "etc/openssi/initnode"
PERNODE = "cluster/etc/pernode"
# Node-specific directories, mounted by the node's initrd; the administrator can list more in PERNODE.
OWN_DIRECTORIES = ("var/lib/systemd", "var/lib/nfs", "var/lib/serf", "var/lib/chrony")
# The other nodes have one each, mounted by openssi-generator; the init node's is the root's.
TEMPORARY = "var/tmp"
_HOSTS = "etc/hosts"
_MTUS = range(68, 65536)  # RFC 2132, 5.1
_NUMERIC_ARGUMENTS = {"ssi.mtu": _MTUS, "ssi.vlan": range(1, 4095)}  # IEEE 802.1Q
# Kernel arguments go into TOML, boot menus and shell lines unquoted: no character that is special in any of them.
_ARGUMENTS = re.compile(r"[A-Za-z0-9_.,:=/@+ -]*")


@dataclass(frozen=True)
class ClusterSettings:
    """/cluster/etc/cluster.toml: ``interconnect`` is a network such as 10.0.0.0/24."""

    interconnect: str
    service_address: str
    pool: tuple[str, ...] = ()  # first and last address that DHCP leases to machines that wait to be added
    root_failover: bool = False
    cvip: str | None = None
    interface: str = ""  # the init node's card on the interconnect
    kernel_arguments: str = ""  # for every node's kernel, such as console=ttyS0,115200
    mtu: int | None = None  # of the interconnect; without it each node has that of its driver
    cluster_pids: bool = True  # each node gives out PIDs from a range of its own

    def __post_init__(self) -> None:
        """Raise ValueError for values that are invalid or do not fit together."""
        network = IPv4Network(self.interconnect)
        if self.pool and len(self.pool) != 2:
            raise ValueError("pool: expected two addresses, the first and the last")
        for address in (self.service_address, *self.pool):
            check_interconnect_address(address, network)
        if self.cvip is not None:
            parse_ipv4(self.cvip)
        if self.interface:
            parse_interface(self.interface)
        # The first release took a semicolon, which only GRUB misreads; without these settings no root is served.
        check_kernel_arguments(self.kernel_arguments.replace(";", ""))
        if self.mtu is not None and self.mtu not in _MTUS:
            raise ValueError(f"mtu {self.mtu}: expected {_MTUS[0]} to {_MTUS[-1]} bytes")

    @property
    def text(self) -> str:
        """The settings as the text of cluster.toml."""
        lines = [
            "# The cluster's settings, written by ssi-create.",
            f'interconnect = "{self.interconnect}"',
            f'service-address = "{self.service_address}"  # moves with the root',
        ]
        if self.pool:
            lines.append(f'pool = ["{self.pool[0]}", "{self.pool[1]}"]  # leased to machines that wait to be added')
        lines.append(f"root-failover = {str(self.root_failover).lower()}")
        if self.cvip:
            lines.append(f'cvip = "{self.cvip}"')
        if self.interface:
            lines.append(f'interface = "{self.interface}"  # of the init node')
        if self.kernel_arguments:
            lines.append(f'kernel-arguments = "{self.kernel_arguments}"')
        if self.mtu:
            lines.append(f"mtu = {self.mtu}  # of the interconnect; nodes set it when they boot")
        if not self.cluster_pids:
            lines.append("cluster-pids = false")
        return "\n".join(lines) + "\n"


def check_kernel_arguments(text: str) -> str:
    """Return ``text`` if it can be given to a kernel in every boot menu; ValueError otherwise."""
    if not _ARGUMENTS.fullmatch(text):
        raise ValueError(f"kernel arguments '{text}': expected words without quotes or shell characters")
    return text


def check_new_arguments(text: str) -> str:
    """Return the kernel arguments ``text`` if boot menus and the initrd accept them; ValueError otherwise."""
    for word in check_kernel_arguments(text).split():
        name, _, value = word.partition("=")
        if name in ("ssi.node", "ssi.ip"):
            raise ValueError(f"kernel argument '{word}': each node has its own, from /{TABLE}; leave it out")
        allowed = _NUMERIC_ARGUMENTS.get(name)
        # An empty value cancels an earlier one.
        if allowed and value and not (value.isdecimal() and int(value) in allowed):
            raise ValueError(f"kernel argument '{word}': expected a number from {allowed[0]} to {allowed[-1]}")
    list_link_drivers(text)
    return text


def check_interconnect_address(text: str, network: IPv4Network) -> str:
    """Return ``text`` as an address that a machine on ``network`` can have; ValueError otherwise."""
    address = parse_ipv4(text)
    if IPv4Address(address) not in network:
        raise ValueError(f"address '{address}': not in the interconnect; expected one of {network}")
    if IPv4Address(address) in (network.network_address, network.broadcast_address):
        raise ValueError(f"address '{address}': the network's own or its broadcast address")
    return address


def check_node_address(cluster: Cluster, text: str) -> str:
    """Return ``text`` as an address that a node of ``cluster`` may have, taken or not; ValueError otherwise."""
    address = check_interconnect_address(text, cluster.interconnect)
    if address in (cluster.service_address, cluster.settings.cvip):
        raise ValueError(f"address {address}: belongs to the cluster; expected an unused one")
    return address


@dataclass(frozen=True)
class Cluster:
    """A cluster's configuration; for the nodes that are up see membership."""

    root: Path
    name: str
    nodes: tuple[Node, ...]  # by number
    settings: ClusterSettings
    interconnect: IPv4Network = field(init=False)

    def __post_init__(self) -> None:
        """Parse the network once."""
        object.__setattr__(self, "interconnect", IPv4Network(self.settings.interconnect))

    @property
    def service_address(self) -> str:
        """The address at which the root is served; it moves with the root."""
        return self.settings.service_address

    @property
    def root_capable(self) -> list[int]:
        """The numbers of the nodes that can serve the root: those with the init flag."""
        return [node.number for node in self.nodes if node.initnode]

    @property
    def init_node(self) -> Node:
        """The node that serves the root, by /etc/openssi/initnode; Error when no node of the table can."""
        try:
            number = (self.root / INITNODE).read_text(errors="replace").strip()
        except FileNotFoundError:
            number = ""
        able = [node for node in self.nodes if node.initnode]
        if not able:
            raise Error(f"/{TABLE}: no node has the init flag: expected 1 in the fifth column", hint="correct the line")
        return next((node for node in able if str(node.number) == number), able[0])

    @cached_property
    def names(self) -> dict[int, str]:
        """All node names by number. This reads a file for each node: for a single name use name_of()."""
        return {node.number: self.name_of(node.number) for node in self.nodes}

    def require_root_failover(self, where: str) -> None:
        """Raise an Error that begins with ``where`` if the answer to ssi-create's question about root failover was no."""
        if not self.settings.root_failover:
            raise Error(
                f"{where}: root failover is not enabled in this cluster",
                hint="run ssi-create --root-failover yes on the init node first",
            )

    def with_node(self, node: Node, nodename: str) -> Cluster:
        """Return the cluster as it is once ``node`` is added, whose directory need not exist yet."""
        added = dataclasses.replace(self, nodes=tuple(sorted([*self.nodes, node], key=lambda other: other.number)))
        added.__dict__["names"] = dict(sorted({**self.names, node.number: nodename}.items()))
        return added

    def name_of(self, number: int) -> str:
        """Return the name of node ``number`` from its /etc/nodename, ``node<N>`` when it has none."""
        return edited_files.read_name(node_directory(self.root, number) / "etc/nodename") or f"node{number}"

    def node(self, number: int) -> Node:
        """Return node ``number``; Error when the table has none."""
        for node in self.nodes:
            if node.number == number:
                return node
        raise Error(f"node {number}: not in /{TABLE} ({_numbers(self.nodes)})")

    def find(self, text: str) -> Node:
        """Return the node that ``text`` names by number, nodename, ``node<N>`` or address; Error when there is none."""
        text = text.lower()  # names are the same in either case (RFC 4343)
        if number := re.fullmatch(r"(?:node)?([0-9]+)", text):
            return self.node(int(number[1]))
        for node in self.nodes:
            if text == node.ip:
                return node
        candidates = self._nodes_in_hosts(text)
        for node in (*candidates, *self.nodes):
            if self.name_of(node.number).lower() == text:
                return node
        raise Error(f"node {text}: not in this cluster ({_numbers(self.nodes)})")

    def _nodes_in_hosts(self, name: str) -> list[Node]:
        """Return the nodes that /etc/hosts calls ``name``: one file is read instead of up to 125."""
        try:
            hosts = (self.root / _HOSTS).read_text(encoding="utf-8", errors="replace")
        except FileNotFoundError:
            return []
        addresses = {line.split()[0] for line in hosts.lower().splitlines() if name in line.split()[1:]}
        return [node for node in self.nodes if node.ip in addresses]


def _numbers(nodes: tuple[Node, ...]) -> str:
    choices = ", ".join(str(node.number) for node in nodes[:20])
    return f"nodes: {choices}{', …' if len(nodes) > 20 else ''}" if nodes else "it is empty"


def node_directory(root: Path, number: int) -> Path:
    """Return the directory with node ``number``'s own files."""
    return root / "cluster" / f"node{number}"


def list_node_directories(root: Path) -> list[str]:
    """Return the directories, without the leading slash, of which the initrd mounts the node's own."""
    path = root / PERNODE
    if not path.exists():
        return list(OWN_DIRECTORIES)
    # The first word of a line, as the initrd reads it.
    words = (word for line in edited_files.read_edited_text(path).split("\n") for word in line.split()[:1])
    return [word.strip("/") for word in words if word.startswith("/") and ".." not in word.split("/")]


def list_own_directories(root: Path) -> list[str]:
    """Return the directories, without the leading slash, that differ from node to node and are not CDSLs."""
    return [*list_node_directories(root), TEMPORARY]


def cluster_exists(root: Path) -> bool:
    """Return True if the tree ``root`` is a cluster's root."""
    return (root / SETTINGS).exists() and (root / TABLE).exists()


def load_cluster(root: Path) -> Cluster:
    """Return the configuration of the cluster on the tree ``root``; Error when there is none or a file is faulty."""
    nodes = clustertab.read_clustertab(root / TABLE)
    settings = load_cluster_settings(root).settings
    return Cluster(root, edited_files.read_name(root / NAME), tuple(nodes), settings)


def load_cluster_settings(root: Path) -> Cluster:
    """Return the configuration without name and nodes, so that a faulty table does not matter; Error when it is faulty itself."""
    return Cluster(root, "", (), config.read_toml(root / SETTINGS, ClusterSettings))


def this_node_number(root: Path) -> int | None:
    """Return the number of this node from /run/ssi/nodenum, which the initrd writes; None on any other machine."""
    try:
        return int((root / "run/ssi/nodenum").read_text())
    except (FileNotFoundError, ValueError):
        return None


def require_node_number(root: Path) -> int:
    """Return the number of this node; Error on any other machine."""
    number = this_node_number(root)
    if number is None:
        raise Error("/run/ssi/nodenum: no number: this machine did not boot as a node", hint="ssi-create, then reboot")
    return number


def is_init_node(root: Path) -> bool:
    """Return True unless /run/ssi/role, which the initrd writes, says that this is a node without the root disk."""
    try:
        return (root / "run/ssi/role").read_text(errors="replace").strip() != "node"
    except FileNotFoundError:
        return True


@contextmanager
def lock_cluster(root: Path, say: Callable[[str], None] | None = None, *, name: str = LOCK) -> Iterator[None]:
    """Hold the lock of the cluster's configuration, or the file ``name``, during the block, against all processes on all nodes.

    When it must wait, ``say`` gets a line with the holder, which may take minutes on a busy machine; default: standard error.
    Error when that one hangs.
    """
    say = say or partial(print, file=sys.stderr)
    with files.lock_file(root / name, timeout=files.HOLDER_S, waiting=lambda holder: say(f"waiting for {holder}")):
        yield
