"""Root failover as the administrator has switched it on, /cluster/etc/failover.toml, and the engine's configuration made from it.

The engine is Debian's: corosync.conf(5) says who votes, pacemaker's CIB who may serve the root.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Sized
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from pathlib import Path

from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster, load_cluster, lock_cluster
from openssi.cluster.ha import bmc
from openssi.core import config
from openssi.core.errors import Error
from openssi.core.network.addresses import parse_ipv4
from openssi.core.text.templates import open_templates

SETTINGS = "cluster/etc/failover.toml"
LOCK = "cluster/etc/failover.lock"
VARIANT = "failover"  # the members' boot image of each kernel: VERSION@failover
# Not in that image, which everybody can fetch from the boot server: on the members' own boot devices alone.
KEY = Path("cluster/etc/openssi-initrd.img-failover-key")
LAYER = Path("var/lib/openssi/failover.img")  # the HA layer in that image
DEFERRED = LAYER.with_suffix(".deferred")  # exists while settings wait for ssi-shutdown -r, which puts them into LAYER
MEMBERS = "etc/failover.members"  # in the layer: number, address, and 1 if it may serve the root
LAYER_SETTINGS, CIB = "etc/failover.conf", "etc/failover.cib"  # there, too
SERVED_HERE = "run/ssi/root/served-here"  # by the HA layer
IN_LAYER = "/usr/lib/openssi/in-layer"  # runs a command of the HA layer on a member
# For a member's kernel: the initramfs would be a tmpfs, and the layer could be swapped out.
IN_MEMORY = "rootfstype=ramfs"
_MEMBER = "run/ssi/failover"  # made by the members' boot image
TEMPLATES = Path("usr/share/openssi/failover/templates")
INTERNAL = "internal"  # DRBD's word
OFF_HINT = "ssi-failover off, and a restart of the cluster, first"
BY_HAND = "needs manual fencing: there is no witness, no BMC and no SCSI-3 reservation"
_DEVICE = re.compile(r"UUID=[0-9a-fA-F-]+")
_PARTITION = re.compile(r"PARTUUID=[0-9a-fA-F-]+")


@dataclass(frozen=True)
class Copy:
    """A node's copy of the root: the partition ``disk`` has it, ``metadata`` what DRBD notes about it; both PARTUUID=…

    INTERNAL metadata lie at the end of ``disk``. With ``filesystem``, UUID=…, it is a copy of that one, which moves with the root.
    """

    node: int
    disk: str
    metadata: str = INTERNAL
    filesystem: str = ""

    def __post_init__(self) -> None:
        if self.filesystem and not _DEVICE.fullmatch(self.filesystem):
            raise ValueError(f"key 'filesystem': {self.filesystem!r}: expected UUID=…, as in /etc/fstab")
        for key, partition in zip(("disk", "metadata"), self.partitions, strict=False):
            if not _PARTITION.fullmatch(partition):
                raise ValueError(f"key '{key}': {partition!r}: expected PARTUUID=… of a partition")

    @property
    def partitions(self) -> list[str]:
        """That of the copy, then that of the metadata if they have one."""
        return [self.disk] if self.metadata == INTERNAL else [self.disk, self.metadata]

    @property
    def text(self) -> str:
        """Its table in failover.toml."""
        text = (
            f'\n[[copies]]  # a DRBD replica\nnode = {self.node}\ndisk = "{self.disk}"\nmetadata = "{self.metadata}"\n'
        )
        return text + (f'filesystem = "{self.filesystem}"\n' if self.filesystem else "")

    @property
    def metadata_index(self) -> str:
        """The word of drbdmeta(8) for where the metadata lie."""
        return INTERNAL if self.metadata == INTERNAL else "flex-external"


@dataclass(frozen=True)
class FailoverSettings:
    """The keys of failover.toml: ``device`` is the root's filesystem, on a disk that every node with the init flag reaches.

    With ``copies``, two of each filesystem, each of these nodes has a disk of its own instead, and DRBD keeps them equal.
    ``witnesses`` are further nodes that vote; ``witness_host`` is the address of a machine outside of the cluster that does, by
    corosync-qnetd(8). A node is given up after ``token_ms`` without a sign of life, and resets itself
    ``watchdog_s`` seconds after it has lost the majority. With ``reserve_disk``, the disk refuses what a lost node writes.
    The server has ``nfs_threads``. It is fenced if it needs more than ``stop_s`` seconds to stop, or hangs for ``hang_s``.
    """

    device: str
    witnesses: tuple[int, ...] = ()
    token_ms: int = 2300  # corosync waits 2.2 times as long: no shorter than the node's own watchdog
    watchdog_s: int = 5
    witness_host: str = ""
    reserve_disk: bool = False
    copies: tuple[Copy, ...] = ()
    nfs_threads: int = 16  # as without failover; Linux takes 20 * (threads + 3) connections
    stop_s: int = 300  # DRBD writes 30 GB over gigabit in that time
    hang_s: int = 120  # as long as iscsid tries to log in again

    def __post_init__(self) -> None:
        if not _DEVICE.fullmatch(self.device):
            raise ValueError(f"key 'device': {self.device!r}: expected UUID=… of the root filesystem")
        for key, value, least, most in (
            ("token-ms", self.token_ms, 1000, 60000),
            ("watchdog-s", self.watchdog_s, 3, 60),
            ("nfs-threads", self.nfs_threads, 8, 1024),
            ("stop-s", self.stop_s, 60, 3600),
            ("hang-s", self.hang_s, 30, 3600),
        ):
            if not least <= value <= most:
                raise ValueError(f"key '{key}': {value}: expected {least} to {most}")
        if self.witness_host:
            parse_ipv4(self.witness_host)
        if self.copies:
            self._check_copies()

    def _check_copies(self) -> None:
        numbers = sorted({copy.node for copy in self.copies})
        expected = [(number, filesystem) for number in numbers for filesystem in self.volumes]
        if len(numbers) != 2 or sorted((copy.node, copy.filesystem) for copy in self.copies) != expected:
            raise ValueError("key 'copies': expected two nodes, each with the root and the same additional filesystems")
        for number in numbers:
            partitions = self.partitions_of(number)
            if twice := [name for name in partitions if partitions.count(name) > 1]:
                raise ValueError(f"key 'copies': node {number}: {twice[0]} is named twice")
        if self.reserve_disk:
            raise ValueError("key 'reserve-disk': true: expected false with copies: each node has a disk of its own")

    @property
    def text(self) -> str:
        """The settings as the text of failover.toml."""
        return (
            "# Root failover, written by ssi-failover; after a change: ssi-failover update\n"
            f'device = "{self.device}"  # the root\n'
            f"witnesses = {list(self.witnesses)}  # nodes that vote, but can't serve the root\n"
            f'witness-host = "{self.witness_host}"  # a quorum device outside the cluster\n'
            f"token-ms = {self.token_ms}  # a node that is silent 2.2 times this long is declared dead\n"
            f"watchdog-s = {self.watchdog_s}  # a node resets this long after losing quorum\n"
            f"hang-s = {self.hang_s}  # another node takes over when a disk or the NFS server is silent this long\n"
            f"stop-s = {self.stop_s}  # a node that needs longer to release the root is fenced\n"
            f"nfs-threads = {self.nfs_threads}  # of the root's NFS server\n"
            f"reserve-disk = {str(self.reserve_disk).lower()}  # fence by SCSI-3 reservations: see ha-fencing in the manual\n"
        ) + "".join(copy.text for copy in self.copies)

    @property
    def volumes(self) -> dict[str, str]:
        """DRBD's device by the ``filesystem`` of a copy, in their order: that of the root, "", comes first."""
        filesystems = sorted({"", *(copy.filesystem for copy in self.copies)}) if self.copies else []
        return {filesystem: f"/dev/drbd{minor}" for minor, filesystem in enumerate(filesystems)}

    @property
    def served_device(self) -> str:
        """The device that the serving node mounts."""
        return self.volumes.get("", self.device)

    def is_candidate(self, node: Node) -> bool:
        """Return True if ``node`` has the init flag or is a witness. With a boot device it is a member."""
        return node.initnode or node.number in self.witnesses

    def is_pair(self, members: Sized) -> bool:
        """Return True if two ``members`` have no witness. There is no majority then, so a watchdog fences nobody."""
        return len(members) == 2 and not self.witness_host

    def partitions_of(self, number: int) -> list[str]:
        """Return the names of what node ``number`` needs of the root: the shared filesystem, or the partitions of its copies."""
        if not self.copies:
            return [self.device]
        return [partition for copy in self.copies if copy.node == number for partition in copy.partitions]


