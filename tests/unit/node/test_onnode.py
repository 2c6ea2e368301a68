"""onnode against an ssh that runs the command line here, in a shell of its own session, as sshd would."""

import os
import pty
import re
import resource
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from support.tools import ROOT, needs
from support.waiting import PATIENCE_S

import openssi
from openssi.cluster.loadlevel import program_table

ONNODE = ROOT / "node/tools/usr/bin/onnode"

# The words behind the options are the address and the command line.
SSH = """#!/bin/sh
echo "$@" >>"$LOG"
while :; do case $1 in -F | -o) shift 2 ;; -*) shift ;; *) break ;; esac; done
address=$1; shift
[ "$address" = 10.0.0.2 ] || { echo "no route to $address" >&2; exit 255; }
exec env -i PATH="$PATH" HOME="$HOME" ${TAKES_NONE-"OPENSSI_ENVIRONMENT=$OPENSSI_ENVIRONMENT"} setsid --wait "${LOGIN_SHELL:-/bin/sh}" -c "$*"
"""

Run = Callable[..., subprocess.CompletedProcess[bytes]]


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    root = tmp_path / "root"
    for directory in ("etc", "run/ssi/connections", "cluster/node1/etc", "cluster/node2/etc"):
        (root / directory).mkdir(parents=True)
    (root / "etc/clustertab").write_text(
        "# number\taddress\n1\t10.0.0.1\t52:54:00:00:00:01\tP\t1\t-\n2\t10.0.0.2\t52:54:00:00:00:02\tP\t0\t-\n"
    )
    (root / "run/ssi/nodenum").write_text("1\n")
    (root / "cluster/node2/etc/nodename").write_text("sheep\n")
    (tmp_path / "ssh").write_text(SSH)
    (tmp_path / "ssh").chmod(0o755)
    return root


@pytest.fixture
def levelling(tree: Path) -> None:
    """openssi-loadlevel is installed."""
    (tree / "usr/lib/openssi").mkdir(parents=True, exist_ok=True)
    (tree / "usr/lib/openssi/loadlevel").symlink_to(ROOT / "node/loadlevel/usr/lib/openssi/loadlevel")


@pytest.fixture
def environment(tree: Path, tmp_path: Path) -> dict[str, str]:
    return {
        **os.environ,
        "OPENSSI_ROOT": str(tree),
        "OPENSSI_SSH": str(tmp_path / "ssh"),
        "LOG": str(tmp_path / "calls"),
    }


@pytest.fixture
def onnode(environment: dict[str, str], tmp_path: Path) -> Run:
    def call(*words: str, **options: object) -> subprocess.CompletedProcess[bytes]:
        env = {**environment, **options.pop("env", {})}  # type: ignore[dict-item]  # a dict when given
        where = options.pop("cwd", tmp_path)
        return subprocess.run([ONNODE, *words], env=env, cwd=where, capture_output=True, timeout=PATIENCE_S, **options)  # type: ignore[call-overload, no-any-return]

    return call


def test_the_last_node_is_found_without_a_newline_behind_it(onnode: Run, tree: Path) -> None:
    table = tree / "etc/clustertab"
    table.write_text(table.read_text().rstrip())
    assert onnode("2", "echo", "there").stdout == b"there\n"


def test_words_arrive_as_they_were_given(onnode: Run) -> None:
    words = ["a b", "it's", "'", "''x'", "$HOME `id` \\", "*", "", "line\nbreak", "-n", "ä\udcff"]
    result = onnode("2", sys.executable, "-c", "import sys; print(sys.argv[1:])", *words)
    assert result.stdout.decode().strip() == str(words)
    assert result.returncode == 0


def test_the_exit_status_is_the_command_s(onnode: Run) -> None:
    assert onnode("2", "sh", "-c", "exit 7").returncode == 7
    assert onnode("2", "no-such-command").returncode == 127
    assert onnode("2", "sh", "-c", "kill -TERM $$").returncode == 128 + signal.SIGTERM


