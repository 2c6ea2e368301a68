"""Repair of CDSLs that a program has replaced by a file (hostnamectl, passwd, sed -i) or removed: the link is put back.

The file's content becomes the own copy of the node that wrote it. Only that node knows: each follows what its own
processes write in the directories with CDSLs. A link that is removed is put back by any node that has seen it; the copies
stay as they are.
"""

from __future__ import annotations

import os
import select
import stat
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from openssi.cluster.cdsl import cdsl
from openssi.cluster.cdsl.directory_events import DirectoryEvent, DirectoryWatch
from openssi.cluster.config import configuration
from openssi.core import files, run

_SELF = "cluster/self"
_PAUSE_S = 1.0  # a program that removes a name often makes it again at once, and would fail if it were there


class LinkRepair:
    """The watches of this node. ``serves`` is True on the init node."""

    def __init__(self, root: Path, say: Callable[[str], None], *, serves: bool) -> None:
        """Start the watches."""
        self._root, self._say, self._serves = root, say, serves
        self._watches: dict[Path, DirectoryWatch] = {}
        # Files that this node has just made, open: another node may put its own in the place before this one is copied.
        self._new: dict[Path, int] = {}
        # Seen by this process: a file left from a directory that was the node's own never had a link.
        self._links: set[Path] = set()
        self._failed: set[Path] = set()  # their problems are reported
        self.watch_directories()

    def watch_directories(self) -> None:
        """Put removed links back; watch every directory with a CDSL, and no other; forget the files that were made until now."""
        for descriptor in self._new.values():
            os.close(descriptor)
        self._new.clear()
        for link in self._links:
            with self._reporting(link):
                _restore_link(self._root, link, self._say)
        places = set(list_places(self._root))
        self._links = {link for link in self._links if os.path.lexists(_own_copy(self._root, link))}
        self._links.update(
            place for place in places if cdsl.is_cdsl(self._root, Path("/", place.relative_to(self._root)))
        )
        directories = {place.parent for place in places}
        for directory in self._watches.keys() - directories:
            self._watches.pop(directory).close()
        for directory in directories - self._watches.keys():
            self._watches[directory] = DirectoryWatch(directory, serves=self._serves)

    def follow(self, seconds: float) -> None:
        """Repair the links that were replaced since the last call, and those that are replaced within ``seconds``.

        It returns earlier when a link is missing, which watch_directories() puts back.
        """
        poll = select.poll()
        watches = {watch.fileno(): watch for watch in self._watches.values()}
        for descriptor in watches:
            poll.register(descriptor, select.POLLIN)
        end = time.monotonic() + seconds
        seconds_left = seconds
        while seconds_left >= 0:
            for descriptor, _ in poll.poll(seconds_left * 1000):
                directory = watches[descriptor].directory
                for event in watches[descriptor].read_events():
                    self._handle(directory, event)
                if any(link.parent == directory and not os.path.lexists(link) for link in self._links):
                    end = min(end, time.monotonic() + _PAUSE_S)
            seconds_left = end - time.monotonic()

    def _handle(self, directory: Path, event: DirectoryEvent) -> None:
        place = directory / event.name
        if event.created and (descriptor := _open_file(place)) is not None:
            self._new[place] = descriptor
        if event.old or event.deleted:
            descriptor = self._new.pop(directory / (event.old or event.name), None)
        else:
            descriptor = self._new.get(place)
        if event.written or (event.created and _is_link(place)):
            self.repair(place, descriptor)
        if descriptor is not None and place not in self._new:
            os.close(descriptor)

    def repair(self, place: Path, descriptor: int | None = None) -> None:
        """Repair the link at ``place`` as repair_link() does; an OSError, such as that of a full disk, is reported."""
        with self._reporting(place):
            repair_link(self._root, place, self._say, descriptor)

    @contextmanager
    def _reporting(self, place: Path) -> Iterator[None]:
        """End the block at an OSError, and report it unless the last block for ``place`` has failed, too."""
        try:
            yield
        except OSError as problem:
            if place not in self._failed:
                self._say(f"/{place.relative_to(self._root)}: cannot put the link back: {problem.strerror}")
            self._failed.add(place)
        else:
            self._failed.discard(place)


def start_repair(root: Path, say: Callable[[str], None], *, serves: bool) -> LinkRepair:
    """Start to watch; on the init node first repair the links that were replaced before."""
    repair = LinkRepair(root, say, serves=serves)
    started = root / "run/ssi/links-followed"
    if serves and not started.exists():
        # No other node has the root yet: all that was replaced is this node's, such as in a rescue boot.
        for place in list(list_places(root)):
            repair.repair(place)
    started.touch()
    return repair


