"""Who may read and write what `inv publish` has put into a directory, here or over ssh, whatever the umask is."""

from __future__ import annotations

import contextlib
import os
import pickle
import pwd
import shlex
import stat
import struct
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from support.repository.publishing import ssh_server
from support.repository.repositories import SmallRepository
from support.tools import exhaustive_except, needs

from openssi.core.errors import Error
from openssi_build.publish.publisher import PublishProgress, PublishResult, publish_tree
from openssi_build.publish.targets.base import LOCK
from openssi_build.publish.targets.registry import open_target
from openssi_build.settings import PublishSettings

pytestmark = pytest.mark.integration
TEAM = 61000  # a group
FIRST, SECOND, WEB_SERVER = "daemon", "bin", "nobody"  # users that every Debian has


class RecordedProgress(PublishProgress):
    def __init__(self) -> None:
        self.lines: list[str] = []

    def say(self, line: str) -> None:
        self.lines.append(line)


def call_as(user: str, groups: list[int], function: Callable[[], object], umask: int = 0o077) -> object:
    """Return or raise what ``function`` does in a process of ``user``."""
    reading, writing = os.pipe()
    if (child := os.fork()) == 0:
        try:
            account = pwd.getpwnam(user)
            if account.pw_uid != os.geteuid():
                os.setgroups(groups)
                os.setgid(account.pw_gid)
                os.setuid(account.pw_uid)
            os.umask(umask)
            try:
                outcome = function()
            except Exception as problem:
                outcome = Error(str(problem)) if isinstance(problem, Error) else problem
            with os.fdopen(writing, "wb") as stream:
                pickle.dump(outcome, stream)
        finally:
            os._exit(0)
    os.close(writing)
    with os.fdopen(reading, "rb") as stream:
        outcome = pickle.load(stream)
    os.waitpid(child, 0)
    if isinstance(outcome, Exception):
        raise outcome
    return outcome


@dataclass
class SharedTarget:
    """A repository, and a target ``top`` to which users with a strict umask publish it."""

    site: SmallRepository
    top: Path
    ssh: PublishSettings | None

    def table(self) -> PublishSettings:
        """Return the target's table."""
        if not self.ssh:
            return PublishSettings("www", str(self.top))
        return replace(self.ssh, name="www", to=urlsplit(self.ssh.to)._replace(path=str(self.top)).geturl())

    def publish(self, user: str = "", groups: tuple[int, ...] = (TEAM,)) -> tuple[PublishResult, list[str]]:
        """Publish as ``user``, by default ourselves; return the result and the warnings."""
        user = user or pwd.getpwuid(os.geteuid()).pw_name

        def publish() -> tuple[PublishResult, list[str]]:
            progress = RecordedProgress()
            with open_target(self.table(), self.top) as target:
                return publish_tree(self.site.repo, target, self.site.settings, progress=progress), progress.lines

        (self.site.repo / ".lock").chmod(0o666)  # these users share one checkout
        if not self.ssh:
            return call_as(user, list(groups), publish)  # type: ignore[return-value]
        account, keys = pwd.getpwnam(user), self.site.base / "ssh"
        words = ["setpriv", f"--reuid={account.pw_uid}", f"--regid={account.pw_gid}"]
        words += [f"--groups={','.join(map(str, (account.pw_gid, *groups)))}"]
        login = (
            f'umask 077; cd /; exec {shlex.join(words) if os.geteuid() == 0 else ""} sh -c \\"$SSH_ORIGINAL_COMMAND\\"'
        )
        (keys / "authorized").write_text(f'command="{login}" {(keys / "user.pub").read_text()}')
        return publish()

    def modes(self) -> dict[str, set[int]]:
        """Return the modes of the top, the lock, and the other directories and files."""
        modes: dict[str, set[int]] = {"top": {stat.S_IMODE(self.top.stat().st_mode)}}
        for path in self.top.rglob("*"):
            if not path.is_symlink():
                kind = "lock" if path.name == LOCK else "directories" if path.is_dir() else "files"
                modes.setdefault(kind, set()).add(stat.S_IMODE(path.stat().st_mode))
        return modes

    def close(self) -> None:
        """Give all the modes that earlier releases gave them under the umask 027."""
        for path in self.top.rglob("*"):
            if path.name == LOCK:
                path.chmod(0o644 if self.ssh else 0o600)
            elif not path.is_symlink() and (path.is_dir() or (self.ssh and not path.name.startswith("."))):
                path.chmod(path.stat().st_mode & 0o2750)

    def make_top(self, mode: int) -> None:
        """Make the top as root does for the team."""
        if os.geteuid() != 0:
            pytest.skip("needs root, to be other users")
        self.top.mkdir(parents=True)
        os.chown(self.top, 0, TEAM)
        self.top.chmod(mode)

    def serve(self) -> None:
        """Read every file as a web server does; raises OSError if one is closed."""
        paths = [path for path in self.top.rglob("*") if path.is_file() and path.name != LOCK]
        assert call_as(WEB_SERVER, [], lambda: len([path.read_bytes() for path in paths])) > 20


@pytest.fixture(params=exhaustive_except(["directory", "ssh"], "directory"))
def www(request: pytest.FixtureRequest) -> Iterator[SharedTarget]:
    with contextlib.ExitStack() as stack:
        base = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ossi-", dir="/tmp")))  # others may enter
        base.chmod(0o755)
        site = SmallRepository(base)
        before = os.umask(0o077)
        try:
            site.publish(site.deb("one"), images=[site.images("1")])
        finally:
            os.umask(before)
        if request.param == "ssh":
            needs("ssh", "sshd", "rsync", "setpriv")
        ssh = stack.enter_context(ssh_server(base / "ssh")) if request.param == "ssh" else None
        yield SharedTarget(site, base / "srv/www", ssh)


