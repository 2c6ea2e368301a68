"""Changes a repository of two suites on a small filesystem with more and more room on it, in a mount namespace: BASE CHANGE.

See test_repository_writers; the changes are those of CHANGES.
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[2]), str(Path(__file__).resolve().parents[3] / "src")]

from support.repository.repositories import SmallRepository  # noqa: E402

from openssi.core import run  # noqa: E402
from openssi.core.errors import Error  # noqa: E402
from openssi_build.settings import SuiteSettings  # noqa: E402

STEP = 8 << 10
SUITES = (SuiteSettings("testing"),)


def add(site: SmallRepository) -> None:
    """Add two packages to one suite, one of them to the other as well, and boot images."""
    new = [site.deb(name, body=os.urandom(100_000)) for name in ("two", "three")]
    site.writer.publish(new, [site.images("v2", os.urandom(100_000))], {"testing/main": new[:1]})


CHANGES: dict[str, Callable[[SmallRepository], object]] = {
    "add": add,
    "promote": lambda site: site.writer.promote(["one"], "trixie", "testing"),
    "withdraw": lambda site: site.writer.withdraw("one", "1.0", "has a secret"),
}


def tree(top: Path) -> dict[str, bytes]:
    """Return all files and links below ``top`` but the lock, by their path."""
    paths = (path for path in top.rglob("*") if path.name != ".lock" and (path.is_file() or path.is_symlink()))
    return {
        str(path.relative_to(top)): bytes(path.readlink()) if path.is_symlink() else path.read_bytes() for path in paths
    }


def attempt(base: Path, change: str, room: int) -> bool:
    """Make the ``change`` with ``room`` bytes free; return True when it was done. Nothing may have changed when it was not."""
    disk = base / "disk"
    run.run(["mount", "-t", "tmpfs", "-o", "size=64m", "small", disk])
    try:
        shutil.copytree(base / "published/repo", disk / "repo", symlinks=True)
        site = SmallRepository(base / "published", suite_tables=SUITES)
        site.repo, site.date = disk / "repo", site.date + 10
        status = os.statvfs(disk)
        used = (status.f_blocks - status.f_bfree) * status.f_frsize
        run.run(["mount", "-o", f"remount,size={used + room}", disk])
        before = tree(site.repo)
        try:
            CHANGES[change](site)
        except Error as problem:
            assert "No space left on device" in str(problem), problem
            assert "nothing was published" in str(problem), problem
            after = tree(site.repo)
            assert after == before, sorted(after.keys() ^ before.keys())
            return False
        return True
    finally:
        run.run(["umount", disk])


def main(base: Path, change: str) -> None:
    """Enlarge the disk until the change succeeds; print the number of failures."""
    (base / "disk").mkdir()
    room, failed = STEP, 0
    while not attempt(base, change, room):
        room, failed = room + STEP, failed + 1
    print(f"failed {failed} times, then published")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
