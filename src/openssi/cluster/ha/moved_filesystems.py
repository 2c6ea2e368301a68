"""Further filesystems that move with the root: the lines of /etc/fstab with ``chard``, OpenSSI's "cluster hard mount".

ssi-failover checks them and writes MOVED_LIST, from which the node that serves the root mounts them below it: see mount-disks in the HA runtime.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from openssi.cluster.config import fstab, plain_tables
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.config.fstab import MOVED_LIST, FstabEntry
from openssi.cluster.etc import derived_files
from openssi.cluster.ha.failover_settings import IN_LAYER, OFF_HINT, FailoverSettings, uses_failover
from openssi.cluster.remote import remote_commands
from openssi.core import files, run
from openssi.core.errors import Error

_DISKS = 'lsblk --noheadings --nodeps --output PKNAME "$(findfs "$1")" "$(findfs "$2")"'
_MOUNTED = 'findmnt --noheadings --output TARGET --source "$1" || true'
# For the HA layer: mount point, rw or ro, and the errors since the last e2fsck of each filesystem that it serves
SERVED = (
    'grep " /srv/root" /proc/mounts | while read -r device point _ options _; do device=$(readlink -f "$device"); '
    'echo "$point ${options%%,*} $(cat "/sys/fs/ext4/${device##*/}/errors_count")"; done'
)
UNUSABLE = (
    'for name; do if ! device=$(/lib/failover/find-disk "$name" 2>&1); then echo "$device"; '
    'elif [ "$(blockdev --getro "$device")" = 1 ]; then echo "$name is write-protected"; fi; done; '
    '/usr/sbin/fence_disk status; [ $? != 1 ] || echo "has no key for the reserved disk until it restarts"'
)
# busybox would hand these to the kernel, which then refuses the mount.
_USERSPACE_OPTION = re.compile(
    r"([xX]-|node=|comment=|user=).*|chard|defaults|auto|nofail|_netdev|silent|symfollow|(no)?(users?|owner|group|iversion)"
)
_SERVED_LINE = re.compile(r"/srv/root(?P<point>\S*) (?P<mode>r[ow]) (?P<errors>\d+)")


def read_lines(cluster: Cluster) -> list[FstabEntry]:
    """Return the lines with ``chard`` as they stand."""
    text = plain_tables.read_plain_table(cluster.root)
    return [entry for entry in fstab.parse_fstab(text) if entry.moves]


def list_moved(
    cluster: Cluster, members: Sequence[Node], settings: FailoverSettings, *, running: bool = False
) -> list[FstabEntry]:
    """Return the lines for filesystems that move with the root; Error names one that the HA layer can't carry out.

    One that has copies comes with DRBD's device. If the engine is ``running``, it mounts them at once.
    """
    able = [node.number for node in members if node.initnode]
    entries, volumes = read_lines(cluster), settings.volumes
    if unlisted := volumes.keys() - {"", *(entry.device for entry in entries)}:
        raise Error(f"/etc/fstab: expected a line with chard for {min(unlisted)}, which has replicas", hint=OFF_HINT)
    served = {entry.point: entry.device for entry in derived_files.read_moved(cluster.root) if running}
    for entry in entries:
        if fault := _find_fault(cluster, entry, able) or _find_conflict(cluster, entry):
            raise Error(f"/etc/fstab: {entry.point}: {fault}")
        if served.get(entry.point) not in (None, volumes.get(entry.device, entry.device)):
            raise Error(
                f"/etc/fstab: {entry.point}: {served[entry.point]} would stay there until the next takeover",
                hint="take the line out, run ssi-failover update until it is unmounted, and put it back",
            )
        if entry.device not in volumes:
            _check_disk(cluster, entry, able, settings, running=running)
    return [replace(entry, device=volumes.get(entry.device, entry.device)) for entry in entries]


def require_init_node_first(cluster: Cluster) -> None:
    """Raise Error for a line whose filesystem another node would mount without root failover: the rest would see an empty directory."""
    first = str(cluster.init_node.number)
    for entry in read_lines(cluster):
        if (entry.nodes or first).split(":")[0] != first:
            raise Error(
                f"/etc/fstab: {entry.point}: expected node {first} first in {fstab.OPTION}",
                hint="without root failover, the first one mounts it",
            )


def _find_fault(cluster: Cluster, entry: FstabEntry, able: Sequence[int]) -> str:
    nodes = ":".join(map(str, able))
    if not entry.device.startswith(("UUID=", "LABEL=")):
        return f"{entry.device}: expected UUID= or LABEL=, as each node names its disks"
    if entry.kind != "ext4":
        return f"{entry.kind}: expected ext4 for a filesystem that moves with the root"
    for option in entry.options:
        if option.partition("=")[0] in ("noauto", "X-mount.subdir", "X-mount.idmap"):
            return f"{option}: a filesystem that moves with the root is always mounted, whole and as it is"
    if sorted((entry.nodes or "").split(":")) != sorted(map(str, able)):
        return f"{fstab.OPTION}{entry.nodes or ''}: expected {nodes}, the nodes that can serve the root"
    directory = cluster.root / entry.point.strip("/")
    if not directory.is_dir():
        return "no such directory"
    # The HA layer compares it with the kernel's name, and would follow a link into its own root.
    name = f"/{os.path.relpath(directory.resolve(), cluster.root.resolve())}"
    return "" if name == entry.point else f"expected {name}, the plain name of this directory"


def _find_conflict(cluster: Cluster, entry: FstabEntry) -> str:
    others = fstab.parse_fstab(plain_tables.read_plain_table(cluster.root))
    others.remove(entry)
    for other in others:
        if other.device == entry.device:
            return f"{entry.device} has another line, for {other.point}: two nodes that mount it would destroy it"
        if other.moves and Path(entry.point).is_relative_to(other.point):
            return f"lies in {other.point}: expected a directory on the root filesystem itself"
    return ""


def _check_disk(
    cluster: Cluster, entry: FstabEntry, able: Sequence[int], settings: FailoverSettings, *, running: bool
) -> None:
    for number in able:
        # Two nodes that mount it would destroy it.
        if running and (points := remote_commands.ask_node(number, ["sh", "-c", _MOUNTED, "sh", entry.device])):
            raise Error(
                f"/etc/fstab: {entry.point}: node {number} has it for itself: onnode {number} umount {points[0]}"
            )
        if settings.reserve_disk:
            disks = remote_commands.ask_node(number, ["sh", "-c", _DISKS, "sh", entry.device, settings.device])
            if len(set(disks)) > 1:
                raise Error(
                    f"/etc/fstab: {entry.point}: on another disk than the root: reserve-disk would not fence a lost node from it",
                    hint="move it to the root disk, or use another fencing method",
                )


def is_list_left_over(root: Path) -> bool:
    """Return True if this node has no engine and root failover is off, but the restart that removes MOVED_LIST has not finished."""
    return not uses_failover(root) and (root / MOVED_LIST).exists()


def format_list(entries: Sequence[FstabEntry]) -> str:
    """Return the text of MOVED_LIST: fstab(5), without the options that are not for the kernel."""
    return "# Filesystems that move with the root, by /etc/fstab; written by ssi-failover update\n" + "".join(
        f"{entry.device} {entry.point} {entry.kind} {','.join(_mount_options(entry))} 0 0\n" for entry in entries
    )


def _mount_options(entry: FstabEntry) -> list[str]:
    # A disk with errors is not written to any more; the root stays.
    return [
        "rw",
        "noatime",
        "errors=remount-ro",
        *(option for option in entry.options if not _USERSPACE_OPTION.fullmatch(option)),
    ]


def mount_moved(cluster: Cluster) -> None:
    """Let the node that serves the root mount and export the filesystems that are in MOVED_LIST now."""
    # A node that had one for itself still has its unit, which a service would start. Each time: the last command may have ended before.
    for number in cluster.root_capable if derived_files.read_moved(cluster.root) else ():
        remote_commands.ask_node(number, ["systemctl", "daemon-reload"])
    remote_commands.ask_node(cluster.init_node.number, [IN_LAYER, "/lib/failover/export", cluster.service_address])


def list_filesystem_problems(cluster: Cluster, server: int, timeout: float = run.PATIENCE_S) -> list[str]:
    """Return a line for the root, and each filesystem in MOVED_LIST, that node ``server`` does not serve as it should."""
    table = files.read_text_or_empty(cluster.root / MOVED_LIST)
    lines = remote_commands.ask_node(server, [IN_LAYER, "sh", "-c", SERVED], timeout=timeout) if table else []
    return [f"node {server}: {line}" for line in compare_served(table, lines)]


def list_unusable_disks(cluster: Cluster, settings: FailoverSettings, number: int, timeout: float) -> list[str]:
    """Return a line for each shared disk that node ``number`` could not write to if it took the root."""
    entries = derived_files.read_moved(cluster.root)
    devices = [] if settings.copies else [settings.device]
    devices += [e.device for e in entries if e.device not in settings.volumes.values() and "ro" not in e.options]
    argv = [IN_LAYER, "sh", "-c", UNUSABLE, "sh", *devices]
    lines = remote_commands.ask_node(number, argv, timeout=timeout) if devices else []
    return [f"node {number}: {line}" for line in lines]


def compare_served(table: str, lines: Iterable[str]) -> Iterator[str]:
    """Yield a line for each problem in the ``lines`` that SERVED prints; ``table`` is the text of MOVED_LIST."""
    entries = {entry.point: entry for entry in fstab.parse_fstab(table)}
    for match in filter(None, map(_SERVED_LINE.fullmatch, lines)):
        point = match["point"] or "/"
        entry = entries.pop(point, None)
        # After an error ext4 refuses writes, and may still be listed as rw.
        if int(match["errors"]):
            yield f"{point} has errors: it needs e2fsck (see ha-recovery in the manual)"
        elif match["mode"] == "ro" and entry and "ro" not in entry.options:
            yield f"{point} is read-only: is its disk write-protected?"
        if not entry and point != "/":
            yield f"{point} is still mounted: end the programs that use it, before another node mounts its disk"
    for entry in entries.values():
        yield f"{entry.point} is not mounted: {entry.device}"