def read_failover_settings(root: Path) -> FailoverSettings | None:
    """Return the settings of the cluster on the tree ``root``, None when failover is off; Error names a wrong key."""
    path = root / SETTINGS
    return config.read_toml(path, FailoverSettings) if path.exists() else None


def lock_members(root: Path, *, dry: bool = False) -> AbstractContextManager[None]:
    """Return the lock to hold from reading the table until the members' boot devices and engine follow it: an older table would undo a change of the members.

    It holds nothing if ``dry``, or in a cluster that does not allow root failover.
    """
    if dry or not ((root / SETTINGS).exists() or load_cluster(root).settings.root_failover):
        return nullcontext()
    return lock_cluster(root, name=LOCK)


def is_member(root: Path) -> bool:
    """Return True if this node has booted with the HA layer, which then serves the root, not this node's own system."""
    return (root / _MEMBER).exists()


def uses_failover(root: Path) -> bool:
    """Return True if root failover is switched on, or still runs on this node."""
    return is_member(root) or (root / SETTINGS).exists()


def require_off(root: Path) -> None:
    """Raise Error if the tree ``root`` uses_failover()."""
    if uses_failover(root):
        raise Error("root failover is enabled", hint=OFF_HINT)


def awaits_restart(root: Path) -> bool:
    """Return True if root failover begins or ends on this node with the next restart of the cluster."""
    return is_member(root) != (root / SETTINGS).exists()


