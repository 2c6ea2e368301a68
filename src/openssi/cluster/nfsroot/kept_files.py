"""Programs and libraries that running nodes may have in use outlive their replacement by dpkg, and a restart of the server.

NFS version 4 keeps a replaced file only as long as the server has it open: after the next boot of the init node, every process of another
node that has mapped the file would be killed, systemd among them. So each file gets a hard link in /cluster/in-use before dpkg
replaces it, which stays until every node that may use the file has booted again. The link's name is the number of the inode.
"""

from __future__ import annotations

import calendar
import contextlib
import os
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import TypeVar

from openssi.cluster.config.configuration import Cluster
from openssi.cluster.ha import failover_settings
from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.load_figures import Load
from openssi.cluster.membership.serf import DOWN, LIVING, Member, Transition
from openssi.core import files
from openssi.core.errors import Error

KEPT = "cluster/in-use"
REPLACED = "cluster/in-use.replaced"  # the inodes of those that were replaced, one a line
# Programs map not only libraries but also fonts, message catalogues, caches of icons…: all files but those that nothing maps.
_PLACES = ("usr", "opt", "var/cache/fontconfig")
_MAPPED = tuple(f"/{place}/" for place in _PLACES)
_LEFT_OUT = {
    "usr/include", "usr/lib/firmware", "usr/lib/modules", "usr/share/doc", "usr/share/info", "usr/share/man", "usr/src",
}  # fmt: skip
_ROUNDING_S = 60.0  # clocks and uptimes are not exact
# The longest time that a node can be cut off from the cluster and continue afterwards.
_GONE_S = 86400.0
_FIRST_LOAD_ROUNDS = 150  # five minutes
_Result = TypeVar("_Result")


def keep_files(root: Path) -> int:
    """Hard-link every file that a node may have in use; return the number of new links."""
    store = root / KEPT
    store.mkdir(mode=0o700, exist_ok=True)
    old_names = set(os.listdir(store))  # noqa: PTH208 - names alone
    access = _RootAccess(root)
    count = 0
    for entry in _list_files(root):
        name = str(entry.inode())
        if name not in old_names:
            try:
                access.link(entry.path.removeprefix(str(root)), f"{KEPT}/{name}")
            except OSError:
                continue  # another filesystem, too many names, or gone
            old_names.add(name)
            count += 1
    return count


class _RootAccess:
    """Calls for each of thousands of files: on the root disk itself while an HA node serves it, since by NFS each is a request.

    Nothing is opened there: that would keep the root from leaving this node.
    """

    def __init__(self, root: Path) -> None:
        self._root = str(root)
        self._served = root / failover_settings.SERVED_HERE
        self._disk = f"{failover_settings.find_layer_root(root)}/srv/root" if failover_settings.is_member(root) else ""

    def link(self, path: str, name: str) -> None:
        """Give the file ``path`` a second ``name``; both are relative to the root."""
        self._call(lambda top: os.link(f"{top}/{path}", f"{top}/{name}", follow_symlinks=False))

    def stat(self, path: str) -> os.stat_result:
        """Return the status of ``path``, which is relative to the root."""
        return self._call(lambda top: os.lstat(f"{top}/{path}"))

    def _call(self, act: Callable[[str], _Result]) -> _Result:
        if self._disk and self._served.exists():
            with contextlib.suppress(OSError):  # it may just have left
                return act(self._disk)
        return act(self._root)


def _list_files(root: Path) -> Iterator[os.DirEntry[str]]:
    left_out = {str(root / path) for path in _LEFT_OUT}
    directories = [str(root / place) for place in _PLACES]
    while directories:
        try:
            entries = list(os.scandir(directories.pop()))
        except (FileNotFoundError, NotADirectoryError):
            continue
        for entry in entries:
            if entry.is_file(follow_symlinks=False):
                yield entry
            elif entry.is_dir(follow_symlinks=False) and entry.path not in left_out:
                directories.append(entry.path)


def release_unused_files(cluster: Cluster) -> None:
    """Remove the replaced files that no node can have in use any more, by what the init node knows of them.

    With root failover the init node is one of them: it mounts the root by NFS, too.
    """
    root = cluster.root
    is_client = failover_settings.is_member(root)
    clients = [node.number for node in cluster.nodes if is_client or node != cluster.init_node]
    history = serf.latest_transitions(serf.read_history(root))
    try:
        members = serf.read_members(root)
    except Error:
        return  # it is unknown which nodes are up
    oldest = oldest_boot(clients, members, history, load_figures.read_loads(root), time.time())
    release_files(root, oldest, _list_renamed(root) if is_client else ())


