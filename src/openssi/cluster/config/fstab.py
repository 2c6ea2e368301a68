"""One /etc/fstab for all nodes: the option ``x-ssi.node=`` says which nodes mount a line.

``N`` is one node, ``N:M`` nodes in the order of preference, ``*`` every node; a line without it is the init node's.
plain_tables turns every other set of nodes into this form.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass

from openssi.core.errors import Error

OPTION = "x-ssi.node="
MOVED_LIST = "cluster/etc/failover.fstab"  # what the HA layer mounts: see moved_filesystems
_NODES = re.compile(r"(?:x-ssi\.)?node=(.*)")  # OpenSSI has it without x-ssi.
_MOVES = "chard"  # "cluster hard mount" of OpenSSI
_EVERYWHERE = {"proc", "sysfs", "tmpfs", "devpts", "devtmpfs", "debugfs", "tracefs", "configfs", "securityfs", "mqueue"}
_REMOVABLE = re.compile(r"/dev/(sr|cdrom|fd|floppy)\w*")
_EXPORTABLE = {"ext2", "ext3", "ext4", "xfs", "btrfs", "f2fs"}
# Filesystems of the network, even without _netdev; lines-here has the same.
_REMOTE = re.compile(
    r"(fuse\.)?(afs|beegfs|ceph|cifs|davfs|gfs2?|glusterfs|gpfs|lustre|nfs4?|ocfs2|orangefs|pvfs2|smb3|sshfs)"
)
_BLOCK_DEVICE = re.compile(r"/(?!/)|[A-Z]+=")
_SHARED = {"swap", "tmpfs", "proc", "sysfs", "devpts"}  # each node of a line has its own; lines-here has the same
_FIELD = re.compile(r"\S+")
# spec, file, vfstype, options: fstab(5)
_OPTIONS = 3
# The tables that choose lines by x-ssi.node=, each with the place of its options: crypttab(5), veritytab(5), integritytab(5)
TABLES = {"etc/fstab": _OPTIONS, "etc/crypttab": 3, "etc/veritytab": 4, "etc/integritytab": 3}


@dataclass(frozen=True)
class FstabEntry:
    """One line of fstab(5): ``point`` is the mount point, ``kind`` the filesystem type."""

    device: str
    point: str
    kind: str
    options: tuple[str, ...]

    @property
    def nodes(self) -> str | None:
        """The value of ``x-ssi.node=`` or ``node=``, None without it."""
        return next((match[1] for option in reversed(self.options) if (match := _NODES.fullmatch(option))), None)

    @property
    def binds(self) -> bool:
        """True for a directory that is mounted at a second place: ``bind`` or ``rbind``."""
        return not {"bind", "rbind"}.isdisjoint(self.options)

    @property
    def remote(self) -> bool:
        """True for a filesystem that another machine serves, such as NFS."""
        # A disk behind iSCSI has _netdev too, and a dataset of ZFS is on a disk.
        served = "_netdev" in self.options and self.kind != "zfs" and not _BLOCK_DEVICE.match(self.device)
        return served or _REMOTE.fullmatch(self.kind) is not None

    @property
    def shared(self) -> bool:
        """True if each node of a list mounts it; a disk is the first one's."""
        return self.remote or self.binds or self.kind in _SHARED

    @property
    def moves(self) -> bool:
        """True for a further filesystem that moves with the root: the option ``chard``."""
        return self.point != "/" and _MOVES in self.options


def _parse_line(line: str) -> FstabEntry | None:
    words = line.removeprefix("\ufeff").split()
    if len(words) < _OPTIONS or words[0].startswith("#"):
        return None
    options = words[_OPTIONS].split(",") if len(words) > _OPTIONS else []
    return FstabEntry(words[0], words[1], words[2], tuple(options))


def parse_fstab(text: str) -> list[FstabEntry]:
    """Return the entries of ``text``; comments and lines with too few fields are left out."""
    return [entry for line in text.split("\n") if (entry := _parse_line(line))]


def mark_fstab(text: str, number: int) -> str:
    """Return ``text`` with ``x-ssi.node=`` added to every line without it.

    Pseudo filesystems, bind mounts and removable media are given to every node, all other lines to node ``number``.
    """
    return "\n".join(_mark_line(line, number) for line in text.split("\n"))


def _mark_line(line: str, number: int) -> str:
    entry = _parse_line(line)
    if entry is None or entry.nodes is not None:
        return line
    removable = "noauto" in entry.options and _REMOVABLE.fullmatch(entry.device)
    option = OPTION + ("*" if entry.kind in _EVERYWHERE or entry.binds or removable else str(number))
    fields = list(_FIELD.finditer(line))
    if len(fields) == _OPTIONS:
        return line.rstrip() + f"\tdefaults,{option}" + ("\r" if line.endswith("\r") else "")
    end = fields[_OPTIONS].end()
    return f"{line[:end]},{option}{line[end:]}"


def unmark_fstab(text: str) -> str:
    """Return ``text`` without any ``x-ssi.node=``."""
    return re.sub(rf"(?m)^(?![ \t]*#)(.*?),{re.escape(OPTION)}[^,\s]+", r"\1", text)


def restore_fstab(current: str, original: str, number: int) -> str:
    """Return ``current`` for a single machine; exactly ``original`` if nothing has changed since mark_fstab()."""
    return original if current == mark_fstab(original, number) else unmark_fstab(current)


def exported_mount_points(text: str, number: int) -> list[str]:
    """Return the mount points other than ``/`` to export, sorted: filesystems on disks of the init node ``number``."""
    entries = _mounted_at_boot(text, number)
    return sorted({entry.point for entry in entries if entry.kind in _EXPORTABLE and entry.point != "/"})