def find_layer_root(root: Path) -> Path:
    """Return the root directory of the running HA layer, which only root can enter; without a layer it does not exist."""
    try:
        pid = (root / "run/ssi/layer.pid").read_text().strip()
    except FileNotFoundError:
        pid = "0"
    return root / f"proc/{pid}/root"


def takes_part(root: Path, node: Node) -> bool:
    """Return True if ``node`` boots with the HA layer from now on, or will when it has a boot device."""
    settings = read_failover_settings(root)
    return settings is not None and settings.is_candidate(node)


def list_missing_devices(cluster: Cluster, settings: FailoverSettings) -> Iterator[tuple[str, str]]:
    """Yield text and remedy for each node that would be a member if it had a boot device."""
    for node in cluster.nodes:
        if settings.is_candidate(node) and node.bootdev is None:
            yield (
                f"node {node.number}: has no boot device of its own, and nobody serves boot files before there is a root",
                f"ssi-chnode {node.number} --device DEVICE{', or --no-failover' if node.initnode else ''}",
            )


def list_members(cluster: Cluster, settings: FailoverSettings) -> list[Node]:
    """Return the nodes that vote: the candidates that have a boot device. Error unless two can serve the root."""
    for number in settings.witnesses:
        cluster.node(number)
    members = [node for node in cluster.nodes if settings.is_candidate(node) and node.bootdev]
    able = [node for node in members if node.initnode]
    if len(able) < 2:
        raise Error(
            f"one node can serve the root, node {(able or [cluster.init_node])[0].number}: expected two",
            hint="ssi-chnode N --failover, for a node that is attached to the shared storage",
        )
    if settings.copies and {copy.node for copy in settings.copies} != {node.number for node in able}:
        raise Error(
            f"node {', '.join(str(node.number) for node in able)}: can serve the root: expected the two that have a DRBD replica",
            hint="ssi-failover on --copy NODE:DISK[:METADATA], for both",
        )
    if settings.witness_host and len(members) % 2:
        raise Error(
            f"{len(members)} nodes vote: an odd number needs no quorum device",
            hint="/cluster/etc/failover.toml: witnesses, witness-host",
        )
    return members


