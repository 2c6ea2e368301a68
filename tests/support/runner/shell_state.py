"""What a process inherits from the caller's shell, made the same for every run: signals, umask, terminal, locale and time zone."""

from __future__ import annotations

import locale
import os
import signal
import sys
import time

_FIXED = {"LANG": "C.UTF-8", "TZ": "UTC", "TERM": "xterm"}
_SIZE = ("COLUMNS", "LINES")
_COLOUR = ("NO_COLOR", "FORCE_COLOR", "CLICOLOR", "CLICOLOR_FORCE", "COLORTERM", "PY_COLORS", "PYTHON_COLORS")
_TERMINAL = (*_SIZE, *_COLOUR, "TTY_COMPATIBLE", "TTY_INTERACTIVE")
_LANGUAGE = ("LANGUAGE", "PYTHONIOENCODING", "PYTHONUTF8", "PYTHONCOERCECLOCALE")


def reset_environment() -> None:
    """Give this process and its children umask 022, C.UTF-8, UTC, and a terminal of which no variable tells size or colours.

    An interpreter that has started with another encoding of file names cannot change it, and starts again.
    """
    os.umask(0o022)
    for name in (*_TERMINAL, *_LANGUAGE, *(name for name in os.environ if name.startswith("LC_"))):
        os.environ.pop(name, None)
        os.unsetenv(name)  # readline exports the terminal's size behind the back of os.environ
    os.environ.update(_FIXED)
    locale.setlocale(locale.LC_CTYPE, _FIXED["LANG"])
    time.tzset()
    if sys.getfilesystemencoding() != "utf-8":
        os.execv(sys.executable, sys.orig_argv)


def reset_signals() -> None:
    """Let no signal be blocked or ignored, here and in children; but under nohup(1) this process still outlives its terminal."""
    if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:
        signal.signal(signal.SIGHUP, _outlive)  # unlike SIG_IGN, a handler does not pass through exec
        os.register_at_fork(after_in_child=_end_with_the_terminal)
    for number in signal.valid_signals() - {signal.SIGPIPE, signal.SIGXFSZ}:  # Python itself ignores these two
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())


def _outlive(*_: object) -> None:
    pass


def _end_with_the_terminal() -> None:
    if signal.getsignal(signal.SIGHUP) is _outlive:
        signal.signal(signal.SIGHUP, signal.SIG_DFL)
