"""A machine with ssh, rsync, GNU find, coreutils and util-linux as target; all commands share one connection."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import shutil
import stat
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from openssi.core import files, run
from openssi.core.errors import CommandError, Error
from openssi_build import settings
from openssi_build.publish.places import DIRECTORIES, is_listed
from openssi_build.publish.targets.base import (
    AHEAD,
    LARGEST_RECORD,
    LOCK,
    TOP,
    Advance,
    check_fetched_size,
    check_record_size,
)
from openssi_build.publish.targets.permissions import FileMode, TargetPermissions, closed_lock_error
from openssi_build.publish.tree import TreeItem

_BATCH = 32 << 20  # bytes of one rsync: the progress moves by as much
_TIMEOUT = 3600
_ELSEWHERE = " ".join(rf"\! -path './{directory}/*'" for directory in DIRECTORIES)  # for find
_QUIET = 60  # seconds without data after which rsync gives the connection up
# Runs the words of $1 on the name of each path, in the directory that has it. Somebody who replaces a directory by a link at any
# moment leads nobody out: the working directory itself is compared. It is asked of the kernel by env, as shells may remember one.
_IN_DIRECTORY = """
words=$1; shift
top=$(env pwd -P); top=${top%/}
for path; do
    above=$top/$path; above=${above%/*}
    test -e "$above/" || continue
    if ! { cd -P -- "$above/" && test "$(env pwd -P)" = "${above:-/}"; }; then
        echo "$path: a directory above it is a symbolic link" >&2
        status=1
    else
        $words -- "${path##*/}" || status=1
    fi
done
exit ${status:-0}
"""
# Prints "SHA256  ./PATH" for each link and each file of its words; one sha256sum reads all files.
_DIGESTS = r"""
for f; do if test -L "$f"; then d=$(readlink -n -- "$f" | sha256sum); printf '%s  ./%s\0' "${d%% *}" "$f"; fi; done
for f; do if test -f "$f" && ! test -L "$f"; then printf './%s\0' "$f"; fi; done | xargs -0 -r sha256sum --zero
"""
# Takes threes of words: a path, its new group or "-", its new mode; prints the paths that it cannot change. It changes the file that
# it has opened, and only if the kernel names that by the same path: no link leads elsewhere.
_CHANGE_MODES = """
top=$(env pwd -P); top=${top%/}
while test $# -gt 0; do
    {
        test "$(readlink /proc/self/fd/8)" = "$top/$1" &&
        { test "$2" = - || chgrp "+$2" /proc/self/fd/8; } && chmod "$3" /proc/self/fd/8
    } 8<"$1" || printf '%s\\0' "$1"
    shift 3
