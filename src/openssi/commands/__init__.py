"""The commands of the packages: each module has ``main(argv) -> int``; /usr/bin and /usr/sbin hold stubs that call it."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from openssi.core.errors import Error, file_error

Main = Callable[[Sequence[str]], int]
_START_PROGRAMS = ("fast", "onall", "migrate", "keep-job", "serve-home", "hold-desktop")
_NO_CLUSTER = "is it installed, and is this a cluster? ssi-create makes one"


def root_directory() -> Path:
    """Return the root that commands work on: ``/``, or ``$OPENSSI_ROOT`` for another tree."""
    return Path(os.environ.get("OPENSSI_ROOT", "/"))


def print_warning(line: str) -> None:
    """Print ``line`` as a warning, on standard error."""
    print(f"warning: {line}", file=sys.stderr)


def call_main(main: Main, name: str) -> int:
    """Run ``main`` on the arguments of this process and return the exit status.

    0 done, 1 failed (one line on stderr), 2 usage (argparse), 130 interrupted. With OPENSSI_DEBUG=1 the commands that are
    run are printed. A bug keeps its traceback; an OSError that names a file is the machine's state, not a bug.
    """
    if os.environ.get("OPENSSI_DEBUG", "0") not in ("", "0"):
        from openssi.core import run  # imports subprocess and logging, which quick commands need not load

        run.show_commands(verbose=False)
    with _umask_of(name):
        return _report_errors(main, name)


@contextmanager
def _umask_of(name: str) -> Iterator[None]:
    """Give what a command makes the same modes under any umask; a program that it starts for the user keeps his."""
    if name in _START_PROGRAMS:
        yield
        return
    before = os.umask(0o022)
    try:
        yield
    finally:
        os.umask(before)


def _report_errors(main: Main, name: str) -> int:
    try:
        return main(sys.argv[1:])
    except Error as error:
        print(f"{name}: error: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print(f"{name}: interrupted", file=sys.stderr)
        return 130
    except BrokenPipeError:
        # The reader (head, less) has seen enough; nothing more may be written at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 141
    except OSError as error:
        if error.filename is None:
            raise
        hint = _NO_CLUSTER if error.errno == errno.ENOENT else ""
        print(f"{name}: error: {file_error(error, hint)}", file=sys.stderr)
        return 1
