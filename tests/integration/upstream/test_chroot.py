"""Chroots of a suite, as root and as an ordinary user."""

from __future__ import annotations

import fcntl
import os
import shlex
import shutil
import signal
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import debian
import pytest
from support.cluster.package_chroot import small_base
from support.tools import needs
from support.waiting import eventually

from openssi.core import run
from openssi.core.errors import CommandError, Error
from openssi_build import keep
from openssi_build.upstream import chroot, chroot_apt, chroot_base, shared_trees
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.upstream.mirror import Mirror

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def tarball(cache: Path) -> Path:
    needs("mmdebstrap", "unshare", "zstd")
    return make_chroot_base(cache, "trixie")


def test_a_command_runs_as_root_of_the_suite_with_a_closed_environment(tarball: Path) -> None:
    with chroot.Chroot(tarball) as session:
        assert session.output(["sh", "-c", ". /etc/os-release; echo $VERSION_CODENAME; id -u"]) == b"trixie\n0\n"
        names = session.output(["env"], env={"EXTRA": "1"}).decode()
        assert sorted(line.split("=")[0] for line in names.splitlines()) == ["EXTRA", "HOME", "LC_ALL", "PATH", "TZ"]


def test_the_password_of_a_proxy_is_in_no_command_line(tarball: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http://user:s3cr3t@127.0.0.1:9")
    monkeypatch.setenv("TMPDIR", "/nowhere")
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "1")
    script = "tr '\\0' ' ' </proc/1/cmdline; cat /proc/*/cmdline; echo; env"
    with chroot.Chroot(tarball) as session:
        lines = session.output(["sh", "-c", script], network=True).decode().splitlines()
        closed = session.output(["env"]).decode()
    assert "s3cr3t" not in lines[0]
    assert "http_proxy=http://user:s3cr3t@127.0.0.1:9" in lines
    names = {line.partition("=")[0] for line in lines[1:]}
    assert names - {"PWD", "_", "OLDPWD", "SHLVL"} == {"http_proxy", "PATH", "HOME", "LC_ALL", "TZ"}
    assert "http_proxy" not in closed


def test_files_of_a_session_with_a_password_are_closed_to_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs("tar", "zstd")
    proxy = 'Acquire::http::Proxy "http://user:s3cr3t@proxy.example:3128";\n'
    monkeypatch.setattr(chroot_apt, "read_acquire_options", lambda: proxy)
    tree = tmp_path / "tree"
    for directory in ("usr/sbin", "etc/apt/sources.list.d", "etc/apt/apt.conf.d"):
        (tree / directory).mkdir(parents=True)
    (tree / "etc/apt/sources.list.d/debian.sources").write_text("URIs: https://user:s3cr3t@debian.example/debian\n")
    (tree / "etc/apt/sources.list.d/open.sources").write_text("URIs: https://debian.example/debian\n")
    tarball = tmp_path / "tree.tar.zst"
    run.run(["tar", "--create", "--zstd", "--file", tarball, "--directory", tree, "."])
    with chroot.Chroot(tarball) as session:
        modes = {path.name: path.stat().st_mode & 0o777 for path in (session.path / "etc/apt").glob("*/*")}
    assert modes == {"debian.sources": 0o600, "open.sources": 0o644, "10host": 0o600}


def test_a_session_has_devices_processes_of_its_own_and_no_network(tarball: Path) -> None:
    with chroot.Chroot(tarball) as session:
        script = "set -e; head -c3 /dev/zero >/dev/null; ls -d /proc/[0-9]* | wc -l; cat /proc/net/dev"
        code, out, _ = session.status(["sh", "-c", script])
        assert code == 0
        count, devices = out.decode().split("\n", 1)
        assert int(count) < 8
        assert [line.split(":")[0].strip() for line in devices.splitlines() if ":" in line] == ["lo"]
        assert session.status(["/usr/sbin/policy-rc.d"])[0] == 101


# Look for a file of this machine below the root of each process, then where the mount namespace begins.
_ESCAPE = """import ctypes, os, sys
places = [f"/proc/{number}/root" for number in os.listdir("/proc") if number.isdigit()]
namespace, libc = os.open("/proc/self/ns/mnt", os.O_RDONLY), ctypes.CDLL(None)
print(any(os.path.exists(place + sys.argv[1]) for place in places))
libc.umount2(b"/", 2)
libc.setns(namespace, 0)
print(os.path.exists(sys.argv[1]))
"""