def list_places(root: Path) -> Iterator[Path]:
    """Yield the places in the tree ``root`` of everything that this node has a copy of, links or not.

    Files at the top of a node's directory are records of its boot, and belong in no place.
    """
    mounted = {root / directory for directory in configuration.list_own_directories(root)}
    directories = [Path()]
    while directories:
        inside = directories.pop()
        for entry in os.scandir(root / _SELF / inside):
            place = root / inside / entry.name
            if not entry.is_dir(follow_symlinks=False):
                if inside.parts:
                    yield place
            elif place.is_symlink():
                yield place  # a directory of the node's own
            elif place.is_dir() and place not in mounted:
                directories.append(inside / entry.name)


def repair_link(root: Path, place: Path, say: Callable[[str], None], descriptor: int | None = None) -> None:
    """Make the file or link at ``place`` this node's copy and put the CDSL back; do nothing unless one belongs there.

    A file's content is read from ``descriptor`` when there is one: what this node wrote, whatever is there now.
    """
    path = Path("/", place.relative_to(root))
    copy = _own_copy(root, place)
    # A path that mklocalfile or mkglobalfile is changing, or was changing when it was killed, is left to them.
    if copy.is_dir() or not _has_copy(root, copy) or _is_being_changed(root, path):
        return
    if descriptor is None and place.is_symlink():
        target = Path(os.path.normpath(path.parent / place.readlink()))
        if target == cdsl.cdsl_target(path):
            return
        files.replace_symlink(target, copy)
    elif not _copy_file(place, copy, descriptor):
        return
    files.replace_symlink(cdsl.cdsl_target(path), place)
    say(f"{path}: put the link back; the new content is this node's own")


def _restore_link(root: Path, place: Path, say: Callable[[str], None]) -> None:
    """Put the CDSL back at ``place`` if nothing is there and this node has a copy."""
    path = Path("/", place.relative_to(root))
    if os.path.lexists(place) or not _has_copy(root, _own_copy(root, place)) or _is_being_changed(root, path):
        return
    try:
        place.symlink_to(cdsl.cdsl_target(path))
    except (FileExistsError, FileNotFoundError, NotADirectoryError):
        return  # another node was faster, or the directory is gone, too
    say(f"{path}: put the link back, which was removed; use mkglobalfile to share it again")


def _own_copy(root: Path, place: Path) -> Path:
    return root / _SELF / place.relative_to(root)


def _has_copy(root: Path, copy: Path) -> bool:
    """Return True if there is the node's own ``copy``; the server is asked, since mkglobalfile on another node may have removed it.

    The cache of an NFS client can be a minute old. The note that _is_being_changed() reads is looked up again, too.
    """
    paths = [(root / cdsl.CHANGE).parent, copy.parent, copy]
    return os.path.lexists(copy) and run.run_status(["stat", "--cached=never", "--", *paths])[0] == 0


def _copy_file(place: Path, copy: Path, descriptor: int | None) -> bool:
    """Replace ``copy`` by the file that is open as ``descriptor`` or, when None, is at ``place``; False if there is none."""
    source = _open_file(place) if descriptor is None else os.dup(descriptor)
    if source is None:
        return False
    with os.fdopen(source, "rb") as stream:
        status = os.fstat(source)
        if copy.exists() and os.path.samestat(status, copy.stat()):
            return False  # a parent directory is itself a link to the node's own directory
        stream.seek(0)
        with files.replace_file(copy, mode=status.st_mode & 0o7777) as target:
            os.fchown(target.fileno(), status.st_uid, status.st_gid)
            target.write(stream.read())
    return True


def _is_being_changed(root: Path, path: Path) -> bool:
    try:
        changed = Path(os.fsdecode((root / cdsl.CHANGE).read_bytes()).removesuffix("\n"))
    except FileNotFoundError:
        return False
    return path.is_relative_to(changed)


def _is_link(place: Path) -> bool:
    """Return True for a symbolic link or another name of a file: complete when made, without being written."""
    try:
        status = place.lstat()
    except OSError:
        return False
    return stat.S_ISLNK(status.st_mode) or (stat.S_ISREG(status.st_mode) and status.st_nlink > 1)


def _open_file(place: Path) -> int | None:
    """Return a descriptor of the regular file ``place``; None for anything else."""
    try:
        descriptor = os.open(place, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError:
        return None
    if stat.S_ISREG(os.fstat(descriptor).st_mode):
        return descriptor
    os.close(descriptor)
    return None