def test_directory_and_environment_are_the_caller_s(onnode: Run, tmp_path: Path) -> None:
    where = tmp_path / "it's here"
    where.mkdir()
    given = {"NAME": "two\nlines 'quoted' $x", "EMPTY": "", "SSH_TTY": "/dev/pts/9", "XDG_RUNTIME_DIR": "/run/user/0"}
    script = (
        "import os; print(os.getcwd(), [os.environ.get(n) for n in ('NAME', 'EMPTY', 'SSH_TTY', 'XDG_RUNTIME_DIR')])"
    )
    result = onnode("2", sys.executable, "-c", script, env=given, cwd=where)
    assert result.stdout.decode().strip() == f"{where} {[given['NAME'], '', None, None]}"


def test_the_environment_is_in_no_command_line(onnode: Run, tmp_path: Path) -> None:
    result = onnode("2", "sh", "-c", "echo $SECRET; env", env={"SECRET": "between us"})
    assert result.stdout.startswith(b"between us\n")
    assert b"OPENSSI_ENVIRONMENT" not in result.stdout
    calls = (tmp_path / "calls").read_text()
    assert "echo $SECRET" in calls
    assert "between us" not in calls


def test_a_node_that_takes_no_environment_runs_nothing(onnode: Run) -> None:
    result = onnode("2", "echo", "ran", env={"TAKES_NONE": ""})
    assert (result.returncode, result.stdout) == (255, b"")
    assert result.stderr == b"onnode: node 2: its sshd takes no environment\n"


def test_standard_input_is_read_there_and_only_there(onnode: Run) -> None:
    assert onnode("2", "cat", input=b"through\0\xff").stdout == b"through\0\xff"


def test_umask_limits_and_nice_value_are_the_caller_s(onnode: Run) -> None:
    def inherit() -> None:
        os.umask(0o027)
        os.nice(3)
        resource.setrlimit(resource.RLIMIT_NOFILE, (200, 300))

    result = onnode("2", "sh", "-c", "umask; ulimit -S -n; ulimit -H -n; nice", preexec_fn=inherit)
    assert result.stdout.decode().split() == ["0027", "200", "300", str(min(os.nice(0) + 3, 19))]  # the highest


@pytest.mark.parametrize("shell", ["/bin/dash", "/bin/bash"])
def test_limits_of_files_and_core_dumps_are_the_same_bytes_with_any_login_shell(
    onnode: Run, tmp_path: Path, shell: str
) -> None:
    # The other side has no limits, as far as this process can lift them.
    (tmp_path / "ssh").write_text(SSH.replace("exec env", "ulimit -S -f unlimited; ulimit -S -c 0; exec env"))

    def inherit() -> None:
        resource.setrlimit(resource.RLIMIT_FSIZE, (512 * 2001, resource.RLIM_INFINITY))
        resource.setrlimit(resource.RLIMIT_CORE, (512 * 3, resource.RLIM_INFINITY))

    script = "prlimit --core --fsize --noheadings --output SOFT; echo ${POSIXLY_CORRECT-unset}"
    result = onnode("2", "sh", "-c", script, env={"LOGIN_SHELL": shell}, preexec_fn=inherit)
    assert result.stdout.split() == [b"1536", b"1024512", b"unset"]


@pytest.mark.usefixtures("levelling")
def test_a_placed_program_runs_here_when_no_file_can_be_made_for_its_connection(
    onnode: Run, tree: Path, tmp_path: Path
) -> None:
    (_own_directory(tree) / ".onnode-10.0.0.2").mkdir(parents=True)
    assert onnode("--or-here", "2", "echo", "ran", input=b"").stdout == b"ran\n"
    assert not (tmp_path / "calls").exists()


@pytest.mark.usefixtures("levelling")
def test_a_placed_program_runs_here_when_the_node_can_t_be_reached(onnode: Run) -> None:
    given = {"OPENSSI_SSH": "false", "OPENSSI_LOADLEVEL": "1"}
    result = onnode("--or-here", "2", "sh", "-c", 'cat; echo "$OPENSSI_LOADLEVEL"; exit 7', env=given, input=b"input ")
    assert (result.returncode, result.stdout, result.stderr) == (7, b"input here\n", b"")


def test_or_here_works_without_load_levelling(onnode: Run) -> None:
    where = ["--or-here", "2", "sh", "-c", "echo $OPENSSI_LOADLEVEL"]
    assert onnode(*where, env={"OPENSSI_LOADLEVEL": "1"}).stdout == b"guest\n"
    assert onnode(*where, env={"OPENSSI_LOADLEVEL": "1", "OPENSSI_SSH": "false"}).stdout == b"here\n"


