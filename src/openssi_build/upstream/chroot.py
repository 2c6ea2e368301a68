"""Clean chroots of a suite, made from a tarball and removed after use; root not required."""

from __future__ import annotations

import atexit
import contextlib
import fcntl
import os
import pwd
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import TracebackType

from openssi.core import files, run
from openssi.core.errors import CommandError, Error
from openssi.core.run import Argv
from openssi_build import keep
from openssi_build.cache import hash_once
from openssi_build.upstream.chroot_apt import configure_chroot
from openssi_build.upstream.shared_trees import hold_tree, mount_overlay, supports_overlays, unmount_overlays

_SESSION = Path(__file__).with_name("chroot_session.py")
# A killed process leaves no child that writes to a session while the next sweep removes it.
_ENDING = run.ENDING
_KEPT = "kept"  # the mark of a session that inv --keep has left
_KEPT_S = 24 * 3600
_DROPPED = ("TMPDIR", "SOURCE_DATE_EPOCH")  # of run.closed_environment(): they are of no use inside
_removals: list[run.Process] = []  # of sessions that have ended
_ENVIRONMENT = {"PATH": run.PATH, "HOME": "/root", "LC_ALL": "C.UTF-8", "TZ": "UTC"}


def check_privileges() -> None:
    """Raise Error if this user cannot make a user namespace with the ids that a chroot needs."""
    if os.geteuid() == 0:
        return
    if run.find_program("newuidmap") is None:
        raise run.missing_program("newuidmap")
    user = pwd.getpwuid(os.geteuid()).pw_name
    for path in (Path("/etc/subuid"), Path("/etc/subgid")):
        owners = [line.split(":")[0] for line in path.read_text().splitlines()] if path.exists() else []
        if user not in owners and str(os.geteuid()) not in owners:
            raise Error(
                f"{path}: no range for user {user}: a chroot needs 65536 ids",
                hint=f"as root: usermod --add-subuids 100000-165535 --add-subgids 100000-165535 {user}",
            )


def _as_root() -> list[str]:
    """Return the words that give a command the rights of root over files of the chroot: in a user namespace, if need be."""
    # Root inside is this user outside, so files that root makes in a chroot are ours to read and copy.
    return [] if os.geteuid() == 0 else ["unshare", "--user", "--map-root-user", "--map-auto", "--"]


def give_to_namespace(path: Path) -> None:
    """Give a file to the user who is root in mmdebstrap's user namespace: the first of our subordinate ids."""
    if os.geteuid() != 0:
        run.run([*_as_root(), "chown", "1:1", path], timeout=60)