done
"""


class SshTarget:
    """A directory of another machine: rsync writes under temporary names and renames, and continues interrupted files."""

    links = True

    def __init__(
        self, table: settings.PublishSettings, host: str, path: str, *, user: str | None = None, port: int | None = None
    ) -> None:
        self.name = table.name
        self._host = host
        # A relative path may begin with "-", and may be searched in CDPATH.
        self._path = (path if path.startswith("/") else f"./{path}").rstrip("/") or "/"
        self._wait = table.wait_s
        self._words = [
            "-o",
            "BatchMode=yes",
            "-o",
            "ConnectTimeout=30",
            "-o",
            "ServerAliveInterval=15",
            "-o",
            "ServerAliveCountMax=4",
            # Whatever ssh_config says for all hosts: the other machine may be an attacker's.
            *("-a", "-x", "-k"),  # neither the agent, nor the display, nor Kerberos credentials
            "-o",
            "ClearAllForwardings=yes",
        ]
        if user:
            self._words += ["-l", user]
        if port:
            self._words += ["-p", str(port)]
        if table.identity:
            self._words += ["-o", f"IdentityFile={_quote_option(table.identity)}", "-o", "IdentitiesOnly=yes"]
        if table.known_hosts:
            self._words += ["-o", f"UserKnownHostsFile={_quote_option(table.known_hosts)}"]
        self._env = {name: os.environ[name] for name in ("SSH_AUTH_SOCK",) if name in os.environ}
        self._control = Path()
        self._permissions: TargetPermissions | None = None

    def __enter__(self) -> SshTarget:
        # A socket path has at most 107 bytes.
        self._control = Path(tempfile.mkdtemp(prefix="ossi-", dir="/tmp"))
        try:
            socket = self._control / "s"
            self._ssh_status(
                ["-o", "ControlMaster=yes", "-o", f"ControlPath={socket}", "-o", "ControlPersist=600", "-N", "-f"]
            )
            self._require_silence()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *problem: object) -> None:
        with contextlib.suppress(Error):
            run.run_status([*self._ssh(), "-O", "exit", "--", self._host], env=self._env, timeout=30)
        shutil.rmtree(self._control, ignore_errors=True)

    def _ssh(self) -> list[str]:
        return ["ssh", *self._words, "-o", f"ControlPath={self._control / 's'}"]

    def _ssh_status(self, options: list[str]) -> None:
        log = self._control / "log"
        try:
            run.run(["ssh", *self._words, *options, "--", self._host], env=self._env, log_to=log, timeout=120)
        except CommandError as problem:
            lines = [line for line in log.read_text(errors="replace").splitlines() if not line.startswith("+ ")]
            raise Error(
                f"{self.name}: ssh {self._host}: {lines[-1] if lines else problem.message}",
                hint="make ssh to that machine work without a password",
            ) from problem

    def _require_silence(self) -> None:
        """Raise Error if the account prints a greeting, which would stand in the output of every command."""
        try:
            greeting = run.output([*self._ssh(), "--", self._host, ":"], env=self._env, timeout=120)
        except CommandError as problem:
            raise self._failed(problem) from problem
        if greeting:
            line = greeting.decode("utf-8", "replace").splitlines()[0]
            raise Error(
                f"{self.name}: the shell of {self._host} prints {line[:60]!r} before the output of each command",
                hint="make it silent where there is no terminal: ~/.bashrc, or command= in authorized_keys",
            )

    def _shell(self, script: str, *, input: bytes | None = None) -> bytes:
        """Return the output of ``script``, run by the remote shell in the top directory of the target (status 44: absent)."""
        return self._shell_at_home(f"cd {shlex.quote(self._path)} 2>/dev/null || exit 44; {script}", input=input)

    def _shell_at_home(self, script: str, *, input: bytes | None = None) -> bytes:
        try:
            return run.output([*self._ssh(), "--", self._host, script], input=input, env=self._env, timeout=_TIMEOUT)
        except CommandError as problem:
            raise self._failed(problem) from problem

    def _read_permissions(self) -> TargetPermissions:
        """Return the permissions of the top directory; while there is none, those of the nearest one above."""
        if self._permissions is None:
            script = (
                f'd={shlex.quote(self._path)}; while ! test -d "$d" && test "$d" != .; do d=$(dirname "$d"); done; '
                'stat -c "%f %g" "$d/" && ls -ld "$d/"'
            )
            answer = self._shell_at_home(script).decode(errors="replace")
            match = re.match(r"([0-9a-f]+) ([0-9]+)\n.{10}(.)", answer)
            if not match:
                raise Error(f"{self.name}: {self._host}: stat prints {answer[:60]!r}", hint="it needs GNU coreutils")
            self._permissions = TargetPermissions(FileMode(int(match[1], 16), int(match[2])), match[3] == "+")
        return self._permissions

    def _failed(self, problem: CommandError) -> Error:
        lines = [line for line in problem.stderr.splitlines() if line.strip()]
        causes = [line for line in lines if "No space" in line or "ermission denied" in line or "failed:" in line]
        message = (causes or lines[-1:] or [problem.message])[0]
        if (
            problem.status == 255
            or "connection unexpectedly closed" in problem.stderr
            or "Broken pipe" in problem.stderr
        ):
            message = f"the connection broke: {message}"
        return Error(
            f"{self.name}: {self._host}: {message}", hint="repair it and run again: it continues where it stopped"
        )

    @contextlib.contextmanager
    def lock(self, waiting: Callable[[str], None]) -> Iterator[None]:
        """See Target. A remote process holds the lock and ends with the connection."""
        path = shlex.quote(self._path)
        holder = shlex.quote(files.describe_holder())
        script = (
            f"umask {self._read_permissions().umask:03o}; mkdir -p {path} && cd {path} || exit 46; umask 077; "
            f'if test -L {LOCK} || {{ test -e {LOCK} && ! test -f {LOCK}; }}; then echo "{LOCK}: expected a file"; exit 46; fi; '
            f"if ! test -w {LOCK} && {{ test -e {LOCK} || ! test -w .; }}; then echo closed; exit 46; fi; "
            f"exec 9<>{LOCK} && "  # a pipe that is put there now does not block this, unlike >>
            f'{{ flock -n 9 || {{ echo "waiting $(cat {LOCK})"; flock -w {self._wait:g} 9; }} || {{ echo "held $(cat {LOCK})"; exit 45; }}; }} && '
            # A link may have replaced the file by now.
            f'if test -L {LOCK} || ! test {LOCK} -ef /proc/self/fd/9; then echo "{LOCK}: replaced meanwhile"; exit 46; fi; '
            f"echo {holder} >/proc/self/fd/9 && echo locked && cat"
        )
        log = self._control / "lock"
        reading, writing = os.pipe()
        try:
            process = run.start_program(
                [*self._ssh(), "--", self._host, script], env=self._env, log_to=log, stdin=reading
            )
            os.close(reading)
            try:
                self._await_lock(process, log, waiting)
                self._permissions = None  # the top may be new
                self.grant_access([LOCK])
                yield
                if process.poll() is not None:
                    raise Error(
                        f"{self.name}: {self._host}: the lock was lost", hint="run again: it continues where it stopped"
                    )
            finally:
                os.close(writing)
                writing = -1
                run.has_ended(process, within=10)
                run.stop_program(process)
        finally:
            if writing >= 0:
                os.close(writing)

    def _await_lock(self, process: run.Process, log: Path, waiting: Callable[[str], None]) -> None:
        reported = False
        while True:
            ended = process.poll() is not None
            lines = log.read_text(errors="replace").splitlines()
            if "locked" in lines:
                return
            if "closed" in lines:
                raise closed_lock_error(f"{self.name}: {self._host}", self._path)
            for line in lines:
                if line.startswith("waiting ") and not reported:
                    waiting(line.removeprefix("waiting "))
                    reported = True
                if line.startswith("held "):
                    raise Error(
                        f"{self.name}: locked by {line.removeprefix('held ')}", hint="wait for it to end, or end it"
                    )
            if ended:
                raise Error(f"{self.name}: {self._host}: {lines[-1] if lines else 'the connection broke'}")
            time.sleep(0.05)

    def listing(self) -> dict[str, int]:
        """See Target."""
        try:
            # rsync closes its directory of partial files to other users.
            hidden = rf"\( -name .rsync-partial -o -name '.?*' {_ELSEWHERE} \)"
            output = self._shell(rf"find . {hidden} -prune -o \! -type d -printf '%s %P\0'")
        except Error as problem:
            if isinstance(problem.__cause__, CommandError) and problem.__cause__.status == 44:
                return {}
            raise
        rows = (row.split(" ", 1) for row in os.fsdecode(output).split("\0") if row)
        return {path: int(size) for size, path in rows if is_listed(path)}

    def directories(self, paths: Sequence[str]) -> set[str]:
        """See Target."""
        script = (
            'xargs -0 -r sh -c \'for f; do if test -d "$f" && ! test -L "$f"; then printf "%s\\0" "$f"; fi; done\' sh'
        )
        names = _join_names(paths)
        try:
            return {os.fsdecode(path) for path in self._shell(script, input=names).split(b"\0") if path}
        except Error as problem:
            if isinstance(problem.__cause__, CommandError) and problem.__cause__.status == 44:
                return set()
            raise

    def grant_access(self, paths: Sequence[str]) -> list[str]:
        """See Target."""
        if not paths:
            return []
        permissions = self._read_permissions()
        # stat fails for absent files; xargs then ends with 123.
        script = r"xargs -0 -r stat --printf '%f %g %n\0' -- 2>/dev/null || test $? = 123"
        output = os.fsdecode(self._shell(script, input=_join_names(paths)))
        requested = set(paths)
        changes: dict[str, tuple[FileMode, FileMode]] = {}
        for mode, group, path in re.findall(r"([0-9a-f]+) ([0-9]+) ([^\0]+)\0", output):
            present = FileMode(int(mode, 16), int(group))
            if path in requested and (derived := permissions.derive_mode(path, present)) != present:
                changes[path] = present, derived
        top = [TOP] if changes.pop(TOP, None) else []
        closed = self._change_modes(changes)
        # We may not be in that group: at least readers are served.
        self._change_modes({
            path: (present, present._replace(mode=present.mode | derived.mode & 0o555))
            for path, (present, derived) in changes.items()
            if path in closed and path != LOCK and derived.group != present.group
        })  # fmt: skip
        return top + [path for path in changes if path in closed]

    def _change_modes(self, changes: Mapping[str, tuple[FileMode, FileMode]]) -> set[str]:
        """Change paths from the first mode to the second; return those that this user may not change."""
        words = [
            word
            for path, (old, new) in changes.items()
            for word in (path, "-" if new.group == old.group else str(new.group), f"{stat.S_IMODE(new.mode):o}")
        ]
        if not words:
            return set()
        script = f"xargs -0 -x -n 90 sh -c {shlex.quote(_CHANGE_MODES)} sh"
        return set(os.fsdecode(self._shell(script, input=_join_names(words))).split("\0"))

    def read(self, path: str) -> bytes | None:
        """See Target."""
        try:
            name = shlex.quote(path)
            content = self._shell(
                f"test -e {name} || exit 44; test -f {name} || {{ echo {name}: expected a file >&2; exit 46; }}; head -c {LARGEST_RECORD + 1} {name}"
            )
        except Error as problem:
            if isinstance(problem.__cause__, CommandError) and problem.__cause__.status == 44:
                return None
            raise
        check_record_size(self.name, path, len(content))
        return content

    def put(self, items: Sequence[TreeItem], advance: Advance) -> None:
        """See Target."""
        batch: list[TreeItem] = []
        for item in items:
            batch.append(item)
            if sum(queued.size for queued in batch) >= _BATCH:
                self._put(batch, advance)
                batch = []
        if batch:
            self._put(batch, advance)

    def _put(self, items: Sequence[TreeItem], advance: Advance) -> None:
        top = Path(str(items[0].source).removesuffix(items[0].path))
        names = _join_names(item.path for item in items)
        options = ["--ignore-times", "--links", "--times", "--omit-dir-times", "--chmod=D775,F644"]
        # Without --perms the umask there decides, and rsync leaves the directories of other users alone.
        options += [f"--rsync-path=umask {self._read_permissions().umask:03o}; rsync", "--partial-dir=.rsync-partial"]
        self._rsync([*options, "--from0", "--files-from=-", "--", f"{top}/", self._remote_top()], names)
        advance(sum(item.size for item in items))

    def _rsync(self, words: Sequence[str | Path], input: bytes, largest: int | None = None) -> None:
        """Run rsync; it can't write a file of more than ``largest`` bytes here."""
        limit = [] if largest is None else ["prlimit", f"--fsize={largest}"]
        try:
            rsh = shlex.join([*self._ssh(), "--"])
            argv = [*limit, "rsync", f"--rsh={rsh}", "--secluded-args", f"--timeout={_QUIET}", *words]
            run.output(argv, input=input, env=self._env, timeout=_TIMEOUT)
        except CommandError as problem:
            raise self._failed(problem) from problem

    def _remote_top(self) -> str:
        host = f"[{self._host}]" if ":" in self._host else self._host
        return f"{host}:{self._path}/"

    def replace(self, item: TreeItem, expected: bytes | None) -> None:
        """See Target."""
        if self.read(item.path) != expected:
            raise Error(f"{self.name}: {item.path} was changed by another publisher")
        self._shell("sync -f .")
        self._put([item], lambda _: None)

    def write(self, path: str, content: bytes) -> None:
        """See Target."""
        name = shlex.quote(path)
        # With -C, a link that somebody puts there is not followed.
        script = (
            f"umask 022; set -C; rm -f {name}.new && cat >{name}.new && sync {name}.new && mv -fT {name}.new {name}"
        )
        self._shell(script, input=content)

    def digests(self, items: Sequence[TreeItem]) -> dict[str, str]:
        """See Target."""
        if not items:
            return {}
        names = _join_names(item.path for item in items)
        script = f"xargs -0 -r sh -c {shlex.quote(_DIGESTS)} sh"
        rows = (row.split("  ./", 1) for row in os.fsdecode(self._shell(script, input=names)).split("\0") if row)
        return {path: digest for digest, path in rows}

    def fetch(self, sizes: Mapping[str, int], destination: Path, advance: Advance) -> None:
        """See Target."""
        names = _join_names(sizes)
        # Without --links, nobody there can lead our rsync out of the destination.
        words = ["--times", "--from0", "--files-from=-", "--", self._remote_top(), f"{destination}/"]
        self._rsync(words, names, largest=max(sizes.values(), default=0))
        now = time.time()
        for path, size in sizes.items():
            try:
                status = (destination / path).lstat()
            except FileNotFoundError:  # rsync leaves out everything that is not a file
                raise Error(f"{self.name}: {path}: expected a file") from None
            # The next version gets a later date: after the last one that a filesystem knows, clients would see no change.
            if status.st_mtime > now + AHEAD:
                os.utime(destination / path, (now, now))
            check_fetched_size(self.name, path, status.st_size, size)
            advance(status.st_size)

    def delete(self, paths: Iterable[str]) -> None:
        """See Target."""
        self._run_in_directories("rm -f", paths)

    def remove_directories(self, paths: Sequence[str]) -> None:
        """See Target."""
        with contextlib.suppress(Error):  # not empty
            self._run_in_directories("rmdir", paths)

    def _run_in_directories(self, words: str, paths: Iterable[str]) -> None:
        names = _join_names(paths)
        if names:
            self._shell(f"xargs -0 -r sh -c {shlex.quote(_IN_DIRECTORY)} sh {shlex.quote(words)}", input=names)


def _join_names(names: Iterable[str]) -> bytes:
    return b"".join(os.fsencode(name) + b"\0" for name in names)


def _quote_option(path: Path) -> str:
    """Return ``path`` as the value of an ssh option: in quotes, which keep spaces, and without tokens such as %h."""
    text = str(path).replace("%", "%%").replace("\\", "\\\\").replace('"', '\\"')
    return f'"{text}"'
