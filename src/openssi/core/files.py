"""Atomic replacement of files, and locks across processes and nodes."""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import stat
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from openssi.core.errors import Error

TYPE_CHECKING = False  # typing's own costs a quarter of a command's start
if TYPE_CHECKING:
    from typing import IO

HOLDER_S = 600.0  # what the holder of a lock may take on a busy machine; after that it hangs
_LEFT_OVER = re.compile(  # a name such as 20-mail.sh is none
    r"^[.#]|~$|\.(dpkg|ucf)-[a-z]+$|\.(bak|orig|rej|sw[op]|save(\.[0-9]+)?)$"
)
# .<name>.<eight random digits> and .<name>.<pid>.<time>
_TEMPORARY = re.compile(r"\.(.+)\.(?:[a-z0-9_]{8}|[0-9]+\.[0-9]+)", re.DOTALL)


def read_text_or_empty(path: Path) -> str:
    """Return the text of the file ``path`` with undecodable bytes as surrogates; "" when there is no file."""
    try:
        return path.read_bytes().decode(errors="surrogateescape")
    except FileNotFoundError:
        return ""


def path_below(top: Path, path: str) -> Path:
    """Return ``top / path`` for a path that comes from outside; raises Error if it could lead out of ``top``.

    It must be relative and printable, without empty, ``.`` and ``..`` parts, and no directory on the way is a symbolic link.
    """
    parts = path.split("/")
    if not path.isprintable() or any(part in ("", ".", "..") for part in parts):
        raise Error(f"{path!r}: expected a path below {top}")
    directory = str(top)
    for part in parts[:-1]:
        directory = f"{directory}/{part}"
        if os.path.islink(directory):  # noqa: PTH114 - for 10,000 files, making the Paths takes longer
            raise Error(f"{directory}: a symbolic link: expected a directory")
    return top / path


def sync_directory(directory: Path) -> None:
    """Make the names in ``directory`` durable."""
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


@contextlib.contextmanager
def replace_file(path: Path, *, mode: int = 0o644, durable: bool = True) -> Iterator[IO[bytes]]:
    """Yield a stream for the new content of ``path``; the file is replaced when the block ends without an exception.

    Readers see either the old or the new file. The temporary file, ``.<name>.<random>`` in the same directory, is
    removed on an exception. The file gets exactly ``mode``, whatever the umask is. An OSError of the write names ``path``.
    """
    temporary = path.with_name(f".{path.name}.{os.urandom(4).hex()}")
    fd = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        with os.fdopen(fd, "wb") as stream:
            yield stream
            stream.flush()
            os.fchmod(stream.fileno(), mode)
            if durable:
                os.fsync(stream.fileno())
        temporary.replace(path)
        if durable:
            sync_directory(path.parent)
    except BaseException as problem:
        if isinstance(problem, OSError) and problem.filename is None:
            problem.filename = str(path)  # a full disk is known by the descriptor alone
        temporary.unlink(missing_ok=True)
        raise


def _pieces(content: bytes | str | list[bytes]) -> list[bytes]:
    if isinstance(content, list):
        return content
    return [content.encode() if isinstance(content, str) else content]


def write_file(path: Path, content: bytes | str | list[bytes], *, mode: int = 0o644, durable: bool = True) -> None:
    """Replace the content of ``path`` atomically; text is written as UTF-8, a list piece by piece."""
    with replace_file(path, mode=mode, durable=durable) as stream:
        stream.writelines(_pieces(content))


def write_cache_file(path: Path, content: bytes | str) -> None:
    """Write a file that may as well be missing: a full or read-only disk and missing rights are ignored."""
    with contextlib.suppress(OSError):
        path.parent.mkdir(parents=True, exist_ok=True)
        write_file(path, content, durable=False)


def write_if_changed(path: Path, content: bytes | str | list[bytes], *, mode: int = 0o644) -> bool:
    """Write the file as write_file() does unless it has this content and mode already; return True if it was written."""
    pieces = _pieces(content)
    try:
        with path.open("rb") as stream:
            status = os.fstat(stream.fileno())
            alike = status.st_size == sum(map(len, pieces)) and status.st_mode & 0o7777 == mode
            if alike and all(stream.read(len(piece)) == piece for piece in pieces):
                return False
    except FileNotFoundError:
        pass
    write_file(path, content, mode=mode)
    return True


