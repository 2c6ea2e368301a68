"""Context-dependent symbolic links (CDSLs): links through /cluster/self to each node's own copy of a file.

/cluster/self is the node's own /cluster/node<N>, bound there before anything else starts. So ``/etc/nodename``,
a link to ``/cluster/self/etc/nodename``, is another file on each node, for every program and for systemd.

The path of a change in progress is in /cluster/etc/cdsl-change; recover_cdsl_change() finishes or undoes it.
"""

from __future__ import annotations

import errno
import filecmp
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.run import run

SELF = Path("/cluster/self")
CHANGE = "cluster/etc/cdsl-change"  # the path that is being changed; link_repair leaves it alone
# Not part of the shared root, or needed to resolve the links.
_REFUSED = ("/cluster", "/proc", "/sys", "/dev", "/run", "/boot", "/usr", "/bin", "/sbin", "/lib", "/lib64")
_NEW, _OLD = ".openssi-new", ".openssi-old"
_NODE = re.compile(r"node([1-9][0-9]*)")


def cdsl_target(path: Path) -> Path:
    """Return the target of the CDSL at the absolute ``path``: the same path below /cluster/self."""
    return SELF / path.relative_to("/")


def is_cdsl(root: Path, path: Path) -> bool:
    """Return True when the absolute ``path`` of the tree ``root`` is a CDSL."""
    place = _place(root, path)
    return place.is_symlink() and place.readlink() == cdsl_target(path)


def list_node_numbers(root: Path) -> list[int]:
    """Return the numbers of the nodes that have a directory in the tree ``root``, sorted."""
    matches = (_NODE.fullmatch(path.name) for path in (root / "cluster").glob("node*"))
    return sorted(int(match[1]) for match in matches if match)


def list_cdsls(root: Path, number: int) -> list[Path]:
    """Return the CDSLs (absolute paths, sorted) of which node ``number`` has a copy."""
    mounted = {Path("/", path) for path in configuration.list_own_directories(root)}
    return sorted(_below(root, configuration.node_directory(root, number), Path("/"), mounted))


def _below(root: Path, home: Path, path: Path, mounted: set[Path]) -> Iterator[Path]:
    for entry in os.scandir(home / path.relative_to("/")):
        inside = path / entry.name
        if is_cdsl(root, inside):
            yield inside
        elif entry.is_dir(follow_symlinks=False) and inside not in mounted:
            yield from _below(root, home, inside, mounted)


def copy_cdsl(root: Path, path: Path, number: int, home: Path) -> None:
    """Copy node ``number``'s copy of the CDSL ``path`` into ``home``, another node's directory that is not in use yet."""
    place = home / path.relative_to("/")
    place.parent.mkdir(parents=True, exist_ok=True)
    _archive(configuration.node_directory(root, number) / path.relative_to("/"), place)


def make_path_local(root: Path, path: Path) -> list[int]:
    """Give each node a copy of the file or directory ``path`` (absolute) and put the link in its place.

    Returns the nodes that got a copy: none when it is a CDSL already. An old copy is replaced. Raises Error when
    ``path`` does not exist, can't be local, or when there is no cluster.
    """
    _require_nodes(root)
    with configuration.lock_cluster(root):
        recover_cdsl_change(root)
        copies = plan_local_copies(root, path)
        if not copies:
            return []
        place = _place(root, path)
        with _noted(root, path):
            for copy in copies.values():
                _remove(copy)
                copy.parent.mkdir(parents=True, exist_ok=True)
                _archive(place, copy)
                _lead_links_out(path, copy)
            _beside(place, _NEW).symlink_to(cdsl_target(path))
            _swap(place)
    return list(copies)


def plan_local_copies(root: Path, path: Path) -> dict[int, Path]:
    """Return the copies of ``path`` by node that make_path_local() makes; Error as there."""
    _require_nodes(root)
    place = _checked_place(root, path)
    if is_cdsl(root, path):
        return {}
    if not os.path.lexists(place):
        raise Error(f"{path}: no such file or directory", hint="make it first; each node gets a copy")
    return _copies(root, path)


