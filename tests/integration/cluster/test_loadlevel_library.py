"""The library of load levelling alone, without a cluster: which commands may leave, and what it must not break."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from support.tools import ROOT, needs, unshare
from support.waiting import PATIENCE_S

from openssi.core import run

pytestmark = pytest.mark.integration

_PROGRAMS = ROOT / "tests/support/programs"


@pytest.fixture
def library(tmp_path: Path) -> Path:
    """The library, built as the package builds it."""
    needs("make", "cc")
    run.run(["make", "-C", ROOT / "src/loadlevel", f"OUT={tmp_path}"], timeout=PATIENCE_S)
    return tmp_path / "beside-libasan.so"


@pytest.mark.parametrize("options", [[], ["-static-libasan"]], ids=["dynamic", "static"])
def test_a_program_with_address_sanitizer_starts(library: Path, tmp_path: Path, options: list[str]) -> None:
    program = tmp_path / "sanitized"
    run.run(
        ["cc", "-fsanitize=address", *options, "-x", "c", "-", "-o", program],
        input=b"int main(void) { return 0; }",
        timeout=PATIENCE_S,
    )
    assert run.run_status([program], env={"LD_PRELOAD": str(library)}, timeout=PATIENCE_S) == (0, b"", b"")


def test_only_a_command_that_would_do_the_same_elsewhere_may_leave(library: Path) -> None:
    asked = _run_beside_others(sys.executable, _PROGRAMS / "asked_places.py", library)
    assert asked.split() == [
        b"plain",
        b"null_device",
        b"similar_name",
        b"static",  # only the answer "there" lets the library look at the file
        b"system_of_listed",
        b"listed",
        b"longest_name",
        b"child_of_sent_listed",
        b"guest_without_table",
    ]


def _run_beside_others(*words: str | Path) -> bytes:
    """Return the output of a command with mounts and message queues of its own."""
    return run.output([*unshare("--mount", "--ipc"), *words], timeout=PATIENCE_S)


def test_a_program_that_is_not_levelled_needs_no_larger_stack(library: Path, tmp_path: Path) -> None:
    program = _compile("small_stack", tmp_path)
    table = "mount -t tmpfs tmpfs /run && mkdir /run/openssi-loadlevel && touch /run/openssi-loadlevel/+bash-ll"
    script = f'{table} && LD_PRELOAD="$0" exec "$1"'
    assert _run_beside_others("sh", "-c", script, library, program) == b"reported\n"


def test_a_program_runs_here_when_the_daemon_does_not_answer(library: Path) -> None:
    table = "mount -t tmpfs tmpfs /run && mkdir /run/openssi-loadlevel && cd /run/openssi-loadlevel"
    script = (
        "import os, socket; daemon = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); daemon.bind('socket');"
        "open('=' + os.readlink('/proc/self/ns/net'), 'x'); os.posix_spawn('/usr/bin/echo', ['echo', 'ran'], os.environ);"
        "os.wait(); print(len(daemon.recv(64, socket.MSG_DONTWAIT)))"
    )
    levelled = ["env", f"LD_PRELOAD={library}", "OPENSSI_LOADLEVEL=1", sys.executable, "-c", script]
    assert _run_beside_others("sh", "-c", f'{table} && exec "$@"', "sh", *levelled) == b"ran\n16\n"


def test_programs_that_stay_do_not_ask_and_count_in_a_burst_all_the_same(library: Path) -> None:
    program = [sys.executable, str(_PROGRAMS / "burst_of_jobs.py")]
    rows = [
        line.split()
        for line in _run_beside_others("env", f"PYTHONPATH={ROOT}/src:{ROOT}/tests", *program, library).splitlines()
    ]
    assert [row[:2] for row in rows[:2]] == [[b"fork", b"unasked"], [b"spawn", b"unasked"]]
    assert all(abs(int(count) - 16) <= 2 for row in rows[:2] for count in row[2:]), rows
    assert [row[1:] for row in rows[2:]] == 2 * [[b"True", b"False", b"True"]], "a static program is remembered"


def test_a_program_is_found_as_the_c_library_finds_it(library: Path, tmp_path: Path) -> None:
    long = f"{'x' * 200}/{'y' * 51}"  # with "/job" a byte too long for the library
    scripts = dict.fromkeys((".", "good", long, long[:-1], "forbidden"), "#!/bin/sh") | {
        "bare": "",
        "broken": "#!/none",
    }
    for directory, line in scripts.items():
        (tmp_path / directory).mkdir(parents=True, exist_ok=True)
        (tmp_path / directory / "job").write_text(f"{line}\necho {directory}\n")
        (tmp_path / directory / "job").chmod(0o644 if directory == "forbidden" else 0o755)
    firsts = [*scripts, "", "none", "job"]
    commands = [[f"PATH={first}{rest}", "job"] for first in firsts for rest in ("", ":", ":good")]
    commands += [*([f"{first}/job"] for first in firsts), ["-u", "PATH", "true"], [""], ["z" * 300]]
    for words in commands:
        argv = ["env", "-C", str(tmp_path), *words]
        assert run.run_status(argv, env={"LD_PRELOAD": str(library)}) == run.run_status(argv), words


def test_an_exec_of_no_file_fails_as_without_the_library(library: Path) -> None:
    argv = [sys.executable, "-c", "import ctypes; print(ctypes.CDLL(None).execv(None, None))"]
    assert run.output(argv, env={"LD_PRELOAD": str(library), "OPENSSI_LOADLEVEL": "sent"}) == b"-1\n"


def test_a_caller_keeps_its_lock_on_a_program_that_stays(library: Path, tmp_path: Path) -> None:
    job = tmp_path / "job"
    job.write_text("#!/bin/sh\ncat /proc/$PPID/fdinfo/$1\n")
    job.chmod(0o755)
    script = (
        "import fcntl, os, sys; file = os.open(job := sys.argv[1], os.O_RDONLY); fcntl.lockf(file, fcntl.LOCK_SH);"
        "os.posix_spawn(job, [job, str(file)], os.environ); os.wait()"
    )
    levelled = ["env", f"LD_PRELOAD={library}", "OPENSSI_LOADLEVEL=1"]
    assert b"POSIX" in _run_beside_others(*levelled, sys.executable, "-c", script, job)


def _compile(name: str, directory: Path, *options: str) -> Path:
    """Return the program or library that is built from the C file ``name``."""
    run.run(["cc", *options, "-o", directory / name, _PROGRAMS / f"{name}.c"], timeout=PATIENCE_S)
    return directory / name


def _build_logger(directory: Path, *options: str) -> Path:
    return _compile("exec_logger", directory, "-shared", "-fPIC", *options)


@pytest.mark.parametrize("hashes", ["gnu", "sysv"])
def test_another_preloaded_library_sees_each_call_once_in_either_order(
    library: Path, tmp_path: Path, hashes: str
) -> None:
    logger, program = _build_logger(tmp_path, f"-Wl,--hash-style={hashes}"), _compile("exec_each", tmp_path)
    functions = ["execv", "execve", "execvp", "execvpe", "fexecve", "execveat", "posix_spawn", "posix_spawnp"]
    for order in f"{library} {logger}", f"{logger} {library}", f"{library} libm.so.6 {logger}":
        logged = run.output([program, *functions], env={"LD_PRELOAD": order})
        assert logged.decode().splitlines() == [f"{name} printenv" for name in functions], order


def test_a_later_library_gets_the_nearest_function_that_can_take_the_call(library: Path, tmp_path: Path) -> None:
    preloaded, program = ["env", f"LD_PRELOAD={library} {_build_logger(tmp_path)}"], _compile("exec_each", tmp_path)
    assert run.output([*preloaded, program, "execl", "execle", "execlp"]).split()[::2] == [
        b"execv",
        b"execve",
        b"execvp",
    ]
    # The mark changes, which needs a function that takes an environment.
    logged = _run_beside_others(*preloaded, "OPENSSI_LOADLEVEL=0", program, "execv", "execvp")
    assert logged == b"execve printenv\n1\nexecvpe printenv\n1\n"


def test_a_later_library_sees_a_call_from_a_constructor(library: Path, tmp_path: Path) -> None:
    order = f"{library} {_build_logger(tmp_path, '-DEARLY')}"
    assert run.output(["false"], env={"LD_PRELOAD": order}) == b"execve early\n"


def test_a_later_library_sees_a_program_leave(library: Path, tmp_path: Path) -> None:
    table = "mount -t tmpfs tmpfs /run && mkdir /run/openssi-loadlevel && cd /run/openssi-loadlevel"
    script = (
        "import os, socket; daemon = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); daemon.bind('socket');"
        "open('=' + os.readlink('/proc/self/ns/net'), 'x');"
        "os.fork() or (daemon.close(), os.execv('/usr/bin/true', ['true'])); daemon.sendto(b'2', daemon.recvfrom(64)[1]); os.wait()"
    )
    levelled = [
        "env",
        f"LD_PRELOAD={library} {_build_logger(tmp_path)}",
        "OPENSSI_LOADLEVEL=1",
        sys.executable,
        "-c",
        script,
    ]
    assert _run_beside_others("sh", "-c", f'{table} && exec "$@"', "sh", *levelled).startswith(b"execve onnode\n")
