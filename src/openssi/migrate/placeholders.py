"""The numbers of a job's processes and threads on the node that gave them out: held, so that they name nothing else, and open to signals."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from itertools import chain, takewhile
from pathlib import Path

from openssi.cluster.processes import pid_ranges
from openssi.core import files, run
from openssi.migrate import PROGRAMS, frames
from openssi.migrate.criu import Workplace
from openssi.migrate.departure import Task
from openssi.migrate.frames import Frame
from openssi.migrate.processes import Process, list_children

AWAY = Path("/", pid_ranges.AWAY)  # PID is a link to a line "NODE HOME JOB", which ends with our unit


class Placeholders:
    """The placeholders on this node for the job ``job`` of the node ``home``; ``forward`` gets a frame for each signal to one."""

    def __init__(self, workplace: Workplace, home: int, job: int, forward: Callable[[Frame], None]) -> None:
        self._line = workplace.directory / "away"
        self._home, self._job, self._forward = home, job, forward
        self._holder = 0  # the process that is their parent
        self._processes: set[int] = set()
        self.numbers: set[int] = set()

    def announce(self, node: int) -> None:
        """Let ps and where_pid know that the job runs on ``node``."""
        files.write_file(self._line, f"{node} {self._home} {self._job}\n", durable=False)

    def publish(self, number: int) -> None:
        """Mark the process ``number`` of this node as standing for one of the job."""
        AWAY.mkdir(exist_ok=True)
        files.replace_symlink(self._line, AWAY / str(number))

    def withdraw(self, number: int) -> None:
        """Remove that mark."""
        (AWAY / str(number)).unlink(missing_ok=True)

    def hold(self, tasks: Sequence[Task], uid: int, gid: int) -> None:
        """Take the numbers of ``tasks``, which were killed here, for the user ``uid``."""
        if not tasks:
            return
        words = [word for task in tasks for word in (str(task.number), task.name, task.title)]
        source, sink = os.pipe()
        self._holder = run.start_program([PROGRAMS / "placeholders", str(uid), str(gid), *words], stdout=sink).pid
        os.close(sink)
        lines = os.fdopen(source)
        early = list(takewhile("0 0\n".__ne__, lines))
        self._processes = self._list_living()
        self.numbers = {task.number for task in tasks}
        for number in self._processes:
            self.publish(number)
        threading.Thread(target=self._listen, args=(chain(early, lines),), daemon=True).start()

    def release(self, numbers: Collection[int]) -> None:
        """Give up those of ``numbers`` that are held here: they have ended."""
        self.numbers -= set(numbers)
        for number in self._processes & set(numbers):
            self._processes.discard(number)
            self.withdraw(number)
            with suppress(OSError):
                if number in self._list_living():
                    os.kill(number, signal.SIGKILL)

    def _list_living(self) -> set[int]:
        return {child.pid for child in list_children(Process(self._holder))}

    def _listen(self, lines: Iterable[str]) -> None:
        for line in lines:
            number, received = map(int, line.split())
            if number in self._processes:
                self._forward(Frame(frames.SIGNAL, received, frames.TARGET.pack(number, frames.PROCESS)))