@pytest.mark.usefixtures("levelling")
def test_one_placed_program_at_a_time_opens_the_connection(onnode: Run, tree: Path, tmp_path: Path) -> None:
    own = _own_directory(tree)
    own.mkdir(parents=True, exist_ok=True)
    (tmp_path / "ssh").write_text(f'#!/bin/sh\nflock --nonblock {own}/.onnode-10.0.0.2 true; echo $? >>"$LOG"\n')
    onnode("--or-here", "2", "true")
    assert (tmp_path / "calls").read_text().split() == ["1", "0"]  # the command itself runs beside others


@pytest.mark.usefixtures("levelling")
def test_a_placed_program_runs_here_when_the_login_shell_is_no_posix_shell(
    onnode: Run, tree: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shell = tmp_path / "tcsh"
    shell.write_text('#!/bin/sh\n[ "$2" = true ] || exit 1\n')
    shell.chmod(0o755)
    given = {"LOGIN_SHELL": str(shell), "SHELL": "/bin/sh"}
    own = _own_directory(tree)
    own.mkdir(parents=True, exist_ok=True)
    assert onnode("--or-here", "2", "echo", "ran", env=given).stdout == b"ran\n"
    with socket.socket(socket.AF_UNIX) as connection:  # an open one is not asked
        monkeypatch.chdir(own)  # for a short name
        connection.bind("onnode-10.0.0.2")
        assert onnode("--or-here", "2", "echo", "ran", env=given | {"SHELL": str(shell)}).stdout == b"ran\n"


@pytest.mark.usefixtures("levelling")
def test_a_placed_program_runs_here_when_it_was_spawned_in_a_directory_of_this_node(
    onnode: Run, tree: Path, tmp_path: Path
) -> None:
    (tree / "run/openssi-loadlevel").mkdir()
    program_table.write_program_table(tree / "run/openssi-loadlevel", ["@/no", f"@{tmp_path}/own"])
    for name, mark in (("own", b"here"), ("own/below", b"here"), ("owners", b"guest")):
        (tmp_path / name).mkdir()
        call = ["--or-here", "2", "sh", "-c", "cat; echo $OPENSSI_LOADLEVEL"]
        result = onnode(*call, env={"OPENSSI_LOADLEVEL": "1"}, cwd=tmp_path / name, input=b"input ")
        assert result.stdout == b"input " + mark + b"\n"


@pytest.mark.usefixtures("levelling")
def test_a_placed_program_runs_here_when_it_was_spawned_with_further_files(
    environment: dict[str, str], tmp_path: Path
) -> None:
    command = f"{ONNODE} --or-here 2 sh -c 'echo $OPENSSI_LOADLEVEL' </dev/null"
    result = subprocess.run(
        ["bash", "-c", f"{command}; {command} 5</dev/null; {command} 200</dev/null"],
        env=environment | {"OPENSSI_LOADLEVEL": "1"},
        cwd=tmp_path,
        capture_output=True,
    )
    assert result.stdout == b"guest\nhere\nhere\n"


@pytest.mark.usefixtures("levelling")
def test_a_placed_program_leaves_the_list_of_a_loop_alone(environment: dict[str, str], tmp_path: Path) -> None:
    loop = f"while read -r word; do {ONNODE} --or-here 2 echo $word; done"
    result = subprocess.run(["sh", "-c", loop], input=b"1\n2\n", env=environment, cwd=tmp_path, capture_output=True)
    assert result.stdout == b"1\n2\n"
    assert not (tmp_path / "calls").exists()


@pytest.mark.usefixtures("levelling")
def test_make_sees_at_once_what_a_placed_program_has_written(onnode: Run, tree: Path, tmp_path: Path) -> None:
    # An NFS client answers stat from its cache unless it is asked not to.
    words = ["touch", "it's new", "-r", "/"]
    (tree / "usr/bin").mkdir(parents=True)
    (tree / "usr/bin/stat").write_text(
        f'#!/bin/sh\n[ ! -e "{tmp_path}/it\'s new" ] || printf "%s\\n" "$@" >"{tmp_path}/asked"\n'
    )
    (tree / "usr/bin/stat").chmod(0o755)
    assert onnode("--or-here", "2", *words).returncode == 0
    assert (tmp_path / "asked").read_text().split("\n")[:-1] == [
        "--cached=never",
        "--format=%Y%s",
        "--",
        ".",
        "touch",
        "it's new",
        "/",
    ]


def test_a_program_that_is_sent_is_not_placed_again(onnode: Run) -> None:
    for node, mark in (("1", b"here\n"), ("2", b"guest\n")):
        assert onnode(node, "sh", "-c", "echo $OPENSSI_LOADLEVEL", env={"OPENSSI_LOADLEVEL": "1"}).stdout == mark
        assert onnode(node, "sh", "-c", "echo $OPENSSI_LOADLEVEL").stdout == b"\n"


def test_a_directory_that_is_not_there_stops_the_call(onnode: Run, tmp_path: Path) -> None:
    (tmp_path / "gone").mkdir()
    result = onnode("2", "sh", "-c", "true", cwd=tmp_path / "gone", env={"LOGIN_SHELL": str(tmp_path / "other")})
    assert result.returncode != 0  # the shell that could not be started
    (tmp_path / "other").write_text(f'#!/bin/sh\nrmdir {tmp_path}/gone\nexec /bin/sh "$@"\n')
    (tmp_path / "other").chmod(0o755)
    result = onnode("2", "echo", "ran", cwd=tmp_path / "gone", env={"LOGIN_SHELL": str(tmp_path / "other")})
    assert (result.returncode, result.stdout) == (255, b"")
    assert b"node 2: no directory" in result.stderr


@pytest.mark.parametrize("name", ["2", "sheep", "Sheep", "node2", "NODE2", "10.0.0.2"])
def test_a_node_is_found_by_number_name_and_address(onnode: Run, name: str) -> None:
    assert onnode(name, "echo", "there").stdout == b"there\n"


def test_a_stranger_is_refused_and_named(onnode: Run) -> None:
    result = onnode("9", "true")
    assert (result.returncode, result.stderr) == (
        255,
        b"onnode: node 9: not in /etc/clustertab (cluster -v lists the nodes)\n",
    )
    assert onnode().returncode == 255
    assert onnode("-x", "2", "true").returncode == 255


def test_here_no_ssh_is_needed(onnode: Run, tmp_path: Path) -> None:
    assert onnode("1", "sh", "-c", "exit 3").returncode == 3
    assert not (tmp_path / "calls").exists()


def test_old_options_are_taken(onnode: Run) -> None:
    assert onnode("-lp", "2", "echo", "-p").stdout == b"-p\n"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1])
