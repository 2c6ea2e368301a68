"""The copies of the root, and of filesystems that move with it, on the disks of two nodes: which partitions have them, and how DRBD keeps them equal."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from openssi.cluster.boot.root_disk_boot import has_own_network
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import drbd_metadata
from openssi.cluster.ha import moved_filesystems
from openssi.cluster.ha.failover_settings import (
    IN_LAYER,
    INTERNAL,
    OFF_HINT,
    SETTINGS,
    Copy,
    FailoverSettings,
    is_member,
)
from openssi.cluster.remote import remote_commands
from openssi.core import run
from openssi.core.errors import Error

_PROGRAM = "/usr/lib/openssi/mirror-disks"
_MIRROR = (IN_LAYER, "/lib/failover/mirror")
_REFUSED = "cs:StandAlone"  # in /proc/drbd; the HA layer never disconnects a copy, so DRBD has refused the other one
_SPLIT_BRAIN = (
    "split brain (StandAlone): it has writes that the Primary lacks; "
    "they are lost when ssi-failover discard NODE resyncs it: save them first (see ha-recovery in the manual)"
)
_TIMEOUT_S = 10  # for a node that may still be starting


@dataclass(frozen=True)
class _Volume:
    """What --copy says of the ``filesystem`` of Copy, which is mounted on ``point``: one or two partitions by node.

    ``mounted_by`` is the first node of its line in /etc/fstab.
    """

    point: str
    filesystem: str = ""
    mounted_by: str = ""
    places: dict[int, list[str]] = field(default_factory=dict)


def find_copies(cluster: Cluster, settings: FailoverSettings, texts: Sequence[str]) -> FailoverSettings:
    """Return ``settings`` with the copies that ``texts`` name as [POINT=]NODE:DISK[:METADATA]; Error when a partition can't have what it is for.

    While the cluster runs with root failover, the copy that is served stays, and only the other one can be given another place.
    """
    running, first = is_member(cluster.root), cluster.init_node.number
    if running and not settings.copies:
        raise Error("--copy: the root filesystem is on shared storage", hint=OFF_HINT)
    if settings.reserve_disk:
        raise Error(
            f"--copy: {SETTINGS} has reserve-disk = true, which requires shared storage",
            hint="set it to false",
        )
    copies, volumes = list(settings.copies), _parse_volumes(cluster, texts)
    # Its metadata would not tell that it has been written to without DRBD.
    if not running and (unnamed := settings.volumes.keys() - {volume.filesystem for volume in volumes}):
        raise Error(f"--copy: expected them for {min(unnamed) or '/'}, too: all replicas are resynced")
    for volume in volumes:
        if running and volume.filesystem not in settings.volumes:
            raise Error(f"--copy: {volume.point} cannot get its first replicas while the HA stack runs", hint=OFF_HINT)
        if len(volume.places) != 2 - running:
            raise Error(f"--copy: expected {2 - running} of them for {volume.point}: DRBD mirrors between two nodes")
        if not running and first not in volume.places:
            raise Error(f"--copy: expected one for node {first}, which has {volume.point}")
        if not running and volume.mounted_by not in ("", str(first)):
            raise Error(
                f"/etc/fstab: {volume.point}: expected node {first} first: its replica is mounted when failover is disabled"
            )
        copies = [copy for copy in copies if copy.filesystem != volume.filesystem or (running and copy.node == first)]
        copies += _run_mirror_disks(cluster, settings, volume)
        _require_filesystem(volume, first)
    if running:
        places = {(copy.node, copy.disk) for copy in copies}
        _require_gone([copy for copy in settings.copies if (copy.node, copy.disk) not in places])
    try:
        return replace(settings, copies=tuple(copies))
    except ValueError as problem:
        raise Error(f"--copy: {str(problem).partition(': ')[2]}", hint="see README.drbd") from None


def _require_gone(former: Sequence[Copy]) -> None:
    """Raise Error if a node still has the partition of one of its ``former`` copies.

    Without DRBD it could be mounted by its UUID; and from a boot device that is not written yet, DRBD would fill it, and note that in metadata
    that are then taken for those of the new one.
    """
    for copy in former:
        if device := _ask(copy.node, ["sh", "-c", '[ ! -e "$1" ] || readlink -f "$1"', "sh", _list_paths(copy)[0]]):
            raise Error(
                f"--copy: node {copy.node} still has {device[-1]}, the partition of its former replica",
                hint="delete it first: see ha-recovery in the manual",
            )


def _require_filesystem(volume: _Volume, first: int) -> None:
    """Raise Error if node ``first`` has mounted another filesystem than /etc/fstab names: without DRBD it would mount that one again."""
    if volume.filesystem and first in volume.places:
        disk = volume.places[first][0]
        uuid = _ask(first, ["blkid", "--probe", "--match-tag", "UUID", "--output", "value", disk])[-1:]
        if uuid != [volume.filesystem.removeprefix("UUID=")]:
            raise Error(
                f"--copy: {disk} of node {first}: expected {volume.filesystem}, which /etc/fstab has for {volume.point}",
                hint="mount that filesystem, or correct the line",
            )


def require_volumes(cluster: Cluster, texts: Sequence[str]) -> None:
    """Raise Error unless each of ``texts``, values of --copy, is for a filesystem that moves with the root."""
    _parse_volumes(cluster, texts)


def _parse_volumes(cluster: Cluster, texts: Sequence[str]) -> list[_Volume]:
    lines = [entry for entry in moved_filesystems.read_lines(cluster) if entry.device.startswith("UUID=")]
    volumes = {"/": _Volume("/")}
    volumes |= {line.point: _Volume(line.point, line.device, (line.nodes or "").split(":")[0]) for line in lines}
    for text in texts:
        point, number, partitions = _parse_place(cluster, text)
        if point not in volumes:
            raise Error(f"--copy {text}: expected a line for {point} with UUID= and chard in /etc/fstab")
        if number in volumes[point].places or (is_member(cluster.root) and number == cluster.init_node.number):
            raise Error(f"--copy {text}: node {number} already has a replica", hint=OFF_HINT)
        volumes[point].places[number] = partitions
    return [volume for volume in volumes.values() if volume.places]


def split_place(cluster: Cluster, text: str) -> tuple[str, int, list[str]]:
    """Return the mount point, the node and the one or two devices of ``text``, a value of --copy; Error if it has another form."""
    point, _, place = (text if text.startswith("/") else f"/={text}").partition("=")
    name, *partitions = place.split(":")
    if len(partitions) not in (1, 2) or not all(partition.startswith("/") for partition in partitions):
        raise Error(f"--copy {text}: expected NODE:DISK[:METADATA]", hint="--copy 2:/dev/sda3")
    # Internal metadata would hide its UUID from a node that starts without root failover.
    if point != "/" and len(partitions) == 1:
        raise Error(
            f"--copy {text}: expected {point}=NODE:DISK:METADATA: only the root filesystem can have internal metadata"
        )
    return point, cluster.find(name).number, partitions


def _parse_place(cluster: Cluster, text: str) -> tuple[str, int, list[str]]:
    point, number, partitions = split_place(cluster, text)
    # Also for a new disk: without root failover the first node starts from it.
    if len(partitions) == 1 and has_own_network(cluster.root, number) and not drbd_metadata.is_converted(cluster.root):
        raise Error(
            f"--copy {text}: the root filesystem is not converted for internal metadata",
            hint="ssi-failover convert, or --copy NODE:DISK:METADATA",
        )
    return point, number, partitions


def require_metadata(cluster: Cluster, copies: Sequence[Copy]) -> None:
    """Raise Error if the init node, which runs without DRBD, has no metadata of its copy: no member would serve the root."""
    for copy in copies:
        if copy.node == cluster.init_node.number:
            remote_commands.ask_node(
                copy.node,
                ["drbdmeta", "--force", "0", "v08", _list_paths(copy)[-1], copy.metadata_index, "get-gi"],
                hint="it has started without DRBD: ssi-failover on with each --copy again",
            )


def _list_paths(copy: Copy) -> list[str]:
    return [f"/dev/disk/by-partuuid/{name.partition('=')[2]}" for name in copy.partitions]


def prepare_copies(cluster: Cluster, settings: FailoverSettings, texts: Sequence[str]) -> None:
    """Note that the copies in ``texts`` of find_copies() are complete on the init node, else empty: DRBD fills them when both have started.

    Those that DRBD serves already wait for the other node again, if they have refused it.
    """
    for volume in _parse_volumes(cluster, texts):
        _run_mirror_disks(cluster, settings, volume, "make")
    if is_member(cluster.root):
        _ask_mirror(cluster.init_node.number, "reconnect")


def describe_discard(settings: FailoverSettings, number: int) -> str:
    """Return the line that says what discard_copies() would lose.

    Error unless node ``number`` has copies that are neither mounted nor connected, and sees the other node serve the root.
    """
    if not settings.partitions_of(number):
        raise Error(f"node {number}: has no DRBD replica", hint="see ha-recovery in the manual")
    in_use = " ".join(_ask(number, [IN_LAYER, "cat", "/etc/failover.mirror"])).split()
    if not set(settings.partitions_of(number)).issubset(in_use):
        raise Error(
            f"node {number}: has not restarted since it got other partitions", hint="see ha-recovery in the manual"
        )
    devices = [line for line in _ask_mirror(number, "check-discard") if line.startswith("/dev/")]
    if not devices:
        raise Error(
            f"node {number}: its HA runtime is too old for this", hint="ssi-failover update, and restart that node"
        )
    content = "the root" if len(devices) == 1 else "the root and every other replicated filesystem"
    return (
        f"node {number} loses all that was written to {', '.join(devices)} ({content}) since the replicas diverged, "
        "even what fsync has confirmed"
    )


def discard_copies(cluster: Cluster, number: int) -> None:
    """Let DRBD overwrite the copies of node ``number`` with the served ones; return when it has begun.

    Call describe_discard() first. After an Error, both can be repeated.
    """
    _ask_mirror(number, "discard")
    _ask_mirror(cluster.init_node.number, "reconnect")
    _ask_mirror(number, "await-filling")


def _ask_mirror(number: int, action: str) -> list[str]:
    return _ask(number, [*_MIRROR, action, str(number)])


def _run_mirror_disks(cluster: Cluster, settings: FailoverSettings, volume: _Volume, *more: str) -> list[Copy]:
    """Return the copies of ``volume``, after the checks that the program makes on each node.

    With "make" as ``more``, it writes their metadata.
    """
    first = cluster.init_node.number
    device, *metadata = volume.places.get(first) or [settings.volumes[volume.filesystem]]
    internal = first in volume.places and not metadata
    size = _ask(first, [drbd_metadata.ROOM, "bytes", device] if internal else ["blockdev", "--getsize64", device])[-1]
    copies = []
    for number, partitions in volume.places.items():
        content = volume.point if number == first else "empty"
        lines = _ask(number, [_PROGRAM, content, *[*partitions, INTERNAL][:2], size, *more])
        names = [*lines[-len(partitions) :], INTERNAL]
        copies.append(Copy(number, names[0], names[1], volume.filesystem))
    return copies


def _ask(number: int, command: Sequence[str]) -> list[str]:
    return remote_commands.ask_node(number, command, hint="see README.drbd")


def query_other_copy(server: int, others: Sequence[int] = (), timeout: float = run.PATIENCE_S) -> str:
    """Return how the copy beside that of the node ``server`` is: empty if both are equal, else words for an administrator.

    ``others`` has the node with that copy if it is up: it may be the only one that has found a split brain.
    """
    report = "\n".join(remote_commands.ask_node(server, ["cat", "/proc/drbd"], timeout=timeout))
    for number in others if "cs:WFConnection" in report else ():
        if _REFUSED.encode() in remote_commands.run_on_node(number, ["cat", "/proc/drbd"], timeout=_TIMEOUT_S).output:
            return _SPLIT_BRAIN
    return parse_other_copy(report)


def parse_other_copy(report: str) -> str:
    """Return the words of query_other_copy() for the ``report`` in /proc/drbd of the node that serves the root."""
    volumes = re.findall(r"^ *\d+: cs:(\w+) ro:\S+ ds:\w+/(\w+)", report, re.MULTILINE)
    behind = [(connection, other) for connection, other in volumes if other != "UpToDate"]
    if not behind:
        return "" if volumes else "unknown"
    if _REFUSED in report:
        return _SPLIT_BRAIN
    if progress := re.findall(r"sync'ed:\s*([\d.]+)%", report):
        return f"{min(progress, key=float)} % are copied"
    connection, other = behind[0]
    return f"old, and not connected ({connection})" if connection != "Connected" else f"incomplete ({other})"
