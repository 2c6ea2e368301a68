"""The commands behind the keys. They are the ones that a user would type, and run with his rights."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Sequence
from pathlib import Path

from openssi.cluster.processes import pid_ranges
from openssi.core import run
from openssi.core.errors import Error
from openssi.top.process_scan import BusyProcess
from openssi.top.snapshot import Snapshot

_PACKAGES = {"migrate": "openssi-migrate"}


def address_process(snapshot: Snapshot, process: BusyProcess, words: Sequence[str]) -> list[str]:
    """Return the command ``words`` with the PID of ``process``; by way of onnode where that number means another process here."""
    ranged = {node.number for node in snapshot.nodes if node.load and node.load.has_pid_range}
    leads_there = pid_ranges.node_of_pid(process.pid) == process.home and ranged >= {snapshot.own, process.home}
    way = [] if process.home == snapshot.own or leads_there else ["onnode", str(process.home)]
    return [*way, *words, str(process.pid)]


def start_command(argv: Sequence[str], report: Callable[[str], None]) -> None:
    """Run ``argv`` in a thread, which gives ``report`` the result in one line. The command outlives ssi-top."""
    threading.Thread(target=lambda: report(run_command(argv)), daemon=True).start()


def run_command(argv: Sequence[str]) -> str:
    """Run ``argv``, and return the last line that it prints, or else how it has ended."""
    path = f"{os.environ.get('PATH', run.PATH)}:{run.PATH}"  # a user's lacks /usr/sbin
    try:
        # In /, since onnode needs the caller's directory on the other node.
        status, out, err = run.run_status(argv, cwd=Path("/"), env={**os.environ, "PATH": path})
    except Error as problem:
        return f"{argv[0]}: not found (apt install {_PACKAGES[argv[0]]})" if argv[0] in _PACKAGES else str(problem)
    except OSError as problem:
        return f"{argv[0]}: {problem.strerror}"
    lines = ((err or out) if status else (out or err)).decode(errors="replace").strip().splitlines()
    if not lines:
        return f"{run.format_command(argv)}: {f'exit status {status}' if status else 'done'}"
    return lines[-1] if len(lines) == 1 else f"(last of {len(lines)} lines) {lines[-1]}"