def test_a_signal_reaches_the_command_there(
    environment: dict[str, str], tmp_path: Path, number: signal.Signals
) -> None:
    needs("pkill")
    # Blocked before it says that it is ready: between a look for signals and a sleep, one would be slept over.
    script = (
        "import signal, sys\n"
        f"signal.pthread_sigmask(signal.SIG_BLOCK, [{int(number)}])\n"
        "print('ready', flush=True)\n"
        f"if signal.sigtimedwait([{int(number)}], {PATIENCE_S}): print('got it', flush=True); sys.exit(42)\n"
    )
    # A signal that was ignored when a shell started can't be trapped, and nohup lets SIGHUP be ignored.
    argv: list[str | Path] = ["env", "--default-signal", ONNODE, "2", sys.executable, "-c", script]
    with subprocess.Popen(
        argv, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, cwd=tmp_path
    ) as call:
        assert call.stdout is not None
        assert call.stdout.readline() == b"ready\n"
        call.send_signal(number)
        assert call.stdout.read() == b"got it\n"
    assert call.returncode == 42


def _own_directory(tree: Path) -> Path:
    """Return the directory that a login makes for this user, or the boot for root."""
    return tree / "run/ssi/connections" if os.getuid() == 0 else tree / f"run/user/{os.getuid()}"


def test_connections_are_kept_in_a_directory_of_the_user_s_own(onnode: Run, tree: Path, tmp_path: Path) -> None:
    own = _own_directory(tree)
    own.mkdir(parents=True, exist_ok=True)
    onnode("2", "true")
    assert f"ControlPath={own}/onnode-%h" in (tmp_path / "calls").read_text()


def test_without_such_a_directory_none_is_kept_and_none_made(onnode: Run, tree: Path, tmp_path: Path) -> None:
    own = _own_directory(tree)
    own.parent.mkdir(parents=True, exist_ok=True)
    if own.exists():
        own.rmdir()
    assert onnode("2", "true").returncode == 0
    assert not own.exists()
    own.symlink_to(tmp_path)
    assert onnode("2", "true").returncode == 0
    assert (tmp_path / "calls").read_text().count("ControlPath=none") == 2


