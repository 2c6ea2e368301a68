"""Running other programs: the only module that imports subprocess.

Each command line goes to the logger ``openssi.run``, ready to paste into a shell; show_commands() prints it.
"""

from __future__ import annotations

import logging
import os
import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from openssi.core.errors import CommandError, Error, redact_passwords
from openssi.core.platforms import ARCHITECTURES

log = logging.getLogger("openssi.run")

Argv = Sequence[str | os.PathLike[str]]
Process = subprocess.Popen[bytes]

# Debian package of each program that a minimal system lacks.
PACKAGES = {
    "apt-ftparchive": "apt-utils",
    "busybox": "busybox-static",
    "cpio": "cpio",
    "dhcp_release": "dnsmasq-utils",
    "dnsmasq": "dnsmasq-base",
    "dpkg-source": "dpkg-dev",
    "gpg": "gnupg",
    "gpgv": "gpgv",
    "ip": "iproute2",
    "lintian": "lintian",
    "mcopy": "mtools",
    "mformat": "mtools",
    "mke2fs": "e2fsprogs",
    "mkfs.fat": "dosfstools",
    "mmdebstrap": "mmdebstrap",
    "modprobe": "kmod",
    "newuidmap": "uidmap",
    "nft": "nftables",
    "qemu-img": "qemu-utils",
    **{row.qemu: row.qemu_package for row in ARCHITECTURES.values()},
    "rsync": "rsync",
    "serf": "serf",
    "sg_persist": "sg3-utils",
    "shellcheck": "shellcheck",
    "socat": "socat",
    "sqv": "sqv",
    "ssh": "openssh-client",
    "sshd": "openssh-server",
    "syslinux": "syslinux",
    "tinyproxy": "tinyproxy-bin",
    "vde_switch": "vde-switch",
    "xorriso": "xorriso",
}

PATIENCE_S = 600.0  # for a program that answers at once: a safety net against one that hangs; on a busy machine it takes minutes, too
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# Put before a command: the kernel kills it when its parent dies, even by SIGKILL.
ENDING = ("setpriv", "--pdeathsig", "KILL", "--")
_KEPT = ("HOME", "TMPDIR", "SOURCE_DATE_EPOCH", "http_proxy", "https_proxy", "no_proxy")
_CLOSED = {"PATH": PATH, "LC_ALL": "C.UTF-8", "TZ": "UTC"}


