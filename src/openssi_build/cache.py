"""The cache of downloads, chroots and built images, named by content; each entry is checked before it is used."""

from __future__ import annotations

import contextlib
import fcntl
import grp
import os
import pwd
import shutil
import stat
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from openssi.core import files
from openssi.core.digests import hash_file
from openssi.core.errors import Error
from openssi_build import keep

_KEPT = "kept"  # the mark of a cache of one run that inv --keep has left
# of files read by this process, by path, change time, inode and size
_hashes: dict[tuple[str, int, int, int], str] = {}


def cache_directory(root: Path) -> Path:
    """Return (and make) the cache: ``$XDG_CACHE_HOME/openssi``, ``~/.cache/openssi``, else ``out/cache`` of the tree ``root``.

    It outlives the checkout, so that a clean clone on the same machine is quick; it can be removed at any time.
    Raises Error if another user could write to it. From then on this process makes no file that others may write to.
    """
    os.umask(os.umask(0o022) | 0o022)  # GitLab's runner starts jobs with a umask of 0
    base = os.environ.get("XDG_CACHE_HOME") or (Path(os.environ["HOME"]) / ".cache" if "HOME" in os.environ else None)
    for directory in [Path(base) / "openssi"] if base else []:
        try:
            directory.mkdir(parents=True, exist_ok=True)
        except OSError:
            continue
        if os.access(directory, os.W_OK) or directory.stat().st_uid != 0:
            check_cache_owner(directory, root)
            return directory
    fallback = root / "out" / "cache"
    fallback.mkdir(parents=True, exist_ok=True)
    check_cache_owner(fallback, root)
    return fallback


def check_cache_owner(cache: Path, checkout: Path) -> None:
    """Raise Error if a user other than root and ourselves owns the cache or may write to it, as sshd's StrictModes does.

    That goes for the directories in it, and for those above it up to the home directory or ``checkout``: whoever may
    write to one of these two needs no cache. Above the cache a sticky directory such as /tmp will do.
    """
    top = cache.resolve()
    ends = {checkout.resolve(), *([Path(os.environ["HOME"]).resolve()] if "HOME" in os.environ else [])}
    for place in (top, *(path for path in sorted(top.iterdir()) if path.is_dir())):
        # Not chown or chmod: what another user has put there would stay.
        _check_owner(place, place.stat(), f"rm -r {top}", f"rm -r {top}")
    for place in top.parents:
        status = place.stat()
        if place in ends:
            break
        if not (status.st_mode & stat.S_ISVTX and status.st_uid in (0, os.geteuid())):
            _check_owner(place, status, f"chown {_user_name(os.geteuid())} {place}", f"chmod go-w {place}")


def _check_owner(place: Path, status: os.stat_result, chown: str, chmod: str) -> None:
    me = os.geteuid()
    if status.st_uid not in (0, me):
        own = "/root/.cache" if me == 0 else "a directory of your own"
        raise Error(
            f"{place}: owned by {_user_name(status.st_uid)}, who could put packages into the cache",
            hint=f"set XDG_CACHE_HOME to {own}; or {chown}",
        )
    if _others_may_write(status):
        mode = stat.S_IMODE(status.st_mode)
        raise Error(f"{place}: mode {mode:04o}: other users could put packages into the cache", hint=chmod)


def _others_may_write(status: os.stat_result) -> bool:
    return bool(status.st_mode & 0o002 or (status.st_mode & 0o020 and not _is_private_group(status.st_gid)))


def is_private(place: Path) -> bool:
    """Return True if ``place`` is a file or directory, root or this user owns it, and no other may write to it.

    Another one may have put it there while the directory above it was open to him. A link could lead anywhere, and a pipe
    would be read for ever.
    """
    try:
        status = place.lstat()
    except FileNotFoundError:
        return False
    is_usual = stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode)
    return is_usual and _is_ours(status)


def _is_ours(status: os.stat_result) -> bool:
    return status.st_uid in (0, os.geteuid()) and not _others_may_write(status)


def read_private_file(path: str) -> bytes | None:
    """Return the content of a file that is_private(), None if there is no such file; an index has hundreds of them."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK)
    except OSError:
        return None
    try:
        status = os.fstat(descriptor)
        if not stat.S_ISREG(status.st_mode) or not _is_ours(status):
            return None
        return os.read(descriptor, status.st_size)
    finally:
        os.close(descriptor)


def has_private_content(directory: Path) -> bool:
    """Return True if a directory and everything directly in it is_private()."""
    return is_private(directory) and all(map(is_private, directory.iterdir()))


def discard_directory(place: Path) -> None:
    """Remove a directory of the cache; raises Error if another user's files in it stay."""
    shutil.rmtree(place, ignore_errors=True)
    if place.exists():
        raise Error(f"{place}: another user could put packages into it", hint=f"rm -r {place}, as root")


def _user_name(number: int) -> str:
    try:
        return pwd.getpwuid(number).pw_name
    except KeyError:
        return str(number)


