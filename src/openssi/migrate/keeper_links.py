"""Home's connection to a keeper, which it starts as a transient unit in the slice of the job's user."""

from __future__ import annotations

import os
import queue
import secrets
import threading
from collections.abc import Callable
from typing import Any

from openssi.core import run
from openssi.core.errors import Error
from openssi.migrate import PROGRAMS, RUNTIME, frames, requests
from openssi.migrate.criu import Workplace
from openssi.migrate.frames import Connection, Frame


def keeper_command(home: int, pid: int, uid: int) -> list[str]:
    """Return the command that runs a keeper for the job ``pid`` of the node ``home`` and the user ``uid``."""
    name = f"job-{home}-{pid}-{secrets.token_hex(4)}"
    properties = {
        "Delegate": "yes",  # it freezes the job in a group of its own
        "DevicePolicy": "closed",  # CRIU opens files as root, by names that the user can change
        "ExecStopPost": PROGRAMS / "clean-up",
        "KillSignal": "SIGKILL",
        "OOMPolicy": "continue",
        "OOMScoreAdjust": "-500",
        "RuntimeDirectory": f"{RUNTIME.name}/{name}",
        "TasksMax": "infinity",  # as for a login
    }
    return [
        # sshd closes the keeper's input when systemd-run ends. That would give up after 25 s on a systemd that waits for the root.
        "env", "SYSTEMD_BUS_TIMEOUT=120",
        "systemd-run", "--quiet", "--pipe", "--collect", f"--unit=openssi-{name}", f"--slice=user-{uid}.slice",
        f"--description=Process {pid} of node {home}",
        *(f"--property={key}={value}" for key, value in properties.items()),
        str(PROGRAMS / "keep-job"),
    ]  # fmt: skip


class KeeperLink:
    """A keeper on ``node``, started by ``argv``. ``listen`` gets the link with each frame that is no answer, and None at its end."""

    def __init__(
        self, workplace: Workplace, node: int, argv: list[str], listen: Callable[[KeeperLink, Frame | None], None]
    ) -> None:
        self.node = node
        self.has_ended = False
        self._log = workplace.directory / f"node{node}.log"
        (source, own_sink), (self._source, sink) = os.pipe(), os.pipe()
        self._process = run.start_program(argv, stdin=source, stdout=sink, log_to=self._log)
        os.close(source)
        os.close(sink)
        self._connection = Connection(self._source, own_sink)
        self._answers: queue.SimpleQueue[Frame | None] = queue.SimpleQueue()
        self.send = self._connection.send
        threading.Thread(target=self._listen, args=(listen,), daemon=True).start()

    def ask(self, method: str, **arguments: Any) -> Any:
        """Return the result of a method of the keeper; Error if it fails, or the keeper has gone."""
        self.send(requests.pack_request(method, **arguments))
        if answer := self._answers.get():
            return requests.read_answer(answer)
        self._answers.put(None)
        raise Error(self.describe_loss())

    def describe_loss(self) -> str:
        """Return why the connection has ended."""
        lines = self._log.read_text(errors="replace").splitlines()
        return f"the connection to node {self.node} has ended{f': {lines[-1].strip()}' if lines else ''}"

    def close(self) -> None:
        """End the keeper, and any copy of the job that it has."""
        self._connection.close_sink()

    def _listen(self, listen: Callable[[KeeperLink, Frame | None], None]) -> None:
        for frame in self._connection:
            if frame.kind in (frames.ANSWER, frames.REFUSAL):
                self._answers.put(frame)
            else:
                listen(self, frame)
        self.close()
        self._process.wait()
        os.close(self._source)
        self.has_ended = True
        self._answers.put(None)
        listen(self, None)