class Chroot:
    """A chroot made from a tarball of make_chroot_base() for the time of a ``with`` block.

    ``path`` is its root directory on this machine: where possible an overlay on a tree that is unpacked once. Commands run in
    mount, pid and ipc namespaces of their own with /proc and /dev, no services started (policy-rc.d), and no network unless
    asked for. At the end the directory is removed in the background, unless the block failed and inv --keep is given;
    leftovers of a killed process are removed when the next session starts.

    With ``confined``, for scripts that are not ours or Debian's, root inside has only the rights of root in a container.
    """

    def __init__(self, tarball: Path, directory: Path | None = None, *, confined: bool = False) -> None:
        self.tarball = tarball
        self.confined = confined
        self.directory = (directory or tarball.parent / "sessions").absolute()
        self.path = Path("/nonexistent")
        self._lock = -1

    def __enter__(self) -> Chroot:
        check_privileges()
        self.directory.mkdir(parents=True, exist_ok=True)
        self.directory.chmod(0o700)  # a script inside can make a setuid program of root, which others could start here
        _sweep(self.directory)
        session, self._lock = _claim(self.directory)
        self.path = session / "root"
        try:
            self._make_root()
            self._prepare()
        except BaseException:
            self._remove()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        if keep.keeps_failures(kind):
            self._keep()
        else:
            self._remove()

    def _make_root(self) -> None:
        # A chroot that inv --keep leaves outlives this process and its trees.
        if not keep.keeps_failures(Exception) and supports_overlays(self.path.parent):
            trees = self.tarball.absolute().parent / "trees"
            mount_overlay(hold_tree(trees / hash_once(self.tarball), self._unpack), self.path.parent)
        else:
            self._unpack(self.path)

    def _unpack(self, root: Path) -> None:
        root.mkdir(mode=0o755)
        root.chmod(0o755)
        # fmt: off
        run.run([
            *_ENDING, *_as_root(), "tar", "--extract", "--zstd", "--file", self.tarball, "--directory", root,
            "--numeric-owner", "--preserve-permissions", "--exclude=./dev/*",
        ], timeout=600)
        # fmt: on

    def _prepare(self) -> None:
        files.write_file(self.path / "usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n", mode=0o755, durable=False)
        files.write_file(self.path / "etc/hosts", "127.0.0.1 localhost\n::1 localhost\n", durable=False)
        files.write_file(self.path / "etc/hostname", "localhost\n", durable=False)
        configure_chroot(self.path)
        with contextlib.suppress(OSError):
            (self.path / "etc/resolv.conf").unlink()
        with contextlib.suppress(OSError):
            shutil.copyfile("/etc/resolv.conf", self.path / "etc/resolv.conf")

    def _keep(self) -> None:
        """Leave the session and print how to enter and remove it; the sweep spares it for a day."""
        session = self.path.parent
        (session / _KEPT).touch()
        os.close(self._lock)
        shell = self._command(["bash", "-l"], {"TERM": os.environ.get("TERM", "linux")}, "/", "0:0", network=False)
        keep.report_kept(
            f"{session}, for {_KEPT_S // 3600} hours",
            [
                ("enter", run.format_command(shell[len(_ENDING) :])),
                ("remove", run.format_command(_remove_command(session))),
            ],
        )

    def _remove(self) -> None:
        session, self.path = self.path.parent, Path("/nonexistent")
        try:
            unmount_overlays(session)
            # It waits for the disk, half a minute for a big one, and holds the lock meanwhile.
            _removals.append(run.start_program(_remove_command(session), pass_fds=[self._lock]))
        finally:
            os.close(self._lock)

    def _command(
        self, argv: Argv, env: Mapping[str, str] | None, cwd: str, user: str, network: bool
    ) -> list[str | os.PathLike[str]]:
        variables = {**_ENVIRONMENT, **(env or {})}
        # With a network the proxies of the closed environment stay: in an argument everybody could read their passwords.
        dropped = [f"--unset={name}" for name in _DROPPED] if network else ["--ignore-environment"]
        return [
            *_ENDING, "unshare",
            *(["--user", "--map-root-user", "--map-auto"] if os.geteuid() != 0 else []),
            "--mount", "--pid", "--ipc", "--fork", "--kill-child",
            *([] if network else ["--net"]),
            "--", sys.executable, "-I", "-S", _SESSION,
            *(["--confined"] if self.confined else []),
            *([] if network else ["--closed"]),
            self.path, user,
            "env", *dropped, f"--chdir={cwd}", *(f"{name}={value}" for name, value in variables.items()),
            *argv,
        ]  # fmt: skip

    def run(
        self,
        argv: Argv,
        *,
        env: Mapping[str, str] | None = None,
        cwd: str = "/",
        user: str = "0:0",
        network: bool = False,
        input: bytes | None = None,
        log_to: Path | None = None,
        timeout: float | None = None,
    ) -> None:
        """Run ``argv`` in the chroot to its end; raise CommandError unless it exits 0.

        ``env`` is added to a closed environment, ``cwd`` is a path inside, ``user`` a name or ``uid:gid``. With
        ``network`` the host's network is shared, else there is only loopback. ``log_to`` as in openssi.core.run.run().
        """
        with _named(argv):
            run.run(self._command(argv, env, cwd, user, network), input=input, log_to=log_to, timeout=timeout)

    def output(
        self,
        argv: Argv,
        *,
        env: Mapping[str, str] | None = None,
        cwd: str = "/",
        user: str = "0:0",
        network: bool = False,
        input: bytes | None = None,
        timeout: float | None = None,
    ) -> bytes:
        """Return the stdout of ``argv`` in the chroot; raises CommandError unless it exits 0."""
        with _named(argv):
            return run.output(self._command(argv, env, cwd, user, network), input=input, timeout=timeout)

    def command(self, argv: Argv, *, network: bool = False) -> list[str | os.PathLike[str]]:
        """Return the command of this machine by which ``argv`` runs in the chroot: for measurements, and for servers."""
        return self._command(argv, None, "/", "0:0", network)

    def status(
        self,
        argv: Argv,
        *,
        env: Mapping[str, str] | None = None,
        cwd: str = "/",
        user: str = "0:0",
        network: bool = False,
        input: bytes | None = None,
        timeout: float | None = None,
    ) -> tuple[int, bytes, bytes]:
        """Return ``(exit status, stdout, stderr)`` of ``argv`` in the chroot."""
        return run.run_status(self._command(argv, env, cwd, user, network), input=input, timeout=timeout)

    def copy_in(self, source: Path, destination: str) -> Path:
        """Copy the file or directory ``source`` to the path ``destination`` inside, with its mode; return its path outside."""
        target = self._find(destination)
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.is_dir():
            shutil.copytree(source, target, symlinks=True, dirs_exist_ok=True)
        else:
            shutil.copy2(source, target)
        return target

    def copy_out(self, source: str, destination: Path) -> Path:
        """Copy the file ``source`` of the chroot to the path ``destination`` outside (a file, or a directory that exists)."""
        return Path(shutil.copy2(self._find(source), destination))

    def _find(self, path: str) -> Path:
        """Return where a path of the chroot is on this machine; Error if a link in it leads out of the chroot."""
        place = self.path / path.lstrip("/")
        if not place.resolve().is_relative_to(self.path.resolve()):
            raise Error(f"{path} (in the chroot): a symbolic link leads to {place.resolve()} of this machine")
        return place


