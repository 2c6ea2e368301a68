"""Tests find the same signals, umask, terminal, locale and time zone, whatever shell has started pytest."""

import pytest
from support.runner.inner_pytest import ENVIRONMENT, inner_pytest_command

from openssi.core import run

pytestmark = pytest.mark.integration

ODD_SHELL = ["sh", "-c", 'umask 077; exec env --ignore-signal=HUP,INT,QUIT,TERM --block-signal=USR1 "$@"', "sh"]
ODD_VARIABLES = {"COLUMNS": "20", "LINES": "3", "TERM": "dumb", "FORCE_COLOR": "1", "TZ": "IST-5:30"}
ODD_VARIABLES |= {"LC_ALL": "C", "PYTHONUTF8": "0"}
TESTS = r"""
import os, shutil, signal, subprocess, time
import pytest, rich.console

def shell(line):
    return subprocess.run(["sh", "-c", line], capture_output=True, text=True)

@pytest.mark.parametrize("name", ["HUP", "INT", "TERM", "USR1"])
def test_a_signal_ends_a_program(name):
    assert shell(f"kill -{name} $$").returncode == -signal.Signals[f"SIG{name}"]

def test_a_hangup_ends_a_fork():
    if (pid := os.fork()) == 0:
        signal.raise_signal(signal.SIGHUP)
        os._exit(0)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == -signal.SIGHUP

def test_the_run_outlives_its_terminal():
    signal.raise_signal(signal.SIGHUP)

def test_ctrl_c_interrupts():
    with pytest.raises(KeyboardInterrupt):
        signal.raise_signal(signal.SIGINT)

def test_umask():
    assert shell("umask").stdout == "0022\n"

def test_terminal():
    assert shutil.get_terminal_size() == (80, 24)
    assert not rich.console.Console().is_terminal
    assert shell("echo $TERM $COLUMNS").stdout == "xterm\n"

def test_locale(tmp_path):
    (tmp_path / "\xe4").write_text("\xe4")
    assert shell(f"cat {tmp_path}/* | wc -m").stdout == "1\n"

def test_time_zone():
    assert time.localtime(0).tm_hour == 0
"""


@pytest.mark.parametrize("workers", ["0", "1"])
def test_nothing_of_an_odd_shell_reaches_a_test(tmp_path, workers):
    argv = [*ODD_SHELL, *inner_pytest_command(tmp_path, TESTS, "-n", workers, "--color=no")]
    status, out, err = run.run_status(argv, cwd=tmp_path, env=ENVIRONMENT | ODD_VARIABLES)
    assert status == 0, (out + err).decode()
    assert b"11 passed" in out
