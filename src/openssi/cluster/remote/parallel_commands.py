"""Commands on many nodes at once: ClusterShell starts onnode for each, and reads what they print as it comes."""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from ClusterShell.Event import EventHandler

from openssi.cluster.remote import remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.core import run

if TYPE_CHECKING:
    from ClusterShell.Worker.Exec import ExecWorker

FAN_OUT = 64
_KILL_S = 5  # after the time limit, for an onnode that does not end by itself
_STOPPED = (124, 137)  # the exit statuses of timeout(1)

# Called with the number of the node, the line without its newline, and True for a line of stderr.
Hear = Callable[[int, bytes, bool], None]


class _Collector(EventHandler):  # type: ignore[misc]  # ClusterShell has no types
    """Collects lines and exit status of each node, and passes the lines on."""

    def __init__(self, hear: Hear | None) -> None:
        super().__init__()
        self.hear = hear
        self.lines: dict[int, list[bytes]] = {}
        self.statuses: dict[int, int] = {}

    def ev_read(self, worker: ExecWorker, node: str, sname: str, msg: bytes) -> None:
        """Take a line of a node; with a hearer the lines of stderr are only passed on."""
        errors = sname == worker.SNAME_STDERR
        if not errors:
            self.lines.setdefault(int(node), []).append(msg + b"\n")
        if self.hear:
            self.hear(int(node), msg, errors)

    def ev_hup(self, worker: ExecWorker, node: str, rc: int) -> None:
        """Take the exit status of a node."""
        self.statuses[int(node)] = rc


def run_on_nodes(
    numbers: Iterable[int], argv: Sequence[str], *, timeout: float | None = None, hear: Hear | None = None
) -> list[NodeResult]:
    """Run ``argv`` on the nodes ``numbers``, at most 64 at a time, and return the results sorted by number.

    The output has stdout and stderr in the order written; with ``hear``, which gets each line at once, stdout alone. The
    status is UNREACHED when a node can't be reached, or when the command is stopped after ``timeout`` seconds.
    """
    ordered = sorted(set(numbers))
    if not ordered:
        return []
    # Imported here: they bring ssl, http, email and xml along, which daemons and most commands would load for nothing.
    from ClusterShell.NodeSet import NodeSet
    from ClusterShell.Task import task_self
    from ClusterShell.Worker.Exec import ExecWorker

    collector = _Collector(hear)
    task = task_self()
    task.set_info("fanout", FAN_OUT)
    line = onnode_line(argv, timeout)
    run.log.debug("+ %s", line)
    nodes = NodeSet(f"[{','.join(map(str, ordered))}]")
    worker = ExecWorker(nodes, handler=collector, command=line, stderr=hear is not None)
    task.schedule(worker)
    worker.set_write_eof()
    task.resume()
    results = []
    for number in ordered:
        status = collector.statuses.get(number, remote_commands.UNREACHED)
        stopped = timeout is not None and status in _STOPPED
        output = b"".join(collector.lines.get(number, []))
        results.append(NodeResult(number, remote_commands.UNREACHED if stopped else status, output))
    return results


def onnode_line(argv: Sequence[str], timeout: float | None = None) -> str:
    """Return the shell line that runs ``argv`` by onnode; ClusterShell puts the node's number in the place of ``%h``."""
    # The quotes part each % from the word after it: ClusterShell looks for %hosts before it reads %% as one.
    words = " ".join(shlex.quote(word).replace("%", "%%''") for word in argv)
    limit = "" if timeout is None else f"timeout --kill-after={_KILL_S} {timeout:g} "
    return f"{'OPENSSI_NO_X11=1 ' if 'DISPLAY' in os.environ else ''}exec {limit}{remote_commands.ONNODE} %h {words}"