def test_root_in_a_session_does_not_reach_the_files_of_this_machine(cache: Path, tmp_path: Path) -> None:
    needs("mmdebstrap")
    (tmp_path / "secret").touch()
    with chroot.Chroot(small_base(cache)) as session:
        assert session.output(["python3", "-c", _ESCAPE, str(tmp_path / "secret")]) == b"False\nFalse\n"


def test_root_in_a_confined_session_has_no_power_over_this_machine(
    tarball: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("http_proxy", "http://user:s3cr3t@127.0.0.1:9")
    attempts = {
        "mounts": "unshare --mount true",
        "mounts in a user namespace": "unshare --user --mount --cgroup --keep-caps true",
        "the mode of a device": "chmod --reference=/dev/full /dev/full",
        "the mode of its input": "chmod --reference=/dev/null /proc/1/fd/0",
        "a disk": "mknod /srv/disk b 8 0",
        "a setting of the kernel": "cat /proc/sys/kernel/core_pattern >/proc/sys/kernel/core_pattern",
        "the keys of the console": "echo h >/proc/sysrq-trigger",
        "the environment of this machine": "grep -q s3cr3t /proc/*/environ",
    }
    with chroot.Chroot(tarball, confined=True) as session:
        assert [name for name, script in attempts.items() if session.status(["sh", "-c", script])[0] == 0] == []
        # The scripts of packages need this.
        script = "set -e; touch /srv/a; chown 7:8 /srv/a; chmod 4755 /srv/a; stat -c '%u:%g %a' /srv/a; echo seen >/dev/stderr"
        assert session.status(["sh", "-c", script]) == (0, b"7:8 4755\n", b"seen\n")
        assert session.output(["id", "-u"], user="daemon") == b"1\n"
        assert b"NoNewPrivs:\t0" in session.output(["cat", "/proc/self/status"])


def test_no_device_is_written_where_a_link_in_place_of_dev_leads(tarball: Path, tmp_path: Path) -> None:
    with chroot.Chroot(tarball) as session:
        shutil.rmtree(session.path / "dev")
        (session.path / "dev").symlink_to("/")
        with pytest.raises(CommandError, match="/dev: a symbolic link: expected a directory"):
            session.run(["true"])
    assert not Path("/urandom").exists()


def test_a_mirror_is_not_mounted_where_a_link_of_an_earlier_command_leads(tarball: Path, tmp_path: Path) -> None:
    with chroot.Chroot(tarball, confined=True) as session:
        session.run(["mkdir", "-p", tmp_path])
        (session.path.parent / "directories").write_text(f"{tmp_path}\n")
        script = '! touch "$1/file" && mv "${1%/*}" /tmp/old && mkdir "${1%/*}" && ln -s /proc/sys/kernel "$1"'
        session.run(["sh", "-c", script, "sh", tmp_path])
        with pytest.raises(CommandError, match="a symbolic link: expected a directory"):
            session.run(["true"])


def test_a_failing_command_names_itself_and_its_status(tarball: Path) -> None:
    with (
        chroot.Chroot(tarball) as session,
        pytest.raises(CommandError, match=r"^sh \(in the chroot\): exit status 7: why$"),
    ):
        session.run(["sh", "-c", "echo why >&2; exit 7"])


def test_files_go_in_and_out_and_the_session_is_gone_at_its_end(tarball: Path, tmp_path: Path) -> None:
    (tmp_path / "in").write_text("hello\n")
    with chroot.Chroot(tarball, tmp_path / "sessions") as session:
        session.copy_in(tmp_path / "in", "/srv/deep/in")
        session.run(["sh", "-c", "cat /srv/deep/in /srv/deep/in > /srv/out; chown 1000:1000 /srv/out"])
        session.copy_out("/srv/out", tmp_path / "out")
        path = session.path
    assert (tmp_path / "out").read_text() == "hello\nhello\n"
    chroot.wait_for_removals()
    assert not path.exists()
    assert list((tmp_path / "sessions").iterdir()) == []


def test_no_other_user_of_this_machine_starts_a_setuid_program_of_a_chroot(tarball: Path, tmp_path: Path) -> None:
    tmp_path.chmod(0o755)
    with chroot.Chroot(tarball, tmp_path / "sessions") as session:
        assert (session.path / "usr/bin/su").stat().st_mode & 0o4001 == 0o4001
        above = session.path.relative_to(tmp_path).parents
        assert not all((tmp_path / directory).stat().st_mode & 0o001 for directory in above)


def test_a_link_of_the_chroot_leads_no_copy_to_this_machine(tarball: Path, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("this machine's\n")
    with chroot.Chroot(tarball) as session:
        session.run(["ln", "-s", str(tmp_path), "/srv/away"])
        with pytest.raises(Error, match=r"^/srv/away/secret \(in the chroot\): a symbolic link leads to "):
            session.copy_out("/srv/away/secret", tmp_path / "out")
        with pytest.raises(Error, match="a symbolic link leads to "):
            session.copy_in(Path(__file__), "/srv/away/secret")
    assert (tmp_path / "secret").read_text() == "this machine's\n"


def test_sessions_of_one_tarball_do_not_see_what_another_one_changes(tarball: Path) -> None:
    # Directories of the tarball are renamed, and files with two names stay one file.
    change = """set -eu
        mv --no-copy /etc/apt /etc/apt2; rm -r /usr/share/doc; echo changed >/etc/debian_version
        ln /etc/shells /etc/shells2; echo more >>/etc/shells2; cmp /etc/shells /etc/shells2"""
    look = "ls /etc /usr/share; cat /etc/debian_version /etc/shells"
    with chroot.Chroot(tarball) as first, chroot.Chroot(tarball) as second:
        before = first.output(["sh", "-c", look])
        first.run(["sh", "-c", change])
        assert second.output(["sh", "-c", look]) == before
        with chroot.Chroot(tarball) as third:
            assert third.output(["sh", "-c", look]) == before


def test_a_chroot_inside_a_chroot_is_unpacked(tarball: Path) -> None:
    # No overlay keeps its changes on another one.
    with chroot.Chroot(tarball) as outer, chroot.Chroot(tarball, outer.path / "srv/sessions") as inner:
        inner.run(["mv", "--no-copy", "/etc/apt", "/etc/apt2"])
        assert not (inner.path.parent / "changes").exists()


def test_a_shared_tree_goes_with_its_last_user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shared_trees, "_trees", {})  # those of this process stay
    made: list[Path] = []

    def make(place: Path) -> None:
        made.append(place)
        (place / "etc").mkdir(parents=True)

    place, other = tmp_path / "trees/0123", tmp_path / "trees/4567"
    assert shared_trees.hold_tree(place, make) == shared_trees.hold_tree(place, make) == place
    assert len(made) == 1
    # A killed process has left this one, half removed; a living one has that.
    other.mkdir()
    lock = os.open(place, os.O_RDONLY | os.O_DIRECTORY)
    fcntl.flock(lock, fcntl.LOCK_SH)
    shared_trees.hold_tree(other, make)
    assert (other / "etc").exists()
    shared_trees.release_shared_trees()
    assert place.exists()
    assert not other.exists()
    os.close(lock)
    shared_trees.hold_tree(other, make)
    assert not place.exists()
    shared_trees.release_shared_trees()


def test_a_tree_whose_removal_ends_meanwhile_is_no_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shared_trees, "_trees", {})
    monkeypatch.setattr(Path, "iterdir", lambda directory: iter([directory / "removed"]))
    shared_trees.hold_tree(tmp_path / "trees/0123", Path.mkdir)
    shared_trees.release_shared_trees()


