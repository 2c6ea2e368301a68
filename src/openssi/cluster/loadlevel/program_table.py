"""The table by which the library of load levelling knows which commands may leave: empty files, so that one system call finds any entry.

+NAME is a program that is levelled, with all it starts; -NAME a program that stays; @/DIRECTORY a directory that each node has for itself;
=NETWORK the network namespace in which programs can ask the daemon. The last one exists only while the table is complete.
Entries that are no longer needed become ~NUMBER, and are used again: a user could keep each removed one open, and so fill /run.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Collection
from itertools import takewhile
from pathlib import Path

from openssi.cluster.config import fstab, plain_tables
from openssi.cluster.etc import derived_files
from openssi.cluster.loadlevel.placement import LIST, STAY, LoadlevelSettings
from openssi.core import files
from openssi.core.errors import Error, file_error
from openssi.core.text import edited_files

_OWN = ("/tmp", "/var/tmp", "/run", "/dev", "/proc", "/sys")  # noqa: S108 - only compared
_CONTAINERS = "/var/lib/"  # their engines mount hundreds of filesystems below one directory there
_MOUNT_BYTES = {2: 1024, 1: 4096}  # of the table, for the mounts below one directory, by its depth
_DEEPEST = 8  # parts of the path of a mount in the table
_PATH_BYTES = 1024  # as in loadlevel.c
_NAME_MAX = 255


def _read_program_names(path: Path) -> list[str]:
    """Return the names in a list of programs, between blanks, ``#`` before a comment; of a path the last part counts."""
    try:
        lines = edited_files.split_lines(edited_files.read_edited_text(path))
    except OSError as problem:
        raise file_error(problem, "names of programs") from None
    return [word.rpartition("/")[2] for _, words in lines for word in words]


def list_staying_programs(root: Path, settings: LoadlevelSettings) -> list[str]:
    """Return the names of the programs that run where they are started."""
    return [*(word.rpartition("/")[2] for word in settings.stay), *_read_program_names(root / STAY)]


def plan_program_table(root: Path, settings: LoadlevelSettings, init_node: int) -> list[str]:
    """Return the names of the table's files, none if no program is levelled. Raises Error for a list that cannot be used."""
    levelled = _read_program_names(root / LIST)
    staying = list_staying_programs(root, settings)
    if not levelled:
        return []
    names = [*(f"+{name}" for name in levelled), *(f"@{path}" for path in list_local_directories(root, init_node))]
    names += [*(f"-{name}" for name in staying), f"={Path('/proc/self/ns/net').readlink()}"]
    for name in names:
        if len(os.fsencode(name)) > (most := _PATH_BYTES if name[0] == "@" else _NAME_MAX):
            raise Error(f"{name[1:40]}...: name of a program or mount point: expected under {most} bytes")
    return [name for name in names if "\0" not in name and name != "-"]


def list_local_directories(root: Path, init_node: int) -> list[str]:
    """Return the directories that each node has for itself, none below another: by /etc/fstab, or by a mount on this node alone."""
    table = plain_tables.read_plain_table(root)
    mountinfo = files.read_text_or_empty(root / "proc/1/mountinfo")  # the service of this daemon has further mounts
    if (root / fstab.MOVED_LIST).exists():  # with root failover, the init node's disks are its own, too
        exported = [entry.point for entry in derived_files.read_moved(root)]
    else:
        exported = fstab.exported_mount_points(table, init_node)
    listed = (os.path.normpath(f"/{point.lstrip('/')}") for point in fstab.own_mount_points(table, exported))
    mounted = _merge_mount_points(fstab.unshared_mount_points(table, exported, mountinfo))
    # In the words of a command, the library takes a comma or colon for the end of a path.
    heads = (head for path in (*_OWN, *listed, *mounted) for head in (path, re.split("[,:]", path)[0]))
    paths = dict.fromkeys(filter(None, (head.rstrip("/") for head in heads)))
    prefixes = tuple(f"{path}/" for path in paths)
    return [path for path in paths if not path.startswith(prefixes)]


def _merge_mount_points(points: list[str]) -> list[str]:
    """Return ``points``, sorted, with a directory in the place of too many or too long ones below it: any user can mount (FUSE)."""
    paths = {_ancestor(point, 3 if point.startswith(_CONTAINERS) else _DEEPEST) for point in points}
    for depth, most in _MOUNT_BYTES.items():
        sizes: Counter[str] = Counter()
        for path in paths:
            sizes[_ancestor(path, depth)] += len(os.fsencode(f"@{path}\n"))
        paths = {_ancestor(path, depth) if sizes[_ancestor(path, depth)] > most else path for path in paths}
    return sorted(paths)


def _ancestor(path: str, depth: int) -> str:
    """Return up to ``depth`` parts of ``path``, and none that is too long for a file of the table: FUSE allows such names."""
    return "/".join(takewhile(lambda part: len(os.fsencode(part)) <= _NAME_MAX, path.split("/")[: depth + 1]))


def write_program_table(directory: Path, names: Collection[str]) -> None:
    """Make the table in ``directory`` have the files ``names`` of plan_program_table(); other files there are left alone."""
    entries = {*names, *(name[: end + 1] for name in names for end, letter in enumerate(name) if letter == "/")}
    present = _list_entries(directory)
    spares = {name for name in present if name[0] == "~" and names}
    present -= spares
    if present == entries:
        return
    marks = {name for name in present | entries if name[0] == "="}
    for name in [*(present & marks), *sorted(present - entries - marks, reverse=True)]:
        path = directory / name
        if names and name[0] == "@":
            spares.add(spare := f"~{path.stat().st_ino}{_slash(name)}")
            path.rename(directory / spare)
        else:
            (Path.rmdir if _slash(name) else Path.unlink)(path)
    for name in [*sorted(entries - present - marks), *(entries & marks)]:
        if name[0] == "@" and (spare := next((old for old in spares if _slash(old) == _slash(name)), "")):
            spares.remove(spare)
            (directory / spare).rename(directory / name)
        else:
            (Path.mkdir if _slash(name) else Path.touch)(directory / name)


def _slash(name: str) -> str:
    return "/" if name.endswith("/") else ""


def _list_entries(directory: Path) -> set[str]:
    """Return the table's files, and its directories with a slash at the end."""
    names, unread = set(), [""]
    for parent in unread:
        for entry in os.scandir(directory / parent):
            if parent or entry.name[0] in "+-@=~":
                names.add(name := f"{parent}{entry.name}{'/' if entry.is_dir() else ''}")
                if entry.is_dir():
                    unread.append(name)
    return names