def is_shared_path(root: Path, path: Path) -> bool:
    """Return True if all nodes share the absolute ``path``, which need not exist, and it lies where a CDSL can."""
    try:
        _place(root, path)
        check_cdsl_path(path)
    except Error:
        return False
    own = [Path("/", directory) for directory in configuration.list_own_directories(root)]
    return not any(part in own or is_cdsl(root, part) for part in (path, *path.parents[:-1]))


def _require_nodes(root: Path) -> None:
    if not list_node_numbers(root):
        raise Error("/cluster: no node here", hint="run ssi-create")


def make_path_global(root: Path, path: Path, number: int, *, force: bool = False) -> None:
    """Put the copy that node ``number`` has of the CDSL ``path`` (absolute) in its place and remove all copies.

    Raises Error when ``path`` is not a CDSL, when the node has no copy or, without ``force``, when another copy differs.
    """
    _require_nodes(root)
    with configuration.lock_cluster(root):
        recover_cdsl_change(root)
        plan_global_copy(root, path, number, force=force)
        share_copy(root, path, number)


def plan_global_copy(root: Path, path: Path, number: int, *, force: bool = False) -> dict[int, Path]:
    """Return the copies of ``path`` by node that make_path_global() removes; Error as there."""
    if not is_cdsl(root, path):
        raise Error(f"{path}: not node-specific; expected a link to /cluster/self")
    copies = _copies(root, path)
    source_copy = copies.get(number)
    if source_copy is None or not os.path.lexists(source_copy):
        raise Error(f"{path}: node {number} has no copy", hint="specify another node: --node NODE")
    differing = [str(other) for other, copy in copies.items() if not same_content(source_copy, copy)]
    if differing and not force:
        raise Error(
            f"{path}: the copy of node {', '.join(differing)} differs from that of node {number}",
            hint="--force discards the other copies",
        )
    return {other: copy for other, copy in copies.items() if os.path.lexists(copy)}


def share_copy(root: Path, path: Path, number: int) -> None:
    """Put node ``number``'s copy of the CDSL ``path`` in its place and remove all copies; the caller holds the lock."""
    place = _place(root, path)
    with _noted(root, path):
        _archive(_copies(root, path)[number], _beside(place, _NEW))
        _swap(place)


def recover_cdsl_change(root: Path) -> None:
    """Finish or undo an interrupted change of a path to local or global; the caller holds the lock."""
    note = root / CHANGE
    files.remove_temporaries([note])
    if not note.exists():
        return
    path = Path(os.fsdecode(note.read_bytes()).removesuffix("\n"))
    place = _place(root, path)
    new, old = _beside(place, _NEW), _beside(place, _OLD)
    if os.path.lexists(old) and not os.path.lexists(place):
        old.rename(place)
    # While content lies beside it, the link was in its place last: a program may have replaced it since.
    has_content = os.path.lexists(new) and not (new.is_symlink() and new.readlink() == cdsl_target(path))
    if os.path.lexists(place) and not is_cdsl(root, path) and not has_content:
        for copy in _copies(root, path).values():
            _remove(copy)
    _remove(new)
    _remove(old)
    note.unlink()


def same_content(first: Path, second: Path) -> bool:
    """Return True if both have the same type and content, recursively, or if ``second`` is missing."""
    if not os.path.lexists(second) or first == second:
        return True
    if first.is_symlink() or second.is_symlink():
        return first.is_symlink() and second.is_symlink() and first.readlink() == second.readlink()
    if first.is_dir() and second.is_dir():
        names = sorted(path.name for path in first.iterdir())
        return names == sorted(path.name for path in second.iterdir()) and all(
            same_content(first / name, second / name) for name in names
        )
    return first.is_file() and second.is_file() and filecmp.cmp(first, second, shallow=False)


def _place(root: Path, path: Path) -> Path:
    """Return the place of the absolute ``path`` in the tree ``root``; Error when it is not below /."""
    if not path.is_absolute() or ".." in path.parts or path == Path("/"):
        raise Error(f"{path}: expected an absolute path below /")
    return root / path.relative_to("/")


