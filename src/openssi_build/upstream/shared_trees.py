"""Unpacked trees that several chroots share: each mounts an overlay on one, which takes what it writes."""

from __future__ import annotations

import atexit
import contextlib
import fcntl
import os
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from openssi.core import run
from openssi.core.errors import CommandError

# Directories of the tree can be renamed, and a file with several names keeps them, as on any filesystem. Nothing waits for the disk:
# the overlay does not outlive the process.
_OPTIONS = "redirect_dir=on,index=on,volatile"
_TRIAL = "trial"
_trees: dict[Path, int] = {}  # those that this process holds, with the descriptor of the lock
_removals: list[run.Process] = []


def supports_overlays(directory: Path) -> bool:
    """Return True if this user can mount an overlay in the new ``directory``: root can, unless that is on an overlay itself."""
    if os.geteuid() != 0:
        return False  # it could in a mount namespace alone, and this process would not see the files
    trial = directory / _TRIAL
    (trial / "tree/one").mkdir(parents=True)
    try:
        mount_overlay(trial / "tree", trial)
        # On a filesystem without extended attributes it is mounted all the same, and _OPTIONS are ignored.
        (trial / "root/one").rename(trial / "root/other")
        return True
    except (CommandError, OSError):
        return False
    finally:
        unmount_overlays(directory)


def mount_overlay(tree: Path, directory: Path) -> None:
    """Mount ``directory``/root, which shows ``tree`` and keeps changes in ``directory``; raises CommandError if that fails."""
    for name in ("root", "changes", "work"):
        (directory / name).mkdir()
        (directory / name).chmod(0o755)
    layers = f"lowerdir={tree},upperdir={directory}/changes,workdir={directory}/work"
    run.run(["mount", "-t", "overlay", "-o", f"{layers},{_OPTIONS}", "overlay", directory / "root"], timeout=60)


def unmount_overlays(directory: Path) -> None:
    """Unmount what this module has mounted in ``directory``, also while a process still has a file of it open."""
    for root in (directory / "root", directory / _TRIAL / "root"):
        if root.is_mount():
            run.run(["umount", "--lazy", root], timeout=60)


def hold_tree(place: Path, make: Callable[[Path], None]) -> Path:
    """Return the directory ``place``, made by ``make`` unless a living process holds it; from now on this one does.

    A tree that no living process holds may be half made. It is removed here, and by its last holder at the end.
    """
    place.parent.mkdir(mode=0o700, exist_ok=True)  # a sources.list.d may have the password of a mirror
    with _lock(place.parent):
        if place not in _trees:
            _remove_unheld(place.parent)
            if not place.exists():
                make(place)
            _trees[place] = os.open(place, os.O_RDONLY | os.O_DIRECTORY)
            fcntl.flock(_trees[place], fcntl.LOCK_SH)
    return place


@atexit.register
def release_shared_trees() -> None:
    """Remove the trees that this process holds, except those that another one holds too."""
    directories = {place.parent for place in _trees if place.exists()}
    while _trees:
        os.close(_trees.popitem()[1])
    for directory in directories:
        with _lock(directory):
            _remove_unheld(directory)
    while _removals:
        _removals.pop().wait()


def _remove_unheld(directory: Path) -> None:
    """Remove trees in the background, under names that no other process looks for."""
    for tree in list(directory.iterdir()):
        # Held, or a removal has ended since it was listed.
        with contextlib.suppress(BlockingIOError, FileNotFoundError), _lock(tree, fcntl.LOCK_NB) as lock:
            removed = tree.rename(tempfile.mkdtemp(dir=directory))
            _removals.append(run.start_program(["rm", "--recursive", "--force", removed], pass_fds=[lock]))


@contextlib.contextmanager
def _lock(directory: Path, flags: int = 0) -> Iterator[int]:
    """Hold the exclusive lock on a directory during the block, or as long as a child has the descriptor."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | flags)
        yield descriptor
    finally:
        os.close(descriptor)
