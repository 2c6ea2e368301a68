"""A directory as target: a web server's document root, or a mounted one.

Others may write to it, too, while we do: no directory on the way to a file is entered through a symbolic link, so that nobody can
lead a publisher that runs as root out of it.
"""

from __future__ import annotations

import contextlib
import hashlib
import io
import os
import shutil
import stat
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO

from openssi.core import files
from openssi.core.digests import hash_stream
from openssi.core.errors import Error
from openssi_build.publish import tree
from openssi_build.publish.targets.base import AHEAD, LOCK, TOP, Advance, check_fetched_size, check_record_size
from openssi_build.publish.targets.permissions import FileMode, TargetPermissions, closed_lock_error
from openssi_build.publish.tree import TreeItem

_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC


class DirectoryTarget:
    """A directory in which each file is written under a temporary name and renamed."""

    links = True

    def __init__(self, name: str, top: Path, *, wait: float) -> None:
        self.name = name
        self.top = top.absolute()
        self._wait = wait

    def __enter__(self) -> DirectoryTarget:
        return self

    def __exit__(self, *problem: object) -> None:
        pass

    @contextlib.contextmanager
    def lock(self, waiting: Callable[[str], None]) -> Iterator[None]:
        """See Target."""
        with contextlib.ExitStack() as stack:
            with self._named():
                for directory in reversed((self.top, *self.top.parents)):
                    if not directory.is_dir():
                        _make_directory(directory, _read_permissions(directory.parent))
                try:
                    stack.enter_context(files.lock_file(self.top / LOCK, timeout=self._wait, waiting=waiting))
                except PermissionError as problem:
                    raise closed_lock_error(self.name, str(self.top)) from problem
            self.grant_access([LOCK])
            yield

    def listing(self) -> dict[str, int]:
        """See Target."""
        with self._named():
            items = tree.read_tree(self.top, hidden=True) if self.top.is_dir() else {}
            return {path: item.size for path, item in items.items()}

    def directories(self, paths: Sequence[str]) -> set[str]:
        """See Target."""
        with self._named():
            top = Path(os.path.realpath(self.top))  # it may be a link itself
            return {path for path in paths if stat.S_ISDIR(_mode(top / path))}

    def grant_access(self, paths: Sequence[str]) -> list[str]:
        """See Target. TOP is opened if an earlier release has made it."""
        closed = []
        with self._named():
            if TOP in paths and self._has_own_top(paths):
                with contextlib.suppress(PermissionError):
                    self.top.chmod(stat.S_IMODE(self.top.stat().st_mode) | 0o755)
            permissions = _read_permissions(self.top)
            for path in paths:
                try:
                    present = _file_mode(os.lstat(f"{self.top}/{path}"))
                except (FileNotFoundError, NotADirectoryError):
                    continue
                except PermissionError:  # below a closed one
                    closed.append(path)
                    continue
                if permissions.derive_mode(path, present) != present and not self._change_mode(path, permissions):
                    closed.append(path)
        return closed

    def _has_own_top(self, paths: Sequence[str]) -> bool:
        """Return True if the top was made as ``dists`` was, by a user with a strict umask, and has nothing but ``paths``."""
        top = self.top.stat()
        if top.st_mode & (stat.S_IXOTH | stat.S_ISGID) or not (self.top / "dists").is_dir():
            return False
        below = (self.top / "dists").lstat()
        names = {path.name for path in self.top.iterdir() if not path.name.startswith(".publish.")}
        return (top.st_uid, _file_mode(top)) == (below.st_uid, _file_mode(below)) and names.issubset(paths)

    def _change_mode(self, path: str, permissions: TargetPermissions) -> bool:
        """Give ``path`` its ``permissions``; return False if that is not for us to do."""
        if path == TOP:
            return False
        with self._above(path) as target, contextlib.ExitStack() as stack:
            descriptor = os.open(target, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC)
            stack.callback(os.close, descriptor)
            present = _file_mode(os.fstat(descriptor))
            derived = permissions.derive_mode(path, present)
            opened = Path(f"/proc/self/fd/{descriptor}")
            with contextlib.suppress(PermissionError):
                if derived.group != present.group:
                    os.chown(opened, -1, derived.group)
                if derived.mode != present.mode:
                    opened.chmod(stat.S_IMODE(derived.mode))
                return True
            with contextlib.suppress(PermissionError):  # we are not in that group: at least readers are served
                if path != LOCK:
                    opened.chmod(stat.S_IMODE(present.mode | derived.mode & 0o555))
        return False

    def read(self, path: str) -> bytes | None:
        """See Target."""
        try:
            with self._open(path) as stream:
                check_record_size(self.name, path, os.fstat(stream.fileno()).st_size)
                return stream.read()
        except FileNotFoundError:
            return None

    def put(self, items: Sequence[TreeItem], advance: Advance) -> None:
        """See Target."""
        for item in items:
            with self._above(item.path, make=True) as target:
                _copy(item.source, target)
            advance(item.size)
        for path in {item.path.rpartition("/")[0]: item.path for item in items}.values():  # one of each directory
            with self._above(path, make=True) as target:
                files.sync_directory(target.parent)

    def replace(self, item: TreeItem, expected: bytes | None) -> None:
        """See Target."""
        if self.read(item.path) != expected:
            raise Error(f"{self.name}: {item.path} was changed by another publisher")
        self.put([item], lambda _: None)

    def write(self, path: str, content: bytes) -> None:
        """See Target."""
        with self._above(path, make=True) as target:
            _write(target, io.BytesIO(content))
            files.sync_directory(target.parent)

    def digests(self, items: Sequence[TreeItem]) -> dict[str, str]:
        """See Target."""
        digests: dict[str, str] = {}
        for item in items:
            with contextlib.suppress(FileNotFoundError), self._above(item.path) as target:
                if target.is_symlink():
                    digests[item.path] = hashlib.sha256(os.fsencode(target.readlink())).hexdigest()
                elif target.is_file():
                    with self._open(item.path) as stream:
                        digests[item.path] = hash_stream(stream)
        return digests

    def fetch(self, sizes: Mapping[str, int], destination: Path, advance: Advance) -> None:
        """See Target."""
        for path, size in sizes.items():
            target = destination / path
            with self._named():
                target.parent.mkdir(parents=True, exist_ok=True)
                with self._open(path) as source, target.open("wb") as stream:
                    while block := source.read(1 << 20):
                        check_fetched_size(self.name, path, stream.tell() + len(block), size)
                        stream.write(block)
                    advance(stream.tell())

    def delete(self, paths: Iterable[str]) -> None:
        """See Target."""
        for path in paths:
            with contextlib.suppress(FileNotFoundError), self._above(path) as target:
                target.unlink()

    def remove_directories(self, paths: Sequence[str]) -> None:
        """See Target."""
        for path in paths:
            with contextlib.suppress(Error), self._above(path) as target:  # not empty
                target.rmdir()

    @contextlib.contextmanager
    def _above(self, path: str, *, make: bool = False) -> Iterator[Path]:
        """Yield a path to the file ``path`` that holds even if somebody replaces a directory above it by a link.

        With ``make`` these directories are made; without it, FileNotFoundError means that one or the file is missing. Raises Error
        if one is a link.
        """
        if not {"", ".", ".."}.isdisjoint(path.split("/")):
            raise Error(f"{self.name}: {path!r}: expected a path below {self.top}")
        with self._named(path, absent=not make), contextlib.ExitStack() as stack:
            directory = os.open(self.top, _DIRECTORY)
            stack.callback(os.close, directory)
            *parts, name = path.split("/")
            for part in parts:
                if make and not os.path.lexists(below := f"/proc/self/fd/{directory}/{part}"):
                    _make_directory(Path(below), _read_permissions(self.top))
                directory = os.open(part, _DIRECTORY | os.O_NOFOLLOW, dir_fd=directory)
                stack.callback(os.close, directory)
            yield Path(f"/proc/self/fd/{directory}", name)  # proc(5): the directory itself, whatever its name is now

    @contextlib.contextmanager
    def _open(self, path: str) -> Iterator[io.BufferedReader]:
        """Open a regular file; raises FileNotFoundError if there is none, Error if it is something else."""
        with self._above(path) as target:
            try:
                # Opening a pipe would block forever.
                descriptor = os.open(target, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
            except OSError:
                if target.is_symlink():
                    raise Error(f"{self.name}: {path}: a symbolic link: expected a file") from None
                raise
            with os.fdopen(descriptor, "rb") as stream:
                if not stat.S_ISREG(os.fstat(descriptor).st_mode):
                    raise Error(f"{self.name}: {path}: expected a file")
                yield stream

    @contextlib.contextmanager
    def _named(self, path: str = "", *, absent: bool = False) -> Iterator[None]:
        """Turn an OSError into an Error that names ``path``, or the file at fault; with ``absent``, let FileNotFoundError pass."""
        try:
            yield
        except OSError as problem:
            if absent and isinstance(problem, FileNotFoundError):
                raise
            place = self.top / path if path else problem.filename2 or problem.filename or self.top
            raise Error(
                f"{place}: {problem.strerror or problem}", hint="repair it and run again: it continues where it stopped"
            ) from problem


def _mode(path: Path) -> int:
    """Return the mode of a file or link; 0 if there is none."""
    try:
        return path.lstat().st_mode
    except (FileNotFoundError, NotADirectoryError):
        return 0


def _file_mode(status: os.stat_result) -> FileMode:
    return FileMode(status.st_mode, status.st_gid)


def _read_permissions(top: Path) -> TargetPermissions:
    has_acl = False
    with contextlib.suppress(OSError):  # a filesystem without extended attributes
        has_acl = any(name.startswith("system.posix_acl_") for name in os.listxattr(top))
    return TargetPermissions(_file_mode(top.stat()), has_acl)


def _make_directory(path: Path, permissions: TargetPermissions) -> None:
    """Make a directory as if we had the umask of ``permissions``, unless somebody else is quicker."""
    before = os.umask(permissions.umask)
    try:
        with contextlib.suppress(FileExistsError):
            path.mkdir(0o775)
    finally:
        os.umask(before)


def _copy(source: Path, target: Path) -> None:
    if source.is_symlink():
        temporary = _temporary(target)
        temporary.symlink_to(source.readlink())
        temporary.replace(target)
        return
    with source.open("rb") as stream:
        _write(target, stream)


def _write(target: Path, content: IO[bytes]) -> None:
    before = files.modified_second(target)
    temporary = _temporary(target)
    try:
        with temporary.open("xb") as stream:
            shutil.copyfileobj(content, stream, 1 << 20)
            stream.flush()
            # HTTP clients distinguish versions by the second. A date of the future is not ours: after the last one that the
            # filesystem knows none can follow, and clients would take the file for unchanged forever.
            now = int(os.fstat(stream.fileno()).st_mtime)  # a file server has its own clock
            if now <= before < now + AHEAD:
                os.utime(stream.fileno(), (before + 1, before + 1))
            os.fchmod(stream.fileno(), 0o644)
            os.fsync(stream.fileno())
        temporary.replace(target)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise


def _temporary(target: Path) -> Path:
    """Return the name under which ``target`` is written; removes the file of a killed publisher.

    It has a name of its own: a random suffix cannot be distinguished from files of others, such as .index.html.original.
    """
    temporary = target.with_name(f".{target.name}.publish")
    temporary.unlink(missing_ok=True)
    return temporary