def _is_private_group(number: int) -> bool:
    """Return True if a group is ours alone, as Debian makes one for each user; its ssh lets such a group write too."""
    try:
        me, group = pwd.getpwuid(os.geteuid()), grp.getgrgid(number)
    except KeyError:
        return False
    return me.pw_gid == number and group.gr_name == me.pw_name and set(group.gr_mem) <= {me.pw_name}


@contextlib.contextmanager
def make_temporary_cache(out: Path) -> Iterator[Path]:
    """Yield an empty cache ``out/cache-…`` for this run alone, removed at the end, or kept after a failure by inv --keep.

    The remains of killed runs are removed first.
    """
    out.mkdir(parents=True, exist_ok=True)
    for leftover in out.glob("cache-*"):
        with contextlib.suppress(BlockingIOError), _lock_directory(leftover):
            if not (leftover / _KEPT).exists():
                shutil.rmtree(leftover)
    directory = Path(tempfile.mkdtemp(prefix="cache-", dir=out))
    directory.chmod(0o755)
    with _lock_directory(directory):
        try:
            yield directory
        except BaseException as problem:
            if keep.keeps_failures(type(problem)):
                (directory / _KEPT).touch()
                keep.report_kept(str(directory), [("remove", f"rm -r {directory}")])
            raise
        finally:
            if not (directory / _KEPT).exists():
                shutil.rmtree(directory)


@contextlib.contextmanager
def _lock_directory(directory: Path) -> Iterator[None]:
    """Hold the lock on a directory during the block; BlockingIOError if another process holds it."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    finally:
        os.close(descriptor)


def has_content(path: Path, sha256: str, say: Callable[[str], None]) -> bool:
    """Return True if ``path`` is a file with that SHA256; anything else there is removed, and ``say`` prints that."""
    if not os.path.lexists(path):
        return False
    if path.is_file() and hash_once(path) == sha256:
        return True
    say(f"warning: {path}: its content has another SHA256; fetching it again")
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink()
    return False


def hash_once(path: Path) -> str:
    """Return the SHA256 of a file; a file that this process has read and that looks unchanged is not read again."""
    status = path.stat()
    key = (str(path), status.st_ctime_ns, status.st_ino, status.st_size)
    if key not in _hashes:
        _hashes[key] = hash_file(path)
    return _hashes[key]


def make_once(
    place: Path,
    make: Callable[[Path], None],
    *,
    is_whole: Callable[[Path], bool] = Path.exists,
    say: Callable[[str], None] = print,
) -> Path:
    """Return ``place``, a file or directory named by its content; where it is missing, ``make`` makes it first.

    ``make`` is given another path of that name, in a temporary directory of its own, which is then renamed to ``place``.
    Processes wait for each other, so that it is made once. A failure leaves nothing behind; the remains of a killed
    process are removed by the next one. A place that is not whole is made again, and ``say`` prints that.
    """
    place = place.absolute()

    def is_usable() -> bool:
        return is_private(place) and is_whole(place)

    if is_usable():
        return place
    with files.lock_file(place.with_name(f"{place.name}.lock")):
        if not is_usable():
            for leftover in place.parent.glob(f".{place.name}.*"):
                shutil.rmtree(leftover, ignore_errors=True)
            with tempfile.TemporaryDirectory(prefix=f".{place.name}.", dir=place.parent) as directory:
                Path(directory).chmod(0o755)  # root of a user namespace is another user
                if os.path.lexists(place):
                    say(f"warning: {place}: differs from what was put there; making it again")
                    place.rename(Path(directory) / "spoiled")
                draft = Path(directory) / place.name
                make(draft)
                draft.rename(place)
    return place


def make_once_checked(place: Path, make: Callable[[Path], None], say: Callable[[str], None] = print) -> Path:
    """Like make_once(), with the SHA256 of each file in ``<place>.sha256``, by which ``place`` is checked at each use."""
    manifest = place.absolute().with_name(f"{place.name}.sha256")

    def make_with_manifest(target: Path) -> None:
        make(target)
        files.write_file(manifest, format_manifest(target), durable=False)

    def is_whole(target: Path) -> bool:
        try:
            return is_private(manifest) and manifest.read_text() == format_manifest(target)
        except (OSError, UnicodeDecodeError):
            return False

    return make_once(place, make_with_manifest, is_whole=is_whole, say=say)


def format_manifest(place: Path) -> str:
    """Return the SHA256 and name of the file ``place``, or of each file below it, as sha256sum prints them; links too."""
    if place.is_file():
        return f"{hash_once(place)}  {place.name}\n"
    lines = []
    for path in sorted(place.rglob("*")):
        name = path.relative_to(place)
        if path.is_symlink():
            lines.append(f"link to {path.readlink()}  {name}\n")
        elif not path.is_dir():
            lines.append(f"{hash_once(path) if path.is_file() else 'not a file'}  {name}\n")
    return "".join(lines)