def test_a_terminal_is_asked_for_when_both_ends_are_one(environment: dict[str, str], tmp_path: Path) -> None:
    ours, theirs = pty.openpty()
    argv: list[str | Path] = [ONNODE, "2", "true"]
    subprocess.run(
        argv, env=environment, stdin=theirs, stdout=theirs, stderr=theirs, cwd=tmp_path, check=True, timeout=PATIENCE_S
    )
    os.close(theirs)
    os.close(ours)
    assert (tmp_path / "calls").read_text().startswith("-tt ")


def _type_at_terminal(line: str, environment: dict[str, str], directory: Path) -> None:
    ours, theirs = pty.openpty()
    argv = ["setsid", "--ctty", "--wait", "sh", "-mc", line]
    subprocess.run(
        argv, env=environment, stdin=theirs, stdout=theirs, stderr=theirs, cwd=directory, check=True, timeout=PATIENCE_S
    )
    os.close(theirs)
    os.close(ours)


@pytest.mark.parametrize("output", ["", ">output"])
def test_in_the_background_of_a_terminal_there_is_no_input(
    environment: dict[str, str], tmp_path: Path, output: str
) -> None:
    _type_at_terminal(f"{ONNODE} 2 sh -c 'cat; echo ran >there' {output} & wait $!", environment, tmp_path)
    assert (tmp_path / "there").read_text() == "ran\n"
    assert (tmp_path / "calls").read_text().startswith("-T ")


def test_errors_that_go_to_a_file_pass_no_terminal(environment: dict[str, str], tmp_path: Path) -> None:
    _type_at_terminal(f"{ONNODE} 2 true 2>errors", environment, tmp_path)
    assert (tmp_path / "calls").read_text().startswith("-T ")


@pytest.mark.usefixtures("levelling")
def test_a_placed_program_that_is_typed_at_a_terminal_gets_one_there(
    environment: dict[str, str], tree: Path, tmp_path: Path
) -> None:
    _own_directory(tree).mkdir(parents=True, exist_ok=True)
    _type_at_terminal(f"{ONNODE} --or-here 2 touch ran; true", environment, tmp_path)
    assert (tmp_path / "ran").exists()
    assert "-tt " in (tmp_path / "calls").read_text()


@pytest.mark.usefixtures("levelling")
@pytest.mark.parametrize("rest", ["2>errors", "| cat"])
def test_a_placed_program_that_would_lose_its_terminal_runs_here(
    environment: dict[str, str], tree: Path, tmp_path: Path, rest: str
) -> None:
    _own_directory(tree).mkdir(parents=True, exist_ok=True)
    _type_at_terminal(f"{ONNODE} --or-here 2 touch ran {rest}; true", environment, tmp_path)
    assert (tmp_path / "ran").exists()
    assert not (tmp_path / "calls").exists()


def test_a_whole_argument_of_words_and_one_of_environment_arrive(onnode: Run) -> None:
    result = onnode("2", "sh", "-c", "echo ${#BIG} ${#1}", "sh", "x" * 120000, env={"BIG": "y" * 120000})
    assert result.stdout == b"120000 120000\n"


@pytest.mark.parametrize(("words", "variable", "refused"), [(131000, 1, b"command"), (1, 131000, b"environment")])
def test_too_long_a_call_is_refused_before_it_is_sent(
    onnode: Run, tmp_path: Path, words: int, variable: int, refused: bytes
) -> None:
    result = onnode("2", "echo", "x" * words, env={"BIG": "y" * variable})
    assert result.returncode == 255
    assert result.stderr.startswith(b"onnode: " + refused)
    assert b"expected less than" in result.stderr
    assert not (tmp_path / "calls").exists()


def test_nothing_is_lost_when_the_input_is_closed(environment: dict[str, str], tmp_path: Path) -> None:
    line = f"{ONNODE} 2 echo fine <&-"
    result = subprocess.run(["sh", "-c", line], env=environment, cwd=tmp_path, capture_output=True, timeout=PATIENCE_S)
    assert result.stdout == b"fine\n"