def closed_environment(extra: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the environment that programs get: fixed values, a few variables of our own environment, and ``extra``."""
    inherited_variables = {name: os.environ[name] for name in _KEPT if name in os.environ}
    return {**inherited_variables, **_CLOSED, **(extra or {})}


def find_program(program: str) -> Path | None:
    """Return the path of ``program`` in PATH, a constant here, or None."""
    path = shutil.which(program, path=PATH)
    return Path(path) if path else None


def missing_program(program: str) -> Error:
    """Return the error for a program that is not installed; it names the Debian package."""
    package = PACKAGES.get(program, program)
    return Error(f"{program}: not found", hint=f"apt install {package}")


def format_command(argv: Argv) -> str:
    """Return ``argv`` as a line to paste into a shell."""
    return shlex.join(os.fspath(word) for word in argv)


def show_commands(*, verbose: bool = True) -> None:
    """Print on stderr each command line that runs from now on, if ``verbose`` or with OPENSSI_DEBUG=1 in the environment."""
    if (verbose or os.environ.get("OPENSSI_DEBUG", "0") not in ("", "0")) and not log.handlers:
        log.addHandler(logging.StreamHandler())
        log.setLevel(logging.DEBUG)


def run(
    argv: Argv,
    *,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    input: bytes | None = None,
    log_to: Path | None = None,
    timeout: float | None = None,
) -> None:
    """Run ``argv`` and wait for it; raises CommandError unless it exits with status 0.

    ``env`` is added to closed_environment(). With ``log_to`` both output streams are appended to that file, which the
    error names; otherwise stdout is dropped, and the error has the last line of stderr.
    """
    if log_to is None:
        _finish(argv, cwd=cwd, env=env, input=input, timeout=timeout)
        return
    log_to.parent.mkdir(parents=True, exist_ok=True)
    log_to.touch(mode=0o600)  # a program may print the password of a mirror or of a proxy
    with log_to.open("ab") as stream:
        stream.write(f"+ {redact_passwords(format_command(argv))}\n".encode())
        stream.flush()
        _finish(argv, cwd=cwd, env=env, input=input, timeout=timeout, stream=stream)


def output(
    argv: Argv,
    *,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    input: bytes | None = None,
    timeout: float | None = None,
) -> bytes:
    """Run ``argv`` and return its stdout; raises CommandError unless it exits with status 0."""
    return _finish(argv, cwd=cwd, env=env, input=input, timeout=timeout)


def run_status(
    argv: Argv,
    *,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    input: bytes | None = None,
    timeout: float | None = None,
) -> tuple[int, bytes, bytes]:
    """Run ``argv`` and return ``(exit status, stdout, stderr)``; raises Error only if it is missing or times out."""
    process = _start(argv, cwd=cwd, env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, stdin=_stdin(input))
    out, err = _wait(process, argv, input, timeout)
    return process.returncode, out, err


def start_program(
    argv: Argv,
    *,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    log_to: Path | None = None,
    pass_fds: Sequence[int] = (),
    stdin: int | None = None,
    stdout: int | None = None,
    in_our_session: bool = False,
) -> subprocess.Popen[bytes]:
    """Start ``argv`` in a session of its own and return the process; the caller ends it with stop_program().

    Both output streams go to the file ``log_to``, which is truncated, or to /dev/null, and stdin is /dev/null, unless
    ``stdin`` or ``stdout`` is a descriptor. With ``in_our_session`` it only gets a process group of its own.
    """
    stream: IO[bytes] | int = log_to.open("wb") if log_to else subprocess.DEVNULL
    try:
        return _start(
            argv, cwd=cwd, env=env, stdout=stream if stdout is None else stdout, stderr=stream, pass_fds=pass_fds,
            stdin=subprocess.DEVNULL if stdin is None else stdin, in_our_session=in_our_session,
        )  # fmt: skip
    finally:
        if not isinstance(stream, int):
            stream.close()


def run_interactive(argv: Argv, *, cwd: Path | None = None, has_input: bool = True) -> int:
    """Run ``argv`` on our terminal, with our whole environment and, if it ``has_input``, our stdin; return its exit status."""
    log.debug("+ %s", redact_passwords(format_command(argv)))
    try:
        return subprocess.run(
            list(argv), cwd=cwd, stdin=None if has_input else subprocess.DEVNULL, check=False
        ).returncode
    except FileNotFoundError:
        raise missing_program(os.fspath(argv[0])) from None


def run_prompting(argv: Argv, *, input: bytes) -> tuple[int, bytes, bytes]:
    """Run ``argv`` as run_status() does, but in our session and whole environment: it can ask for a password on /dev/tty."""
    log.debug("+ %s", redact_passwords(format_command(argv)))
    try:
        process = subprocess.run(list(argv), input=input, capture_output=True, check=False)
    except FileNotFoundError:
        raise missing_program(os.fspath(argv[0])) from None
    return process.returncode, process.stdout, process.stderr


def has_ended(process: Process, *, within: float) -> bool:
    """Wait up to ``within`` seconds for a process that start_program() returned; return True when it has ended."""
    try:
        process.wait(timeout=within)
    except subprocess.TimeoutExpired:
        return False
    return True


def stop_program(process: Process, *, grace: float = 5.0) -> None:
    """End a process of start_program() and its process group: SIGTERM, then SIGKILL after ``grace`` seconds."""
    for number in (signal.SIGTERM, signal.SIGKILL):
        if process.poll() is not None:
            return
        try:
            os.killpg(process.pid, number)
        except ProcessLookupError:
            pass
        has_ended(process, within=grace)


@contextmanager
def interrupted_by_signals() -> Iterator[None]:
    """Raise KeyboardInterrupt for SIGTERM and SIGHUP too during the block, so that started programs are ended.

    A signal that is ignored stays so: nohup(1) does that. SIGHUP counts once: a lost terminal sends it by the shell, and by the kernel.
    """

    def interrupt(number: int, _: object) -> None:
        if number == signal.SIGHUP:
            signal.signal(number, lambda *_: None)
        raise KeyboardInterrupt

    numbers = [number for number in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(number) != signal.SIG_IGN]
    before = {number: signal.signal(number, interrupt) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _stdin(input: bytes | None) -> int:
    return subprocess.DEVNULL if input is None else subprocess.PIPE


def _start(
    argv: Argv,
    *,
    cwd: Path | None,
    env: Mapping[str, str] | None,
    stdout: IO[bytes] | int,
    stderr: IO[bytes] | int,
    stdin: int = subprocess.DEVNULL,
    pass_fds: Sequence[int] = (),
    in_our_session: bool = False,
) -> subprocess.Popen[bytes]:
    log.debug("+ %s", redact_passwords(format_command(argv)))
    try:
        return subprocess.Popen(
            list(argv),
            cwd=cwd,
            env=closed_environment(env),
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            pass_fds=pass_fds,
            start_new_session=not in_our_session,
            process_group=0 if in_our_session else None,
        )
    except FileNotFoundError:
        if cwd is not None and not cwd.is_dir():
            raise Error(f"{cwd}: no such directory") from None
        raise missing_program(os.fspath(argv[0])) from None


def _wait(
    process: subprocess.Popen[bytes], argv: Argv, input: bytes | None, timeout: float | None
) -> tuple[bytes, bytes]:
    try:
        out, err = process.communicate(input, timeout)
    except subprocess.TimeoutExpired:
        stop_program(process)
        raise Error(f"{Path(argv[0]).name}: not finished after {timeout:g} s: {format_command(argv)}") from None
    except BaseException:
        stop_program(process)
        raise
    return out or b"", err or b""


def _finish(
    argv: Argv,
    *,
    cwd: Path | None,
    env: Mapping[str, str] | None,
    input: bytes | None,
    timeout: float | None,
    stream: IO[bytes] | None = None,
) -> bytes:
    process = _start(
        argv,
        cwd=cwd,
        env=env,
        stdout=stream if stream else subprocess.PIPE,
        stderr=subprocess.STDOUT if stream else subprocess.PIPE,
        stdin=_stdin(input),
    )
    out, err = _wait(process, argv, input, timeout)
    if process.returncode == 0:
        return out
    text = err.decode("utf-8", "replace").strip()
    last = text.splitlines()[-1] if text else ""
    how = f"killed by signal {-process.returncode}" if process.returncode < 0 else f"exit status {process.returncode}"
    where = f": see {stream.name}" if stream else f": {last}" if last else ""
    raise CommandError(f"{Path(argv[0]).name}: {how}{where}", status=process.returncode, stderr=text)
