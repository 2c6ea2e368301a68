"""A desktop from its login to its end: it starts only as its user's one desktop, and tells him what to do otherwise."""

from __future__ import annotations

import contextlib
import os
import pwd
import signal
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.membership import serf
from openssi.core import run
from openssi.core.errors import Error
from openssi.desktop import running
from openssi.desktop.desktop_lock import DesktopLock, Holder

_LOOK_S = 5.0  # between two looks at the record and the idle time
_LETTING_GO_S = 60.0  # for a desktop that was told to end
_DIALOG_S = 300
_END_IT = 2  # the exit status of xmessage for that button
_SERVERS = (b"Xorg", b"xrdp-chansrv")
_BROWSERS = (".config/chromium", ".config/google-chrome")


def run_desktop(root: Path, command: Sequence[str], *, on_screen: bool) -> int:
    """Run ``command`` as this user's desktop and return its exit status; 1 if he has another one and keeps it."""
    with contextlib.suppress(PermissionError):  # it leads its session already
        os.setpgid(0, 0)
    signal.signal(signal.SIGTERM, _end_desktop)
    account = pwd.getpwuid(os.getuid())
    home = Path(account.pw_dir)
    try:
        lock = DesktopLock(home, configuration.this_node_number(root) or 0, on_screen=on_screen)
    except OSError as problem:
        _show(
            f"No desktop can start: {problem.filename}: {problem.strerror}.\nAsk your administrator.", "Close:0"
        ).wait()
        return 1
    last = lock.read_holder()
    if not lock.acquire() and not _wait_for_lock(lock, explain_refusal(root, account.pw_name, last, lock.own)):
        return 1
    lock.claim()
    if last and last.host != lock.own.host:
        _unlock_browsers(home, last.host)
    mark = None
    with contextlib.suppress(OSError):  # it runs all the same, and is found by chance
        mark = running.mark_desktop(root, on_screen=on_screen)
    threading.Thread(target=_watch, args=(lock, lock.read_holder(), mark), daemon=True).start()
    return run.run_interactive(command)


def explain_refusal(root: Path, user: str, holder: Holder | None, own: Holder) -> str:
    """Return the text for a ``user`` whose desktop ``holder`` runs elsewhere than this login, ``own``."""
    ending = "Or end that desktop and start a new one here: its unsaved work is lost."
    if holder is None:
        return f"Another login of {user} is starting a desktop. Connect again.\n{ending}"
    where = f"node {holder.node} ({holder.host})"
    if not _is_living(root, holder.node):
        return f"Your desktop ran on {where}, which is down.\nA new one starts in a few seconds, with the files that you saved."
    if holder.on_screen:
        return f"Your desktop is on the screen of {where}. Log out there first.\n{ending}"
    if holder.node == own.node and not own.on_screen:
        return f"Your desktop on {where} cannot be reached: xrdp has been restarted.\n{ending.replace('Or end', 'End')}"
    return f"Your desktop runs on {where}.\nTo reach it, enter the user name {user} in your RDP client before you connect.\n{ending}"


def _is_living(root: Path, node: int) -> bool:
    try:
        member = serf.read_members(root).get(node)
    except Error:
        return True
    return member is not None and member.state in serf.LIVING


def _show(text: str, buttons: str) -> run.Process:
    words = [
        "xmessage",
        "-center",
        "-font",
        "10x20",
        "-timeout",
        str(_DIALOG_S),
        "-buttons",
        buttons,
        "-default",
        "Close",
    ]
    return run.start_program([*words, text], env=os.environ, in_our_session=True)


def _wait_for_lock(lock: DesktopLock, text: str) -> bool:
    """Show ``text`` until the lock is free or the user has decided; return True if this desktop is to start."""
    dialog = _show(text, f"Close:0,End that desktop:{_END_IT}")
    try:
        while not run.has_ended(dialog, within=1):
            if lock.acquire():
                return True
    finally:
        run.stop_program(dialog)
    if dialog.returncode != _END_IT:
        return False
    lock.claim()
    end = time.monotonic() + _LETTING_GO_S
    while not lock.acquire():
        if time.monotonic() > end:
            lock.replace()
            break
        time.sleep(0.5)
    return True


def _unlock_browsers(home: Path, host: str) -> None:
    """Remove the locks that Chromium has left from the last desktop, on ``host``: it does not start beside another host's."""
    for profile in _BROWSERS:
        with contextlib.suppress(OSError):
            link = home / profile / "SingletonLock"
            if str(link.readlink()).rpartition("-")[0] == host:
                link.unlink()


def _watch(lock: DesktopLock, record: Holder | None, mark: int | None) -> None:
    """Keep the time of ``mark`` at the last input, and end the desktop when ``record`` has been replaced."""
    while True:
        time.sleep(_LOOK_S)
        if lock.read_holder() not in (None, record):
            os.kill(os.getpid(), signal.SIGTERM)
        with contextlib.suppress(OSError, Error, ValueError):
            if lock.is_removed():
                lock.replace()
                record = lock.read_holder()
            if mark is not None:
                last_input = (
                    time.time() - int(run.output(["xprintidle"], env=os.environ, timeout=run.PATIENCE_S)) / 1000
                )
                os.utime(mark, (last_input, last_input))


def _end_desktop(*_: object) -> None:
    """End this process, the desktop's, and xrdp's servers of this display: after a restart of xrdp nobody else would."""
    display = os.fsencode(f"DISPLAY={os.environ.get('DISPLAY', '').partition('.')[0]}")
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            is_server = process.stat().st_uid == os.getuid() and (process / "comm").read_bytes().strip() in _SERVERS
            if is_server and any(
                word.partition(b".")[0] == display for word in (process / "environ").read_bytes().split(b"\0")
            ):
                os.kill(int(process.name), signal.SIGTERM)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    os.killpg(0, signal.SIGTERM)
