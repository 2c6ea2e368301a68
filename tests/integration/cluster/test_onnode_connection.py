"""onnode over an open connection to a real sshd, which ssh starts at the other end of a pipe."""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.tools import ROOT, needs
from support.waiting import PATIENCE_S

pytestmark = pytest.mark.integration

ONNODE = ROOT / "node/tools/usr/bin/onnode"
PLACED = f"{ONNODE} --or-here 2"


@pytest.fixture
def tree(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The root of a node, and the working directory; its name is short enough for a socket."""
    needs("ssh", "/usr/sbin/sshd")
    if os.getuid() == 0:
        Path("/run/sshd").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        for directory in ("etc", "usr/lib/openssi", "run/ssi/connections", f"run/user/{os.getuid()}"):
            (root / directory).mkdir(parents=True)
        (root / "usr/lib/openssi/loadlevel").symlink_to(ROOT / "node/loadlevel/usr/lib/openssi/loadlevel")
        (root / "etc/clustertab").write_text("2 127.0.0.2\n")
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", root / "key"], check=True)
        (root / "sshd_config").write_text(
            f"HostKey {root}/key\nAuthorizedKeysFile {root}/key.pub\nStrictModes no\nAcceptEnv OPENSSI_ENVIRONMENT\n"
        )
        (root / "usr/lib/openssi/ssh_config").write_text(
            f"ProxyCommand /usr/sbin/sshd -i -f {root}/sshd_config 2>/dev/null\nIdentityFile {root}/key\n"
            "PreferredAuthentications publickey\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\n"
            + (ROOT / "node/tools/usr/lib/openssi/ssh_config").read_text()
        )
        monkeypatch.setenv("OPENSSI_ROOT", name)
        monkeypatch.setenv("OPENSSI_LOADLEVEL", "1")
        monkeypatch.chdir(root)
        yield root
        for connection in root.rglob("*onnode-*"):
            subprocess.run(["ssh", "-q", "-S", connection, "-O", "exit", "127.0.0.2"])


def _run(line: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["sh", "-c", line], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_S
    )


def test_the_caller_s_path_is_for_the_command_alone(tree: Path) -> None:
    (tree / "ssh").symlink_to("/bin/false")
    for _ in ("new connection", "open connection"):
        result = _run(f"PATH={tree} {PLACED} /bin/sh -c 'echo $OPENSSI_LOADLEVEL $PATH'")
        assert (result.stdout, result.stderr) == (f"guest {tree}\n", "")


def test_the_nice_value_is_kept_with_any_path(tree: Path) -> None:
    _run(f"{PLACED} true")
    assert _run(f"nice -n 19 env PATH={tree} {PLACED} /usr/bin/nice").stdout == "19\n"


@pytest.mark.usefixtures("tree")
@pytest.mark.parametrize("command", [f"{PLACED} echo lost", f"{ONNODE} 2 echo lost", f"{PLACED} yes"])
def test_output_that_can_t_be_written_is_a_failure(command: str) -> None:
    result = _run(f"LC_ALL=C {command} >/dev/full")
    assert result.returncode == 255
    assert "No space left on device" in result.stderr


def test_a_command_that_writes_to_a_file_has_its_input_and_exit_status(tree: Path) -> None:
    assert _run(f"echo through | {ONNODE} 2 sh -c 'cat; exit 7' >log").returncode == 7
    assert (tree / "log").read_text() == "through\n"


def test_output_after_a_signal_reaches_the_file(tree: Path) -> None:
    script = 'trap "echo last; exit 42" TERM; echo ready >&2; read -r line'
    line = f"exec {PLACED} sh -c '{script}' >log"
    with subprocess.Popen(["sh", "-c", line], stdin=subprocess.PIPE, stderr=subprocess.PIPE) as call:
        assert call.stderr is not None
        assert call.stderr.readline() == b"ready\n"
        call.terminate()
        assert call.wait(PATIENCE_S) == 42
    assert (tree / "log").read_text() == "last\n"


@pytest.mark.usefixtures("tree")
@pytest.mark.parametrize("output", ["", ">log"])
@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGINT, signal.SIGTERM])
def test_a_job_outlives_a_signal_that_it_ignores(number: signal.Signals, output: str) -> None:
    _run(f"{PLACED} true")
    line = f"trap '' {number:d}; exec {PLACED} sh -c 'echo ready >&2; cat; exit 7' {output}"
    with subprocess.Popen(
        ["sh", "-c", line], stdin=subprocess.PIPE, stderr=subprocess.PIPE, start_new_session=True
    ) as call:
        assert call.stderr is not None
        assert call.stderr.readline() == b"ready\n"
        os.killpg(call.pid, number)
        call.communicate(timeout=PATIENCE_S)
    assert call.returncode == 7


def test_output_and_errors_in_one_file_keep_their_order(tree: Path) -> None:
    _run(f"{PLACED} sh -c 'for line in $(seq 200); do echo out; echo error >&2; done' >log 2>&1")
    assert (tree / "log").read_text().split() == ["out", "error"] * 200


@pytest.mark.usefixtures("tree")
def test_a_placed_program_does_not_get_unset_variables_back_from_the_login() -> None:
    result = _run(
        f"env -u HOME -u USER -u SHELL LOGNAME=mine {PLACED} printenv HOME USER SHELL LOGNAME OPENSSI_LOADLEVEL"
    )
    assert result.stdout == "mine\nguest\n"


@pytest.mark.parametrize("unit", ["run-p7-i8.service", r"backup@srv\x2d" * 12 + ".service"], ids=["short", "long"])
def test_a_command_outlives_a_service_that_has_called_the_same_node_before(tree: Path, unit: str) -> None:
    group = tree / "proc/self/cgroup"
    group.parent.mkdir(parents=True)
    group.write_text(f"0::/system.slice/{unit}\n")
    assert _run(f"{PLACED} printenv OPENSSI_LOADLEVEL").stdout == "guest\n"
    [connection] = (path for path in tree.rglob("*") if path.is_socket())
    group.write_text("0::/user.slice/user-0.slice/session-1.scope\n")
    argv = [str(ONNODE), "2", "sh", "-c", "echo ready; cat"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as call:
        assert call.stdout is not None
        assert call.stdout.readline() == b"ready\n"
        subprocess.run(["ssh", "-q", "-S", connection, "-O", "exit", "127.0.0.2"], check=True)
        assert call.communicate(b"goes on", PATIENCE_S)[0] == b"goes on"
    assert call.returncode == 0