def list_fenced_by_hand(cluster: Cluster, settings: FailoverSettings) -> list[Node]:
    """Return the members that the engine has no means to fence."""
    members = list_members(cluster, settings)
    if settings.reserve_disk or not settings.is_pair(members):
        return []
    boards = {board.node for board in bmc.read_boards(cluster.root)}
    return [node for node in members if node.number not in boards]


def engine_files(cluster: Cluster, settings: FailoverSettings, templates: Path) -> dict[str, str]:
    """Return the configuration of the HA layer: text by path in the boot image. The key is not among it."""
    members = list_members(cluster, settings)
    numbers = {node.number for node in members}
    boards = {board.node: board for board in bmc.read_boards(cluster.root) if board.node in numbers}
    reserved = [node for node in members if node.initnode and settings.reserve_disk]
    words = {"cluster": cluster, "settings": settings, "members": members, "boards": boards, "reserved": reserved}
    words["pair"] = settings.is_pair(members)
    environment = open_templates(templates)
    mirror: dict[int, list[str]] = {}
    for copy in sorted(settings.copies, key=lambda copy: copy.filesystem):
        mirror.setdefault(copy.node, []).extend((copy.disk, copy.metadata))
    lines = [f"{node.number} {node.ip} {' '.join(mirror[node.number])}\n" for node in members if node.number in mirror]
    return ({"etc/failover.mirror": "".join(lines)} if lines else {}) | {
        "etc/corosync/corosync.conf": environment.get_template("corosync.conf.j2").render(words),
        CIB: environment.get_template("cib.xml.j2").render(words),
        LAYER_SETTINGS: _format_layer_settings(cluster, settings, members, templates),
        MEMBERS: "".join(f"{node.number} {node.ip} {int(node.initnode)}\n" for node in members),
        "etc/hosts": "".join(f"{node.ip} node{node.number}\n" for node in members),
    }


def _format_layer_settings(cluster: Cluster, settings: FailoverSettings, members: Sized, templates: Path) -> str:
    fixed = [
        *(cluster.service_address, settings.served_device, settings.token_ms, settings.watchdog_s),
        *bmc.list_board_programs(bmc.read_boards(cluster.root), cluster.root),
        *(settings.witness_host, settings.reserve_disk, settings.nfs_threads, settings.stop_s, settings.hang_s),
        *(path.read_text() for path in sorted(templates.glob("*.j2"))),
    ]
    patience = 3 * settings.token_ms // 1000 + 5  # seconds until a node knows that it is cut off
    lease = patience + settings.watchdog_s + 4  # of NFS: a member that is cut off is reset before others get its locks
    values = {
        "address": cluster.service_address,
        "device": settings.served_device,
        "nfs_threads": settings.nfs_threads,
        "stop": settings.stop_s,
        "hang": settings.hang_s,
        "patience": patience,
        "lease": lease,
        "grace": 2 * lease // 3 + 5,  # an idle client calls after two thirds of its lease
        "watchdog": None if settings.is_pair(members) else settings.watchdog_s,
        "reserved": settings.device if settings.reserve_disk else None,
        "volumes": ",".join(filter(None, settings.volumes)),  # beside the root's
        "fixed": hashlib.sha256(repr(fixed).encode()).hexdigest(),  # of all that a running engine cannot be told
    }
    return "".join(f"{key}={value}\n" for key, value in values.items() if value)