def test_help_and_version_are_printed_on_stdout(onnode: Run) -> None:
    for option in ("--help", "-h"):
        result = onnode(option)
        assert (result.returncode, result.stderr) == (0, b"")
        assert result.stdout.startswith(b"usage: onnode [-v] NODE|init")
    result = onnode("--version")
    assert (result.returncode, result.stdout.decode()) == (0, f"onnode (OpenSSI) {openssi.__version__}\n")


@pytest.mark.parametrize("option", ["-v", "--verbose"])
def test_verbose_prints_the_ssh_command_without_the_environment(onnode: Run, option: str) -> None:
    result = onnode(option, "2", "echo", "there", env={"SECRET": "between us"})
    assert result.stdout == b"there\n"
    line = result.stderr.decode()
    assert line.startswith("+ ") and line.endswith(" 10.0.0.2\n")
    assert "between us" not in line


@pytest.mark.parametrize(("value", "printed"), [("1", True), ("0", False), ("", False)])
def test_openssi_debug_does_the_same(value: str, printed: bool, onnode: Run) -> None:
    result = onnode("2", "echo", "there", env={"OPENSSI_DEBUG": value})
    assert result.stdout == b"there\n"
    assert result.stderr.startswith(b"+ ") is printed


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["nosuch", "true"], "node nosuch: not in /etc/clustertab (cluster -v lists the nodes)"),
        (["0", "true"], "node 0: not in /etc/clustertab (cluster -v lists the nodes)"),
        (["--frce", "2", "true"], "--frce: unknown option (see onnode --help)"),
        ([], "expected a node (see onnode --help)"),
        ([""], "expected a node (see onnode --help)"),
        (["init", "true"], "/etc/openssi/initnode: no number (not a cluster yet: run ssi-create)"),
    ],
)
def test_a_wrong_call_is_one_line_and_255(onnode: Run, words: list[str], message: str) -> None:
    result = onnode(*words)
    assert (result.returncode, result.stdout, result.stderr.decode()) == (255, b"", f"onnode: {message}\n")


def test_without_a_table_the_message_says_so(onnode: Run, tree: Path) -> None:
    (tree / "etc/clustertab").unlink()
    result = onnode("2", "true")
    assert result.stderr == b"onnode: /etc/clustertab: no such file (not a cluster yet: run ssi-create)\n"


@pytest.mark.parametrize("node", ["1", "2"])
def test_no_variable_of_the_caller_is_changed(onnode: Run, node: str) -> None:
    names = set(re.findall(r"\b([a-z]+)=|read -r ([a-z]+)|for ([a-z]+)\b", ONNODE.read_text()))
    variables = {name for match in names for name in match if name}
    variables |= {"number", "address", "name", "root", "quoted", "rest", "call", "there", "key", "uid", "ssh", "status"}
    script = "import os; print(*sorted(name for name, value in os.environ.items() if value == 'of the caller'))"
    result = onnode(node, sys.executable, "-c", script, env=dict.fromkeys(variables, "of the caller"))
    assert result.stdout.decode().split() == sorted(variables)


def test_a_display_of_this_node_is_forwarded_by_a_connection_of_its_own(
    onnode: Run, tree: Path, tmp_path: Path
) -> None:
    needs("xauth")
    (tree / "tmp/.X11-unix").mkdir(parents=True)
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(tree / "tmp/.X11-unix/X7"))

    def call(**variables: str) -> tuple[str, bytes]:
        (tmp_path / "calls").unlink(missing_ok=True)
        shown = onnode("2", "sh", "-c", "echo $DISPLAY$OPENSSI_NO_X11", env=variables).stdout.strip()
        options = re.match(r"-T (-Y )?-F .*connections/(\S+)", (tmp_path / "calls").read_text())
        assert options
        return f"{options[1] or ''}{options[2].rpartition('onnode')[2]}", shown

    assert call(DISPLAY=":7.0") == ("-Y -X7-%h", b"")  # sshd sets its own
    assert call(DISPLAY="localhost:10.0", SSH_CLIENT="192.0.2.1 50123 22") == ("-Y -ssh50123-%h", b"")
    assert call(DISPLAY=":0") == ("-%h", b":0")
    assert call(DISPLAY="desk:0") == ("-%h", b"desk:0")
    assert call(DISPLAY=":7", OPENSSI_NO_X11="1") == ("-%h", b":7")