def check_cdsl_path(path: Path) -> None:
    """Raise Error when the absolute ``path`` can't differ from node to node."""
    for refused in _REFUSED:
        if path.is_relative_to(refused) or Path(refused).is_relative_to(path):
            hint = "other directories can, such as /etc, /srv and /var"
            raise Error(f"{path}: {refused} can't differ from node to node", hint=hint)


def _checked_place(root: Path, path: Path) -> Path:
    """Return the place of the absolute ``path``; Error when it can't become a CDSL."""
    place = _place(root, path)
    check_cdsl_path(path)
    real = _real_path(root, path)
    if real != path:
        check_cdsl_path(real)
        raise Error(f"{path}: is {real}, by a link", hint=f"mklocalfile {real}")
    own = [Path("/", directory) for directory in configuration.list_own_directories(root)]
    for parent in list(path.parents)[:-1]:
        if is_cdsl(root, parent) or parent in own:
            raise Error(f"{path}: {parent} is already node-specific")
    # A copy would replace the nodes' own files.
    links = [link for number in list_node_numbers(root)[:1] for link in list_cdsls(root, number)]
    for inside in (*own, *links):
        if inside != path and inside.is_relative_to(path):
            raise Error(f"{path}: {inside} in it is already node-specific")
    if path in own:
        raise Error(f"{path}: already node-specific")
    return place


def _real_path(root: Path, path: Path) -> Path:
    """Return the absolute ``path`` with the links among its parents followed, CDSLs excepted."""
    real = Path("/")
    for part in path.parts[1:-1]:
        here = real / part
        place = root / here.relative_to("/")
        # Only one level: for a link to a link, the error names the first target, and the next call the second one.
        link = place.is_symlink() and not is_cdsl(root, here)
        real = Path(os.path.normpath(real / place.readlink())) if link else here
    return real / path.name


def _copies(root: Path, path: Path) -> dict[int, Path]:
    return {
        number: configuration.node_directory(root, number) / path.relative_to("/") for number in list_node_numbers(root)
    }


def _archive(source: Path, destination: Path) -> None:
    # cp keeps owners, times, links and extended attributes; shutil does not.
    run(["cp", "--archive", "--no-target-directory", "--", source, destination])


def _lead_links_out(path: Path, copy: Path) -> None:
    """Make the relative links in ``copy`` that lead out of ``path`` absolute: from its new place they would lead elsewhere."""
    for link in (copy, *copy.rglob("*")) if _is_directory(copy) else (copy,):
        if not link.is_symlink() or link.readlink().is_absolute():
            continue
        target = Path(os.path.normpath((path / link.relative_to(copy)).parent / link.readlink()))
        if not target.is_relative_to(path):
            link.unlink()
            link.symlink_to(target)


def _beside(place: Path, ending: str) -> Path:
    return place.with_name(f".{place.name}{ending}")


@contextmanager
def _noted(root: Path, path: Path) -> Iterator[None]:
    """Note that ``path`` is being changed during the block, and clean up at its end, also after an exception."""
    files.write_file(root / CHANGE, os.fsencode(path) + b"\n")
    try:
        yield
    finally:
        recover_cdsl_change(root)


def _swap(place: Path) -> None:
    """Replace ``place``, which must exist, by the new file or directory beside it, atomically where possible."""
    new = _beside(place, _NEW)
    os.sync()  # the content is on the disk before the names
    if not _is_directory(place) and not _is_directory(new):
        new.replace(place)
    else:
        try:
            files.exchange_names(new, place)
        except OSError as problem:
            if problem.errno not in (errno.EINVAL, errno.ENOSYS):
                raise
            # NFS has no exchange, and rename(2) replaces no directory by a link nor a file by a directory.
            # recover_cdsl_change() finds the old one.
            place.rename(_beside(place, _OLD))
            new.rename(place)
    files.sync_directory(place.parent)


def _is_directory(path: Path) -> bool:
    return path.is_dir() and not path.is_symlink()


def _remove(path: Path) -> None:
    if _is_directory(path):
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
