"""Load levelling: which programs are placed, and on which node the next one runs.

The library of the package openssi-loadlevel asks at each exec; the answer counts what this node has placed and not seen end,
because the pressure of a burst of programs is only measured seconds later.
"""

from __future__ import annotations

import json
import os
from bisect import bisect_left
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from openssi.cluster import fstab
from openssi.cluster.load_figures import Load
from openssi.core import config, files
from openssi.core.errors import Error, file_error
from openssi.core.toml_edits import keep_comments

LIST = "cluster/etc/loadlevellist"
SETTINGS = "cluster/etc/loadlevel.toml"
DEFAULT_LIST = "usr/lib/openssi/loadlevel/loadlevellist"
STAY = "usr/lib/openssi/loadlevel/stay"  # programs of Debian that are never placed
_OWN = ("/tmp", "/var/tmp", "/run", "/dev", "/proc", "/sys")  # noqa: S108 - only compared
_CONTAINERS = "/var/lib/"  # their engines mount hundreds of filesystems below one directory there
_MOUNT_BYTES = {2: 1024, 1: 4096}  # of the table, for the mounts below one directory, by its depth
_LONGEST_LINE = 1024  # bytes; the library reads little more at a time
_NAME_MAX = 255  # bytes; the line of a program is the name of a file, too
_LARGEST = 16383  # bytes of the table: the library searches it before each question


@dataclass(frozen=True)
class LoadlevelSettings:
    """/cluster/etc/loadlevel.toml: ``off`` are nodes that place nothing elsewhere, ``refuse`` those that take nothing."""

    on: bool = True
    off: tuple[int, ...] = ()
    refuse: tuple[int, ...] = ()
    stay: tuple[str, ...] = ()  # further programs that run where they are started

    def levels(self, number: int) -> bool:
        """True if node ``number`` places programs on others."""
        return self.on and number not in self.off

    def without_node(self, number: int) -> LoadlevelSettings:
        """Return the settings without node ``number``."""
        off, refuse = (tuple(node for node in nodes if node != number) for nodes in (self.off, self.refuse))
        return replace(self, off=off, refuse=refuse)

    @property
    def text(self) -> str:
        """The settings as the text of loadlevel.toml."""
        return (
            "# Load levelling, see loadlevel(8), which writes this file. Every node reads it within two seconds.\n"
            f"on = {'true' if self.on else 'false'}\n"
            f"off = {list(self.off)} # nodes that place nothing elsewhere\n"
            f"refuse = {list(self.refuse)} # nodes that take nothing from others\n"
            f"stay = [{', '.join(map(json.dumps, self.stay))}] # programs that run where they are started\n"
        )


def read_loadlevel_settings(root: Path) -> LoadlevelSettings:
    """Return the settings; without a file, levelling is on for every node."""
    path = root / SETTINGS
    return config.read_toml(path, LoadlevelSettings) if path.exists() else LoadlevelSettings()


def write_loadlevel_settings(root: Path, settings: LoadlevelSettings) -> None:
    """Write the file; the caller holds the cluster lock."""
    files.write_if_changed(root / SETTINGS, keep_comments(root / SETTINGS, settings.text))


def read_program_names(path: Path) -> list[str]:
    """Return the names in a list of programs, between blanks, ``#`` before a comment; of a path the last part counts."""
    try:
        lines = path.read_text(encoding="utf-8").splitlines()
    except UnicodeDecodeError as problem:
        raise Error(f"{path}: not UTF-8: byte {problem.start}", hint="names of programs") from None
    except OSError as problem:
        raise file_error(problem, "names of programs") from None
    return [word.rpartition("/")[2] for line in lines for word in line.partition("#")[0].split()]