OPEN = {"top": {0o755}, "lock": {0o600}, "directories": {0o755}, "files": {0o644}}


@pytest.mark.parametrize("www", ["directory", "ssh"], indirect=True)
def test_all_is_readable_whatever_the_umask_and_what_was_closed_is_opened(www: SharedTarget) -> None:
    assert www.publish()[1] == []
    assert (www.modes(), stat.S_IMODE(www.top.parent.stat().st_mode)) == (OPEN, 0o755)
    www.close()
    if not www.ssh:
        www.top.chmod(0o750)
    result, warnings = www.publish()
    assert (result.uploads, warnings, www.modes()) == ([], [], OPEN)


def test_a_closed_top_with_files_of_others_is_reported_and_all_theirs_stays_closed(www: SharedTarget) -> None:
    www.publish()
    (www.top / ".private").mkdir(0o750)
    (www.top / "pool/notes").touch(0o600)
    www.close()
    www.top.chmod(0o750)
    (warning,) = www.publish()[1]
    assert warning.startswith("warning: www: only owner and group may enter its top directory: chmod o+rx")
    assert www.modes() == OPEN | {"top": {0o750}, "directories": {0o755, 0o750}, "files": {0o644, 0o600}}


@pytest.mark.parametrize("mode", [0o2775, pytest.param(0o775, marks=pytest.mark.exhaustive)], ids=oct)
def test_a_second_member_of_the_group_locks_publishes_and_deletes(www: SharedTarget, mode: int) -> None:
    www.make_top(mode)
    assert www.publish(FIRST)[1] == []
    partial = www.top / "pool/main/o/one/.rsync-partial"  # of an interrupted upload
    partial.mkdir(0o700)
    www.site.publish(www.site.deb("one", "2.0"), www.site.deb("other"), images=[www.site.images("2")])
    www.site.writer.withdraw("one", "1.0", "broken")
    result, warnings = www.publish(SECOND)
    assert ("pool/main/o/one/one_1.0_amd64.deb" in result.deleted, warnings) == (True, [])
    partial.rmdir()
    assert www.modes() == {"top": {mode}, "lock": {0o660}, "directories": {0o2775}, "files": {0o644}}
    assert {path.stat().st_gid for path in www.top.rglob("*") if path.is_dir()} == {TEAM}
    www.serve()


def test_a_second_member_is_told_who_opens_what_an_earlier_release_has_closed(www: SharedTarget) -> None:
    www.make_top(0o2775)
    www.publish(FIRST)
    www.close()
    with pytest.raises(
        Error, match=r"^www: .*/\.publish\.lock: Permission denied \(.*last publisher publishes once more"
    ):
        www.publish(SECOND)
    (www.top / LOCK).unlink()
    result, (warning,) = www.publish(SECOND)
    assert "pool/main" in result.closed
    assert "this user may not open them: " in warning
    assert www.publish(FIRST)[1] == []
    www.serve()


@pytest.mark.exhaustive
def test_a_new_top_belongs_to_the_group_of_the_directory_above(www: SharedTarget) -> None:
    www.make_top(0o2775)
    www.top /= "new"
    www.publish(FIRST)
    assert www.modes() == {"top": {0o2775}, "lock": {0o660}, "directories": {0o2775}, "files": {0o644}}


@pytest.mark.exhaustive
def test_an_owner_outside_of_the_group_gives_his_own_group_nothing(www: SharedTarget) -> None:
    www.make_top(0o775)
    os.chown(www.top, pwd.getpwnam(FIRST).pw_uid, -1)
    www.publish(FIRST, groups=())
    www.close()
    assert "this user may not open them" in www.publish(FIRST, groups=())[1][0]
    assert (www.modes()["directories"], www.modes()["files"]) == ({0o755}, {0o644})


@pytest.mark.exhaustive
@pytest.mark.parametrize("kinds", [("access",), ("access", "default")], ids=" ".join)
def test_an_acl_decides_who_writes(www: SharedTarget, kinds: tuple[str, ...]) -> None:
    www.make_top(0o2755)
    writers = [(0x02, 7, pwd.getpwnam(user).pw_uid) for user in (FIRST, SECOND)]
    entries = [(0x01, 7, -1), *writers, (0x04, 5, -1), (0x10, 7, -1), (0x20, 5, -1)]  # linux/posix_acl.h
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    for kind in kinds:
        try:
            os.setxattr(www.top, f"system.posix_acl_{kind}", acl)
        except OSError as problem:
            pytest.skip(f"no ACLs here: {problem}")
    www.publish(FIRST, groups=())
    with pytest.raises(PermissionError):
        call_as(WEB_SERVER, [TEAM], (www.top / "pool/new").touch)
    if "default" in kinds:
        www.site.publish(www.site.deb("one", "2.0"))
        assert www.publish(SECOND, groups=())[1] == []
    www.serve()


def test_no_link_leads_a_change_of_modes_elsewhere(www: SharedTarget) -> None:
    victim = www.site.base / "victim"
    (victim / "below").mkdir(0o700, parents=True)
    www.top.mkdir(parents=True)
    (www.top / "pool").symlink_to(victim)
    victim.chmod(0o700)
    with open_target(www.table(), www.top) as target, contextlib.suppress(Error):
        target.grant_access(["pool", "pool/below"])
    assert {stat.S_IMODE(path.stat().st_mode) for path in (victim, victim / "below")} == {0o700}
