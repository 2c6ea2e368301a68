"""loadlevel: what it changes; and its daemon, asked as the library asks it."""

from __future__ import annotations

import json
import multiprocessing
import os
import pwd
import resource
import socket
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from support.waiting import PATIENCE_S

from openssi.cluster.loadlevel import cgroups, placement, program_placer, stay_tokens
from openssi.cluster.loadlevel.placement import LoadlevelSettings
from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.load_figures import Load
from openssi.commands import loadlevel, where_pid


def test_off_and_on_of_single_nodes_and_of_all() -> None:
    def change(settings: LoadlevelSettings, action: str, *numbers: int, later: bool = False) -> LoadlevelSettings:
        return loadlevel.change_settings(settings, action, numbers, (1, 2, 3), later=later)

    some = change(LoadlevelSettings(), "off", 2)
    assert [some.levels(number) for number in (1, 2, 3, 4)] == [True, False, True, True]
    none = change(some, "off", 1, 2, 3, later=True)
    assert not any(none.levels(number) for number in (1, 2, 3, 4))
    assert change(none, "off", 2) == none
    one = change(none, "on", 3)
    assert [one.levels(number) for number in (1, 2, 3)] == [False, False, True]
    assert change(one, "on", 1, 2, 3, later=True) == LoadlevelSettings()


def test_guests_are_refused_and_accepted_again() -> None:
    refusing = loadlevel.change_settings(LoadlevelSettings(refuse=(3,)), "refuse", (1,), (1, 2, 3), later=False)
    assert refusing.refuse == (1, 3)
    assert loadlevel.change_settings(refusing, "accept", (1, 3), (1, 2, 3), later=True).refuse == ()