def read_program_table(root: Path, settings: LoadlevelSettings, init_node: int) -> str:
    """Return the table that the library reads.

    It has lines +NAME for a program that is levelled, with all it starts, then @DIRECTORY for what each node has for itself, then -NAME for
    a program that stays, and =NETWORK for the network namespace of this process, in which programs can ask.
    """
    levelled = read_program_names(root / LIST)
    staying = [*settings.stay, *read_program_names(root / STAY)]
    lines = [*(f"+{name}" for name in levelled), *(f"@{path}" for path in _own_directories(root, init_node))]
    lines += [*(f"-{name}" for name in staying), f"={Path('/proc/self/ns/net').readlink()}"]
    if not levelled:
        return ""
    text = "".join(f"\n{line}" for line in lines) + "\n"
    size = len(os.fsencode(text))
    if size > _LARGEST:
        raise Error(
            f"/{LIST}: {size} bytes with the programs that stay and this node's mount points: expected at most {_LARGEST}"
        )
    for line in lines:
        if len(os.fsencode(line)) > (most := _LONGEST_LINE if line[0] == "@" else _NAME_MAX):
            raise Error(f"{line[1:40]}...: name of a program or mount point: expected under {most} bytes")
    return text


def _own_directories(root: Path, init_node: int) -> list[str]:
    """Return the directories that each node has for itself: by /etc/fstab, or because something is mounted on this one alone."""
    # of process 1: the service of this daemon has further ones
    table, mountinfo = (
        os.fsdecode(path.read_bytes()) if path.exists() else ""
        for path in (root / "etc/fstab", root / "proc/1/mountinfo")
    )
    own = [*_OWN, *fstab.own_mount_points(table, init_node)]
    for path in _merge_mount_points(fstab.unshared_mount_points(table, init_node, mountinfo)):
        if "\n" not in path and not f"{path}/".startswith(tuple(f"{directory}/" for directory in own)):
            own.append(path)
    return own


def _merge_mount_points(points: list[str]) -> list[str]:
    """Return ``points``, sorted, with a directory in the place of too many or too long ones below it: any user can mount (FUSE)."""
    paths = {_ancestor(point, 3) if point.startswith(_CONTAINERS) else point for point in points}
    for depth, most in _MOUNT_BYTES.items():
        sizes: Counter[str] = Counter()
        for path in paths:
            sizes[_ancestor(path, depth)] += len(os.fsencode(f"@{path}\n"))
        paths = {_ancestor(path, depth) if sizes[_ancestor(path, depth)] > most else path for path in paths}
    return sorted(paths)


def _ancestor(path: str, depth: int) -> str:
    return "/".join(path.split("/")[: depth + 1])


def choose_node(own: int, loads: Mapping[int, Load], jobs: Mapping[int, int], refuse: tuple[int, ...] = ()) -> int:
    """Return the node for the next program that ``own`` starts: the one with the least pressure, ``own`` if that is no worse.

    ``jobs`` are the programs that ``own`` has placed and that still run, by node, its own included. Each beyond the number
    of processors weighs as much as the pressure it will cause.
    """
    if own not in loads or loads[own].pressure is None:
        return own

    def burden(load: Load) -> tuple[float, bool, float, int]:
        running = jobs.get(load.number, 0)
        waiting = max(0, running + 1 - load.cpus) / load.cpus
        return round(waiting + (load.pressure or 0.0), 1), load.number != own, running / load.cpus, load.number

    able = [load for load in loads.values() if load.pressure is not None and load.number not in refuse]
    return min([loads[own], *able], key=burden).number


def count_staying(
    own: int, loads: Mapping[int, Load], jobs: Mapping[int, int], refuse: tuple[int, ...], most: int
) -> int:
    """Return for how many further programs, up to ``most``, choose_node() would return ``own`` while no job ends."""
    rival = choose_node(own, loads, {**jobs, own: jobs.get(own, 0) + most}, refuse)
    if rival == own:
        return most
    both = {number: loads[number] for number in (own, rival)}

    def leaves(more: int) -> bool:
        return choose_node(own, both, {**jobs, own: jobs.get(own, 0) + more}) != own

    return bisect_left(range(most), True, key=leaves)
