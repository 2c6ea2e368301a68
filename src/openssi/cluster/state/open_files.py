"""The files that processes have open, on this node by /proc and on the others by list-open-files."""

from __future__ import annotations

import json
import os
import re
import stat
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import astuple, dataclass
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.membership import node_sets, serf
from openssi.cluster.remote import remote_commands
from openssi.core import run
from openssi.core.errors import Error

PROGRAM = "/usr/lib/openssi/list-open-files"
STATE_TOPS = ("/var/lib", "/var/log", "/var/cache", "/var/spool")
_EXPORTED = ("ext2", "ext3", "ext4", "xfs", "btrfs", "f2fs")  # by the node with the root's disk
_NAMED = 5  # processes in a message


@dataclass(frozen=True, order=True)
class OpenFile:
    """A file or working directory of a process; ``unit`` is its system service, or empty."""

    path: str
    node: int
    pid: int
    program: str
    unit: str


def list_open_files(root: Path, paths: Sequence[str] = ()) -> list[OpenFile]:
    """Return what this node's processes use at or below ``paths``.

    Without ``paths``: what its services write on the shared root. A working directory below STATE_TOPS counts, since a daemon
    such as Redis opens its file there only to save it.
    """
    files: set[OpenFile] = set()
    number = configuration.this_node_number(root) or 0
    for process in (root / "proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended, or is another user's
            if process.name != str(os.getpid()):
                files.update(_list_of_process(root, number, process, paths))
    return sorted(files)


def _list_of_process(root: Path, number: int, process: Path, paths: Sequence[str]) -> Iterator[OpenFile]:
    service = re.search(r":/system\.slice/(?:[^/\n]+\.slice/)*([^/\n]+\.service)", _read(process / "cgroup"))
    if not (paths or service):
        return
    for link in (process / "cwd", *(process / "fd").iterdir()):
        with suppress(FileNotFoundError):  # closed meanwhile
            path = str(link.readlink())
            if _is_below(path, paths) if paths else (_is_written(link, path) and _is_shared(root, process, path)):
                program = _read(process / "comm").removesuffix("\n")
                yield OpenFile(path, number, int(process.name), program, service[1] if service else "")


def _read(path: Path) -> str:
    return os.fsdecode(path.read_bytes())


def _is_below(path: str, tops: Iterable[str]) -> bool:
    return any(f"{path}/".startswith(f"{top.rstrip('/')}/") for top in tops)


def _is_written(link: Path, path: str) -> bool:
    if link.name == "cwd":
        return path not in STATE_TOPS and _is_below(path, STATE_TOPS)
    # The mode of the link tells how the file was opened: proc_pid_fd(5).
    return path.startswith("/") and not path.endswith(" (deleted)") and bool(link.lstat().st_mode & stat.S_IWUSR)


def _is_shared(root: Path, process: Path, path: str) -> bool:
    """Return True if ``path``, as ``process`` sees it, is the same file on other nodes."""
    if _is_below(path, ("/dev", "/proc", "/run", "/sys", "/tmp", "/var/tmp", "/cluster/self")):  # noqa: S108
        return False
    mounts = [line.split(" ") for line in _read(process / "mountinfo").split("\n") if line]
    # Of several at one point the last one is on top.
    words = max(reversed(mounts), key=lambda words: len(words[4]) if _is_below(path, [words[4]]) else 0)
    kind, source = words[words.index("-", 5) + 1 :][:2]
    if "/cluster/node" in words[3] or "/cluster/node" in source:
        return False
    return kind.startswith("nfs") or (kind in _EXPORTED and configuration.is_init_node(root))


def format_open_files(files: Iterable[OpenFile]) -> str:
    """Return ``files`` as the one line that list-open-files prints."""
    return json.dumps([astuple(file) for file in files])


def list_other_nodes(root: Path) -> list[int]:
    """Return the nodes that are up, without this one; none while no membership runs."""
    number = configuration.this_node_number(root)
    if number is None or not configuration.cluster_exists(root) or not (root / serf.MEMBERS).exists():
        return []
    return [other for other in node_sets.living_nodes(configuration.load_cluster(root)) if other != number]


def collect_open_files(root: Path, paths: Sequence[str] = ()) -> tuple[list[OpenFile], list[int]]:
    """Return list_open_files() of all nodes that are up, and the nodes that gave no answer."""
    files, silent = list_open_files(root, paths), []
    if (root / "proc/self").exists() and (others := list_other_nodes(root)):  # a tree that does not run has no others
        from openssi.cluster.remote import parallel_commands  # it takes longer to import than all else

        for answer in parallel_commands.run_on_nodes(others, [PROGRAM, "--", *paths], timeout=run.PATIENCE_S):
            try:
                files += [OpenFile(*row) for row in json.loads(answer.output.splitlines()[-1])]
            except (ValueError, IndexError, TypeError):
                silent.append(answer.number)
    return sorted(files), silent


def printable(text: str) -> str:
    """Return a user's name of a file or program without what a terminal would obey."""
    return "".join(letter if letter.isprintable() else "?" for letter in text)


def require_unused(root: Path, paths: Sequence[Path], hint: str) -> None:
    """Raise Error, with ``hint``, if a process of any node uses one of the absolute ``paths``, or its node's own copy of it."""
    copies = {f"{top}{path}": path for path in paths for top in ("", "/cluster/self")}
    numbers = [path.name for path in (root / "cluster").glob("node*")]
    copies |= {f"/cluster/{node}{path}": path for path in paths for node in numbers}
    files, silent = collect_open_files(root, list(copies))
    if files:
        path = next(path for copy, path in copies.items() if _is_below(files[0].path, [copy]))
        users = sorted({(file.node, file.pid, printable(file.program)) for file in files})
        names = [f"{program} ({pid}) on node {node}" for node, pid, program in users]
        more = f" and {len(names) - _NAMED} more" if len(names) > _NAMED else ""
        raise Error(f"{path}: in use by {', '.join(names[:_NAMED])}{more}", hint=hint)
    if silent:
        where = remote_commands.format_ranges(silent)
        raise Error(f"{paths[0]}: node {where} does not say whether it uses it", hint=hint)