def test_all_nodes_are_switched_off_and_on_and_say_so(
    cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("OPENSSI_ROOT", str(cluster_tree))
    assert loadlevel.main(["-a", "off"]) == 0
    assert capsys.readouterr().out.splitlines()[1] == "2: off, accepts programs of others, pressure unknown"
    assert not placement.read_loadlevel_settings(cluster_tree).on
    assert loadlevel.main(["-a", "on", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)[1] == {"number": 2, "places": True, "takes": True, "pressure": None}


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    for path in (placement.LIST, placement.STAY, load_figures.FILE, f"{program_placer.DIRECTORY}/socket"):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / placement.LIST).write_text("bash-ll\n")
    (tmp_path / placement.STAY).write_text("ls\n")
    figures = {n: Load(n, 0.0, 1, 1, 1000, 500, 60, "6.12", 50, time.time() + 3600, 0, 0.0) for n in (1, 2)}
    (tmp_path / load_figures.FILE).write_text(load_figures.format_loads(figures))
    return tmp_path


def test_a_full_disk_at_the_first_start_leaves_no_empty_list(tree: Path) -> None:
    (tree / placement.LIST).unlink()
    (tree / placement.DEFAULT_LIST).write_text("bash-ll\n")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        with pytest.raises(OSError, match="File too large"):
            program_placer.write_default_list(tree)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    program_placer.write_default_list(tree)
    assert (tree / placement.LIST).read_text() == "bash-ll\n"


Ask = Callable[[int, bytes], bytes]


@pytest.fixture
def ask(tree: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Ask]:
    """A question as loadlevel.c sends it, and the daemon's answer."""
    monkeypatch.setattr(stay_tokens, "KEY", stay_tokens.KEY + os.getpid())
    placer = program_placer.Placer(tree, 1, 1, print)
    placer.follow_settings()
    placer.refresh()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as client:
        client.bind("")
        client.connect(str(tree / program_placer.DIRECTORY / "socket"))

        def call(process: int, node: bytes = b"") -> bytes:
            client.send(program_placer._MESSAGE.pack(process, node))
            placer.answer()
            return b"" if process > 0 else client.recv(16)

        call.placer = placer  # type: ignore[attr-defined]
        yield call
    stay_tokens.remove_queue()


def test_each_job_counts_until_it_ends(ask: Ask) -> None:
    placer: program_placer.Placer = ask.placer  # type: ignore[attr-defined]
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as job:
        assert ask(-1, b"") == b"0"
        ask(job.pid, b"0")
        assert ask(-1, b"") == b"2"
        assert job.stdin
        job.stdin.close()
    program_placer.place_programs(placer, 0.0)
    for fd, _ in placer.poll.poll():
        placer.forget(fd)
    assert ask(-1, b"") == b"0"


def test_a_stolen_token_is_no_job_and_is_replaced_at_the_next_refresh(ask: Ask) -> None:
    placer: program_placer.Placer = ask.placer  # type: ignore[attr-defined]
    assert stay_tokens.take_tokens() == [0]
    assert ask(-1, b"") == b"0"
    placer.renew_tokens()
    assert stay_tokens.take_tokens() == []  # a program may be starting with it
    placer.refresh()
    assert stay_tokens.take_tokens() == [0]


def test_a_token_is_a_job_only_with_a_young_process_that_runs(ask: Ask, monkeypatch: pytest.MonkeyPatch) -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as job, subprocess.Popen(["true"]) as zombie:
        os.waitid(os.P_PID, zombie.pid, os.WEXITED | os.WNOWAIT)
        now = time.clock_gettime(time.CLOCK_BOOTTIME)
        for later, jobs in ((61, {}), (0, {1: 1})):
            monkeypatch.setattr(time, "clock_gettime", lambda _, later=later: now + later)
            assert all(stay_tokens.put_token(user) for user in (2**62, zombie.pid, job.pid))
            assert ask.placer.count_jobs() == jobs  # type: ignore[attr-defined]


def test_a_queue_that_was_filled_with_tokens_is_replaced(ask: Ask) -> None:
    while stay_tokens.put_token():
        pass
    ask.placer.refresh()  # type: ignore[attr-defined]
    assert stay_tokens.take_tokens() == [0]


def test_a_program_with_another_group_than_that_of_the_login_stays(ask: Ask, monkeypatch: pytest.MonkeyPatch) -> None:
    ask(os.getppid(), b"0")
    assert ask(-1, b"") == b"2"
    account = pwd.getpwuid(os.getuid())
    changed = pwd.struct_passwd((*account[:3], account.pw_gid + 1, *account[4:]))
    monkeypatch.setattr(pwd, "getpwuid", lambda _: changed)
    ask.placer.follow_settings()  # type: ignore[attr-defined]
    assert ask(-1, b"") == b"0"


def test_the_one_who_asks_before_exec_is_the_job(ask: Ask) -> None:
    assert ask(0, b"") == b"0"
    placer: program_placer.Placer = ask.placer  # type: ignore[attr-defined]
    assert list(placer.jobs.values()) == [(1, os.getpid())]


def test_a_program_from_another_node_is_a_job_of_this_one_and_yields_to_the_others(ask: Ask, tree: Path) -> None:
    ask(os.getpid(), b"guest")  # no openssi-guests.service runs
    (tree / cgroups.GUESTS).mkdir(parents=True)
    user = tree / cgroups.GUESTS / f"user-{os.getuid()}"
    logins = f"user.slice/user-{os.getuid()}.slice"
    (tree / "sys/fs/cgroup" / logins).mkdir(parents=True)
    (tree / "sys/fs/cgroup" / logins / "memory.max").write_text("1000000\n")
    own = tree / f"proc/{os.getpid()}/cgroup"
    own.parent.mkdir(parents=True)
    own.write_text("0::/system.slice/limited.service\n")
    ask(os.getpid(), b"guest")
    assert not user.exists()
    own.write_text(f"1:cpu:/\n0::/{logins}/session-3.scope\n")
    ask(os.getpid(), b"2")
    assert not user.exists()
    user.mkdir()
    for name in ("pids.current", "pids.max"):
        (user / name).write_text("7\n")
    ask(os.getpid(), b"guest")
    assert not list(user.glob("job-*"))
    (user / "pids.max").write_text("max\n")
    ask(os.getpid(), b"guest")
    assert (user / f"job-{os.getpid()}/cgroup.procs").read_text() == f"{os.getpid()}\n"
    assert (user / "memory.max").read_text() == "1000000\n"
    assert list(ask.placer.jobs.values()) == [(1, os.getpid())]  # type: ignore[attr-defined]


def test_a_node_that_goes_down_gets_no_programs(ask: Ask, tree: Path) -> None:
    ask(os.getppid(), b"0")
    assert ask(-1, b"") == b"2"
    member = {"status": "alive", "tags": {"node": "2", "state": serf.SHUTDOWN}}
    (tree / serf.MEMBERS).write_text(json.dumps({"members": [member]}))
    ask.placer.refresh()  # type: ignore[attr-defined]
    assert ask(-1, b"") == b"0"


def test_a_node_that_refuses_guests_gets_no_programs_and_is_no_reason_to_ask(ask: Ask, tree: Path) -> None:
    ask(os.getppid(), b"0")
    assert ask(-1, b"") == b"2"
    (tree / placement.SETTINGS).write_text("refuse = [2]\n")
    ask.placer.follow_settings()  # type: ignore[attr-defined]
    assert ask(-1, b"") == b"0"
    ask.placer.refresh()  # type: ignore[attr-defined]
    assert stay_tokens.take_tokens() == [0]


def test_a_table_that_cannot_be_written_is_removed(
    ask: Ask, tree: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    (tree / placement.STAY).write_text("ls ps\n")
    monkeypatch.setattr(Path, "touch", lambda _: Path("/dev/full").write_text("x"))
    ask.placer.follow_settings()  # type: ignore[attr-defined]
    assert [path.name for path in (tree / program_placer.DIRECTORY).iterdir()] == ["socket"]
    assert "No space left on device; until then no program is placed" in capfd.readouterr().out


def test_a_process_of_another_user_is_no_job(ask: Ask, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(program_placer, "_owner", lambda _: os.getuid() + 1)
    ask(os.getppid(), b"2")
    assert not ask.placer.jobs  # type: ignore[attr-defined]


def test_what_is_no_message_is_ignored(ask: Ask, tree: Path) -> None:
    placer: program_placer.Placer = ask.placer  # type: ignore[attr-defined]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as client:
        client.sendto(b"?" * 64, str(tree / program_placer.DIRECTORY / "socket"))
        placer.answer()
        client.sendto(program_placer._MESSAGE.pack(os.getpid(), b"x"), str(tree / program_placer.DIRECTORY / "socket"))
        placer.answer()
        # a question without an address for the answer
        client.sendto(program_placer._MESSAGE.pack(-1, b""), str(tree / program_placer.DIRECTORY / "socket"))
        placer.answer()
    assert not placer.jobs


def test_a_socket_that_lingers_does_not_hold_the_daemon(ask: Ask, tree: Path) -> None:
    def answer() -> None:
        program_placer.limit_lingering()
        ask.placer.answer()  # type: ignore[attr-defined]

    with socket.create_server(("127.0.0.1", 0)) as deaf, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as client:
        client.connect(str(tree / program_placer.DIRECTORY / "socket"))
        with socket.create_connection(deaf.getsockname()) as lingering:
            lingering.send(bytes(2**24), socket.MSG_DONTWAIT)
            lingering.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("2i", 1, 86400))
            socket.send_fds(client, [b"x"], [lingering.fileno()])
        daemon = multiprocessing.get_context("fork").Process(target=answer, daemon=True)
        daemon.start()
        daemon.join(PATIENCE_S)
        assert daemon.exitcode == 0


def test_jobs_beyond_the_limit_are_not_counted(ask: Ask, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(program_placer, "_MOST_JOBS", 1)
    ask(os.getpid(), b"2")
    ask(os.getppid(), b"2")
    assert list(ask.placer.jobs.values()) == [(2, os.getpid())]  # type: ignore[attr-defined]


def test_the_latest_static_programs_are_remembered_for_their_user(
    ask: Ask, tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(program_placer, "_MOST_STATIC", 2)
    ask(os.getpid(), b"!1")
    with (tree / program_placer.DIRECTORY / f"!1.{os.getuid()}").open() as oldest:
        for text in (b"!2", b"!2", b"!4294967295", b"!", b"!/../x", b"!5.7"):
            ask(os.getpid(), text)
        assert os.fstat(oldest.fileno()).st_nlink, "a removed file that is open would still take room"
    names = {path.name for path in (tree / program_placer.DIRECTORY).glob("!*")}
    assert names == {f"!2.{os.getuid()}", f"!4294967295.{os.getuid()}"}
    assert list(ask.placer.jobs.values()) == [(1, os.getpid())]  # type: ignore[attr-defined]


def test_questions_are_answered_while_the_root_does_not_answer(ask: Ask, tree: Path) -> None:
    os.mkfifo(tree / placement.SETTINGS)
    placer: program_placer.Placer = ask.placer  # type: ignore[attr-defined]
    daemon = multiprocessing.get_context("fork").Process(target=program_placer.place_programs, args=(placer, None))
    daemon.start()
    try:
        with (tree / placement.SETTINGS).open("w"), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as client:
            client.bind("")
            client.settimeout(PATIENCE_S)
            client.sendto(program_placer._MESSAGE.pack(-1, b""), str(tree / program_placer.DIRECTORY / "socket"))
            assert client.recv(16) == b"0"
    finally:
        daemon.kill()
        daemon.join()


def test_without_a_list_there_is_no_table_and_one_complaint(
    tree: Path, ask: Ask, capfd: pytest.CaptureFixture[str]
) -> None:
    placer: program_placer.Placer = ask.placer  # type: ignore[attr-defined]
    table = tree / program_placer.DIRECTORY
    assert (table / "+bash-ll").is_file()
    assert (table / "@/tmp").is_file()
    (tree / placement.LIST).unlink()
    placer.follow_settings()
    placer.follow_settings()
    assert [path.name for path in table.iterdir()] == ["socket"]
    [line] = capfd.readouterr().out.splitlines()
    assert "loadlevellist: No such file" in line
    (tree / placement.LIST).write_text("bash-ll\n")
    (tree / placement.SETTINGS).write_text("on = false\n")
    placer.follow_settings()
    assert [path.name for path in table.iterdir()] == ["socket"]


@pytest.mark.parametrize(
    ("words", "number"),
    [
        (["/bin/sh", "/usr/bin/onnode", "--or-here", "2", "make"], 2),
        (["ssh", "-tt", "-F", "x", "earth", ": OPENSSI_CALL=1;\n 'vi'"], 2),
        (["/bin/sh", "/usr/bin/onnode", "init", "ls"], 1),
        (["/bin/sh", "/usr/bin/onnode", "9", "ls"], 1),  # no such node
        (["make", "2"], 1),
    ],
)
def test_a_process_that_was_placed_is_found_where_it_went(cluster_tree: Path, words: list[str], number: int) -> None:
    process = cluster_tree / "proc/77"
    process.mkdir(parents=True)
    (process / "cmdline").write_bytes("".join(f"{word}\0" for word in words).encode())
    assert where_pid.find_process(cluster_tree, 77) == number