def test_what_a_killed_process_left_is_removed_by_the_next_session(tarball: Path, tmp_path: Path, root: Path) -> None:
    sessions, log = tmp_path / "sessions", tmp_path / "log"
    seconds = str(100_000 + os.getpid())  # no other test run sleeps as long
    program = root / "tests/support/programs/chroot_holder.py"
    child = run.start_program([sys.executable, program, tarball, sessions, seconds], log_to=log)

    def sleeps() -> bool:
        return f"sleep {seconds}" in run.output(["ps", "-A", "-o", "args"]).decode().splitlines()

    try:
        eventually(sleeps, "a process in the chroot", log=log, process=child)
    finally:
        os.kill(child.pid, signal.SIGKILL)
        child.wait()
    (left,) = sessions.iterdir()
    assert (left / "root/up").exists()
    eventually(lambda: not sleeps(), "the end of the process in the chroot", log=log)
    with chroot.Chroot(tarball, sessions) as session:
        assert not left.exists()
        # A session in use is left alone.
        with chroot.Chroot(tarball, sessions):
            assert session.path.exists()


def test_the_chroot_of_a_failed_step_is_kept_a_day_and_can_be_entered(
    tarball: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    sessions = tmp_path / "sessions"
    monkeypatch.setenv(keep.VARIABLE, "1")
    with pytest.raises(CommandError), chroot.Chroot(tarball, sessions) as session:
        session.run(["sh", "-c", "echo half >/srv/result; exit 1"])
    (left,) = sessions.iterdir()
    title, *ways = capsys.readouterr().err.splitlines()
    assert title == f"kept: {left}, for 24 hours"
    enter, remove = (shlex.split(way)[1:] for way in ways)
    assert run.output(enter, input=b"cat /srv/result; id -u\n") == b"half\n0\n"
    with chroot.Chroot(tarball, sessions):  # it sweeps
        assert (left / "root/srv/result").exists()
    run.run(remove)
    chroot.wait_for_removals()
    assert list(sessions.iterdir()) == []


def test_a_kept_chroot_is_removed_when_its_day_is_over(
    tarball: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sessions = tmp_path / "sessions"
    monkeypatch.setenv(keep.VARIABLE, "1")
    with pytest.raises(Error, match="failed"), chroot.Chroot(tarball, sessions):
        raise Error("failed")
    (left,) = sessions.iterdir()
    yesterday = (left / "kept").stat().st_mtime - 25 * 3600
    os.utime(left / "kept", (yesterday, yesterday))
    with chroot.Chroot(tarball, sessions):
        assert not left.exists()


def test_a_warm_cache_needs_neither_mirror_nor_mmdebstrap(
    tarball: Path, cache: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(chroot_base, "_bootstrap", lambda *_: pytest.fail("made again"))
    assert make_chroot_base(cache, "trixie") == tarball


def test_a_package_that_is_not_there_is_named_and_nothing_is_cached(tmp_path: Path) -> None:
    needs("mmdebstrap")
    with pytest.raises(Error, match=r"chroot of trixie \(amd64\): .*no-such-package.* \(see .*\.log\)"):
        make_chroot_base(tmp_path, "trixie", ["no-such-package"])
    assert [path.suffix for path in (tmp_path / "chroots").iterdir() if path.suffix == ".zst"] == []


def test_an_unreachable_mirror_is_one_line(tmp_path: Path) -> None:
    needs("mmdebstrap")
    mirror = Mirror("http://127.0.0.1:9/debian")
    with pytest.raises(Error, match=r"^chroot of trixie \(amd64\): [^\n]+$"):
        make_chroot_base(tmp_path, "trixie", mirror=mirror)


@pytest.fixture
def ordinary_user(tmp_path: Path) -> Iterator[list[str]]:
    """The words that run a command as an ordinary user with a range of subordinate ids, as adduser gives one."""
    needs("newuidmap", "setpriv")
    if os.geteuid() != 0:
        yield []
        return
    name = f"openssi-{os.getpid()}"
    run.run(["useradd", "--system", "--home-dir", "/nonexistent", "--shell", "/bin/sh", name])
    try:
        ids = ["--add-subuids", "1000000-1065535", "--add-subgids", "1000000-1065535"]
        run.run(["usermod", *ids, name])
        yield ["setpriv", f"--reuid={name}", f"--regid={name}", "--init-groups", "--reset-env"]
    finally:
        run.run(["userdel", name])


@pytest.mark.exhaustive  # it makes a Debian from nothing
def test_an_ordinary_user_makes_and_uses_chroots_too(ordinary_user: list[str], root: Path) -> None:
    program = root / "tests/support/programs/ordinary_chroot.py"
    # Not below tmp_path: pytest makes that for its own user alone. The modules are copied, for the checkout may be closed to others.
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        home = Path(name)
        # So is python-debian, which the venv has and the host's interpreter need not have.
        for package in (root / "src/openssi", root / "src/openssi_build", Path(debian.__file__).parent):
            shutil.copytree(package, home / "src" / package.name, ignore=shutil.ignore_patterns("__pycache__"))
        shutil.copy(program, home)
        if ordinary_user:
            run.run(["chown", "-R", ordinary_user[1].partition("=")[2], home])
        argv: list[str | Path] = [
            *ordinary_user,
            "env",
            f"PYTHONPATH={home}/src",
            "/usr/bin/python3",
            home / program.name,
            home,
        ]
        user, *owners = run.output(argv, timeout=1800).decode().splitlines()[0].split()
        assert user != "0"
        assert owners == ["1000", "0", "0"]
        assert list((home / "cache/chroots/sessions").iterdir()) == []