def replace_symlink(target: str | Path, path: Path) -> None:
    """Create or replace the symbolic link ``path`` atomically."""
    temporary = path.with_name(f".{path.name}.{os.getpid()}.{time.monotonic_ns()}")
    temporary.symlink_to(target)
    try:
        temporary.replace(path)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise


def exchange_names(first: Path, second: Path) -> None:
    """Swap the names of two files, links or directories atomically; raises OSError on a filesystem without that (NFS)."""
    import ctypes  # takes a few ms, and no other function needs it

    at_fdcwd, rename_exchange = -100, 2  # renameat2(2), for which Python has no function
    call = ctypes.CDLL(None, use_errno=True).renameat2
    if call(at_fdcwd, os.fsencode(first), at_fdcwd, os.fsencode(second), rename_exchange) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), str(first), None, str(second))


def is_left_over(path: Path) -> bool:
    """Return True for a file that an editor or dpkg has left beside the real one: .x.swp, #x#, x~, x.dpkg-old, x.save."""
    return _LEFT_OVER.search(path.name) is not None


def remove_temporaries(paths: Iterable[Path]) -> None:
    """Remove the temporary files that killed writers of ``paths`` left; the caller makes sure that no writer runs."""
    names: dict[Path, set[str]] = {}
    for path in paths:
        names.setdefault(path.parent, set()).add(path.name)
    for directory, own in names.items():
        try:
            hidden = [entry.name for entry in os.scandir(directory) if entry.name.startswith(".")]
        except (FileNotFoundError, NotADirectoryError):
            continue
        for name in hidden:
            match = _TEMPORARY.fullmatch(name)
            if match and match[1] in own:
                (directory / name).unlink(missing_ok=True)


@contextlib.contextmanager
def lock_file(
    path: Path,
    *,
    timeout: float | None = None,
    waiting: Callable[[str], None] | None = None,
) -> Iterator[None]:
    """Hold the exclusive lock on ``path`` during the block.

    The lock is fcntl's, which excludes between all nodes of a cluster; flock does not exclude the node that has the
    root on a local disk. The file names the holder, and is its owner's alone. ``waiting`` is called once, with the holder, if the lock is
    taken. Raises Error, with the holder, after ``timeout`` seconds.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    # In a directory of others, a link could lead to any file, which would be emptied.
    fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
    try:
        mode = os.fstat(fd).st_mode
        if not stat.S_ISREG(mode):
            raise Error(f"{path}: expected a file", hint="remove it")
        # Any reader of a file may hold a read lock on it, which excludes this one. Older files were readable.
        if stat.S_IMODE(mode) == 0o644:
            os.fchmod(fd, 0o600)
        _acquire(fd, path, timeout, waiting)
        os.ftruncate(fd, 0)
        with contextlib.suppress(OSError):  # a full disk has no room for the name, but the lock holds
            os.pwrite(fd, f"{describe_holder()}\n".encode(), 0)
        try:
            yield
        finally:
            os.ftruncate(fd, 0)
    finally:
        os.close(fd)


def describe_holder() -> str:
    """Return the text by which a lock names this process: machine, process number and the present time."""
    return f"{os.uname().nodename} pid {os.getpid()} since {time.strftime('%F %T')}"


def _acquire(fd: int, path: Path, timeout: float | None, waiting: Callable[[str], None] | None) -> None:
    end = None if timeout is None else time.monotonic() + timeout
    reported = False
    while True:
        try:
            fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        except (BlockingIOError, PermissionError):
            holder = os.pread(fd, 200, 0).decode("utf-8", "replace").strip() or "another process"
        if waiting and not reported:
            waiting(holder)
            reported = True
        if end is not None and time.monotonic() >= end:
            raise Error(f"{path}: locked by {holder}", hint="wait for it to end, or end it")
        time.sleep(0.05)


def modified_second(path: Path) -> int:
    """Return the modification time of the file in whole seconds; -1 if it does not exist."""
    try:
        return int(path.stat().st_mtime)
    except FileNotFoundError:
        return -1


def date_file_after(path: Path, before: int) -> None:
    """Set the modification time to at least a second after ``before``, that of the file which this one replaces.

    Last-Modified has a resolution of one second: an HTTP client would take two versions of the same second for one
    (RFC 9110, 13.1.3).
    """
    if modified_second(path) <= before:
        os.utime(path, (before + 1, before + 1))