def own_mount_points(text: str, exported: Iterable[str]) -> list[str]:
    """Return the mount points other than ``/``, sorted, at which a node has other files than the rest.

    They are those that are not ``exported`` with the root, unless every node mounts the same there: a directory that is
    bound, or a filesystem of another machine.
    """
    shared = {"/", *exported}
    entries = [
        entry
        for entry in parse_fstab(text)
        if (entry.nodes or entry.remote) and not ((entry.binds or entry.remote) and entry.nodes == "*")
    ]
    return sorted({entry.point for entry in entries if entry.point.startswith("/")} - shared)


def parse_mountinfo(text: str) -> list[tuple[str, str, str]]:
    """Return root, mount point and filesystem type of each line of mountinfo (proc(5)), with the kernel's octal escapes.

    Users choose mount points (FUSE), and a form feed or carriage return is not escaped: read ``text`` without newline translation.
    """
    lines = [line.split(" ") for line in text.split("\n") if line]
    return [(words[3], words[4], words[words.index("-", 5) + 1]) for words in lines]


def unshared_mount_points(text: str, exported: Iterable[str], mountinfo: str) -> list[str]:
    """Return the mount points in ``mountinfo`` (proc(5)) at which other nodes have other files, sorted.

    Shared are ``/``, what is ``exported`` with it, and what every node mounts: by its line in the table, or on demand.
    """
    shared = {"/", *exported}
    lines = {entry.point: entry for entry in parse_fstab(text)}
    mounts = [(_unescape(point), kind) for _, point, kind in parse_mountinfo(mountinfo)]
    automounts = tuple(f"{point}/" for point, kind in mounts if kind == "autofs")
    for point, kind in mounts:
        remote = _REMOTE.fullmatch(kind) is not None
        if line := lines.get(point):
            everywhere = line.nodes == "*" and (remote or line.remote or line.binds)
        else:
            everywhere = remote and f"{point}/".startswith(automounts)
        if everywhere or kind == "autofs":
            shared.add(point)
    return sorted({point for point, _ in mounts} - shared)


def _unescape(point: str) -> str:
    """Return a mount point of mountinfo, in which a blank is \\040."""
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), point)


def separate_mount_points(text: str, number: int, paths: Collection[str]) -> list[str]:
    """Return the mount points other than ``/`` of the init node ``number`` that contain any of ``paths``, sorted."""
    points = {entry.point for entry in _mounted_at_boot(text, number) if entry.point != "/"}
    return sorted(point for point in points if any(f"{path}/".startswith(f"{point.rstrip('/')}/") for path in paths))


def _mounted_at_boot(text: str, number: int) -> list[FstabEntry]:
    """Return the entries that the init node ``number`` mounts when it boots, without those of every node."""
    own = str(number)
    return [
        entry
        for entry in parse_fstab(text)
        if entry.point.startswith("/") and "noauto" not in entry.options
        if own in (entry.nodes or own).split(":")[: None if entry.moves else 1]
    ]


def add_swap_line(text: str, device: str, number: int, spell: Callable[[str], str] = str) -> str:
    """Return ``text`` with ``device`` as swap of node ``number``; Error when another line of that node has the device.

    ``spell`` returns a line with its set of nodes as numbers between colons.
    """
    for entry in parse_fstab("\n".join(map(spell, text.split("\n")))):
        if entry.device == device and (entry.nodes in (None, "*") or str(number) in (entry.nodes or "").split(":")):
            if entry.kind == "swap" and entry.nodes == str(number):
                return text
            raise Error(f"/etc/fstab: {device} is used already: {entry.kind} on {entry.point}", hint="edit that line")
    gap = "" if not text or text.endswith("\n") else "\n"
    # nofail: a disk that was removed must not stop the node's boot.
    return f"{text}{gap}{device}\tnone\tswap\tsw,nofail,{OPTION}{number}\t0\t0\n"


def drop_swap_lines(text: str, names: Collection[str], number: int, spell: Callable[[str], str] = str) -> str:
    """Return ``text`` without node ``number`` in the swap lines for any of ``names`` (a device, ``UUID=…``).

    A line for that node alone is removed. ``spell`` is as for add_swap_line().
    """
    return "".join(
        _drop_from_line(plain, str(number), _OPTIONS) if _is_swap(plain := spell(line), names, str(number)) else line
        for line in text.splitlines(keepends=True)
    )


def _is_swap(line: str, names: Collection[str], number: str) -> bool:
    entry = _parse_line(line)
    if entry is None or entry.kind != "swap":
        return False
    return entry.device in names and number in (entry.nodes or "").split(":")


def drop_node_from_table(text: str, number: int, place: int = _OPTIONS) -> str:
    """Return ``text`` without the lines for node ``number`` alone, and without it in those for several nodes.

    ``place`` is the column of the options, from 0 (see TABLES).
    """
    return "".join(_drop_from_line(line, str(number), place) for line in text.splitlines(keepends=True))


def _drop_from_line(line: str, number: str, place: int) -> str:
    fields = list(_FIELD.finditer(line))
    if len(fields) <= place or fields[0][0].lstrip("\ufeff").startswith("#"):
        return line
    options = fields[place][0].split(",")
    for at, option in enumerate(options):
        match = _NODES.fullmatch(option)
        if match and number in match[1].split(":"):
            first, *rest = match[1].split(":")
            entry = _parse_line(line) if place == _OPTIONS else None
            # A disk belongs to the first node that is named: the next one would mount, or format, its own.
            shared = entry and (entry.shared or entry.moves)
            others = [node for node in (first, *rest) if node != number]
            if not others or (first == number and not shared):
                return ""
            options[at] = option[: match.start(1)] + ":".join(others)
    return line[: fields[place].start()] + ",".join(options) + line[fields[place].end() :]