def await_uptimes(root: Path, numbers: Collection[int]) -> bool:
    """Return True when the nodes ``numbers`` have sent their uptime, which a node does only after it is UP.

    Return False if no replaced file waits for that, or if one of them stays silent.
    """
    for _ in range(_FIRST_LOAD_ROUNDS):
        if not _read_replaced(root):
            break
        if load_figures.read_loads(root).keys() >= set(numbers):
            return True
        time.sleep(load_figures.PERIOD_S)
    return False


def _list_renamed(root: Path) -> set[str]:
    """Return the inodes of the replaced files that may have a name .nfs…: an NFS client renames a file that it has in use.

    Those that are listed already are among them: in a sandbox, the maps of other processes cannot be read.
    """
    mappings = (mapping for process in (root / "proc").glob("[0-9]*") for mapping in _read_mappings(process))
    return _read_replaced(root) | {inode for inode, path in mappings if "/.nfs" in path}


def release_files(root: Path, oldest_boot: float, renamed: Collection[str] = ()) -> None:
    """Remove the replaced files that no node can have in use: none that is up booted before ``oldest_boot``.

    The others are listed for count_processes(), and so are the inodes ``renamed``, which still have another name.
    """
    replaced = []
    access = _RootAccess(root)
    try:
        names = os.listdir(root / KEPT)  # noqa: PTH208 - names alone
    except FileNotFoundError:
        return
    for name in names:
        try:
            status = access.stat(f"{KEPT}/{name}")
        except FileNotFoundError:
            continue  # dpkg's hook and the record of transitions may both remove files
        if status.st_nlink > 1 and name not in renamed:
            continue  # still in its place
        # The last change of an inode is the loss of its other name.
        if status.st_nlink == 1 and status.st_ctime < oldest_boot:
            (root / KEPT / name).unlink(missing_ok=True)
        else:
            replaced.append(name)
    files.write_if_changed(root / REPLACED, "".join(f"{name}\n" for name in sorted(replaced)))


def oldest_boot(
    numbers: Iterable[int],
    members: Mapping[int, Member],
    history: Mapping[int, Transition],
    loads: Mapping[int, Load],
    now: float,
) -> float:
    """Return the earliest boot time of the nodes ``numbers`` that are up or may return without a reboot; 0 if unknown."""
    oldest = now
    for number in numbers:
        member, last = members.get(number), history.get(number)
        if member is not None and member.state in LIVING:
            load = loads.get(number)
            oldest = min(oldest, now - load.uptime_s - _ROUNDING_S if load else 0.0)
            if last is not None:  # the clock may be ahead after a boot of the init node
                oldest = min(oldest, _seconds(last.when))
        elif last is not None and (last.new not in (DOWN, serf.NEVERUP) or now - _seconds(last.when) < _GONE_S):
            return 0.0  # after a boot of the init node, nodes that were up all the time are not seen at once
    return oldest


def _seconds(when: str) -> float:
    return calendar.timegm(time.strptime(when, "%Y-%m-%dT%H:%M:%SZ"))


def count_processes(root: Path) -> int:
    """Return the number of processes of this node that have mapped a replaced file."""
    replaced = _read_replaced(root)
    processes = (root / "proc").glob("[0-9]*") if replaced else ()
    return sum(any(inode in replaced for inode, _ in _read_mappings(process)) for process in processes)


def record_processes(root: Path) -> None:
    """Save that number for the exchange of load figures."""
    files.write_if_changed(root / load_figures.OUTDATED, f"{count_processes(root)}\n")


def _read_replaced(root: Path) -> set[str]:
    try:
        return set((root / REPLACED).read_text().split())
    except FileNotFoundError:
        return set()


def _read_mappings(process: Path) -> Iterator[tuple[str, str]]:
    """Yield inode and path of each file that ``process`` has mapped (proc(5): address, permissions, offset, device, inode, path)."""
    try:
        with (process / "maps").open(errors="replace") as lines:
            mappings = (line.split(None, 5) for line in lines)
            yield from ((words[4], words[5]) for words in mappings if len(words) > 5 and words[5].startswith(_MAPPED))
    except OSError:
        return  # it has ended