@contextlib.contextmanager
def _named(argv: Argv) -> Iterator[None]:
    """Report errors under the name of the program in the chroot, not of the one that sets up the namespaces."""
    try:
        yield
    except CommandError as problem:
        how = problem.message.partition(": ")[2]
        raise CommandError(
            f"{Path(argv[0]).name} (in the chroot): {how}", status=problem.status, stderr=problem.stderr
        ) from None


def _claim(directory: Path) -> tuple[Path, int]:
    """Return a new session directory and the descriptor that holds the lock on it."""
    while True:
        session = Path(tempfile.mkdtemp(prefix="s", dir=directory))
        session.chmod(0o755)
        lock = os.open(session, os.O_RDONLY | os.O_DIRECTORY)
        # The sweep of another process may have been first; then the name is gone.
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if session.exists():
                return session, lock
        os.close(lock)


def _sweep(directory: Path) -> None:
    """Remove the sessions below ``directory`` that no living process holds, but not those kept within the last day."""
    for session in directory.iterdir():
        try:
            lock = os.open(session, os.O_RDONLY | os.O_DIRECTORY)
        except OSError:
            continue
        try:
            # flock belongs to this descriptor: it excludes our own other sessions too.
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if not _is_kept(session):
                unmount_overlays(session)
                run.run(_remove_command(session), timeout=600)
        except (BlockingIOError, CommandError):
            pass
        finally:
            os.close(lock)


def _is_kept(session: Path) -> bool:
    try:
        return time.time() - (session / _KEPT).stat().st_mtime < _KEPT_S
    except FileNotFoundError:
        return False


@atexit.register
def wait_for_removals() -> None:
    """Wait until the directories of all sessions that this process has ended are gone."""
    while _removals:
        _removals.pop().wait()


def _remove_command(session: Path) -> list[str | Path]:
    return [*_as_root(), "rm", "--recursive", "--force", "--one-file-system", session]
