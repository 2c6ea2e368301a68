import sys
from pathlib import Path

import pytest
from support.waiting import eventually

from openssi.core import run
from openssi.core.errors import CommandError, Error, redact_passwords

PYTHON = sys.executable


def test_the_environment_of_a_program_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LANG", "de_DE.UTF-8")
    monkeypatch.setenv("SECRET", "x")
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "7")
    output = run.output([PYTHON, "-c", "import os; print(sorted(os.environ.items()))"], env={"MORE": "1"}).decode()
    assert "SECRET" not in output
    assert "LANG" not in output
    for word in ("('LC_ALL', 'C.UTF-8')", "('TZ', 'UTC')", "('SOURCE_DATE_EPOCH', '7')", "('MORE', '1')"):
        assert word in output


def test_a_failure_carries_status_and_last_words() -> None:
    with pytest.raises(CommandError, match="exit status 3: last") as caught:
        run.run([PYTHON, "-c", "import sys; sys.stderr.write('first\\nlast\\n'); sys.exit(3)"])
    assert caught.value.status == 3


def test_a_logged_failure_names_the_log(tmp_path: Path) -> None:
    log = tmp_path / "log/child.log"
    with pytest.raises(CommandError, match=f"see {log}"):
        run.run([PYTHON, "-c", "print('hello'); raise SystemExit(1)"], log_to=log)
    assert log.read_text().startswith(f"+ {PYTHON} -c ")
    assert "hello" in log.read_text()


@pytest.mark.parametrize(
    ("debug", "verbose", "expected"),
    [("", True, "+ echo 'two words'"), ("1", False, "+ echo 'two words'"), ("0", False, ""), ("", False, "")],
)
def test_the_log_of_commands_is_shown_if_asked_for(debug: str, verbose: bool, expected: str) -> None:
    code = f"from openssi.core import run; run.show_commands(verbose={verbose}); run.run(['echo', 'two words'])"
    source = Path(run.__file__).parents[2]
    _, _, shown = run.run_status([PYTHON, "-c", code], env={"PYTHONPATH": str(source), "OPENSSI_DEBUG": debug})
    assert shown.decode().strip() == expected


def test_a_missing_program_names_its_package(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(run.PACKAGES, "no-such-program", "its-package")
    with pytest.raises(Error, match=r"no-such-program: not found \(apt install its-package\)"):
        run.run(["no-such-program"])


def test_a_missing_directory_is_not_taken_for_a_missing_program(tmp_path: Path) -> None:
    with pytest.raises(Error, match="no such directory"):
        run.run([PYTHON, "-c", ""], cwd=tmp_path / "none")


def test_a_program_that_hangs_is_ended() -> None:
    with pytest.raises(Error, match=r"not finished after 0\.2 s"):
        run.run([PYTHON, "-c", "import time; time.sleep(60)"], timeout=0.2)


def test_stdin_is_closed_unless_it_is_given() -> None:
    copy = [PYTHON, "-c", "import sys; sys.stdout.write(sys.stdin.read())"]
    assert run.output(copy) == b""
    assert run.output(copy, input=b"in") == b"in"


def test_stop_ends_a_program_that_ignores_sigterm(tmp_path: Path) -> None:
    ready = tmp_path / "ready"
    code = "import signal,time,pathlib; signal.signal(15, signal.SIG_IGN); pathlib.Path(r'%s').touch(); time.sleep(60)"
    process = run.start_program([PYTHON, "-c", code % ready])
    eventually(ready.exists, "the program ignores SIGTERM", process=process)
    run.stop_program(process, grace=0.2)
    assert process.returncode == -9


URL = "http://user:p@ss-w0rd@mirror.example:8080/debian"


def test_passwords_of_urls_are_left_out_of_logs_and_errors(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level("DEBUG", "openssi.run"):
        for log in (None, tmp_path / "log"):
            with pytest.raises(CommandError) as caught:
                run.run(["sh", "-c", "echo E: $1 >&2; false", "sh", URL], log_to=log)
            assert "p@ss" not in f"{caught.value}{caught.value.message}{caught.value.stderr}{caught.value.args}"
        with pytest.raises(Error) as late:
            run.run(["sh", "-c", "sleep 60", "sh", URL], timeout=0.01)
    assert "http://***@mirror.example:8080/debian" in str(late.value)
    assert "http://***@mirror.example:8080/debian" in caplog.text
    assert "p@ss" not in caplog.text + str(late.value) + (tmp_path / "log").read_text().splitlines()[0]
    assert (tmp_path / "log").stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("git clone https://TOKEN@host/x.git", "git clone https://***@host/x.git"),
        ('Proxy "u:p@proxy:3128";', 'Proxy "***@proxy:3128";'),
        ("http_proxy=u:p@proxy", "http_proxy=***@proxy"),
        ("ssh://user:p@ss@host/x", "ssh://***@host/x"),
    ],
)
def test_whatever_a_url_has_before_its_host_is_left_out(text: str, shown: str) -> None:
    assert redact_passwords(text) == shown


@pytest.mark.parametrize(
    "text",
    [
        "http://host/a:b@c",
        "web@www:/srv/a",
        "ssh://web@www:22/srv",
        "http://host:80/x@y",
        "10:30 at http://h/",
        "a <b@c>",
    ],
)
def test_only_credentials_are_left_out(text: str) -> None:
    assert redact_passwords(text) == text
