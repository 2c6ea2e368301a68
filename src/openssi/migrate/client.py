"""Finding a job's home, and asking it."""

from __future__ import annotations

import socket
from dataclasses import dataclass
from typing import Any

from openssi.core.errors import Error
from openssi.migrate import RUNTIME, requests
from openssi.migrate.frames import Connection
from openssi.migrate.placeholders import AWAY
from openssi.migrate.processes import Process


@dataclass(frozen=True)
class Job:
    """The job whose first process is ``pid``; it began on the node ``home``, and runs on ``node``."""

    pid: int
    home: int
    node: int


def find_job(pid: int, own: int) -> Job:
    """Return the job that begins with the process ``pid`` of this node, ``own``; OSError if there is none, Error for a part of a moved job."""
    try:
        node, home, first = map(int, (AWAY / str(pid)).read_text().split())
        number = pid
    except FileNotFoundError:
        process = Process(pid)
        number = int(process.status["NSpid"].split()[-1]) if process.job else pid
        node, (home, first) = own, process.job or (own, pid)
    if number != first:
        raise Error(f"process {pid} is part of job {first}, which moves as a whole", hint=f"name {first}")
    return Job(first, home, node)


def ask_home(pid: int, method: str, **arguments: Any) -> Any:
    """Return the result of a request about the job ``pid``, whose home is this node; Error if it is refused."""
    link = AWAY / str(pid)
    path = (link.resolve().parent if link.exists() else RUNTIME) / "socket"
    with socket.socket(socket.AF_UNIX) as door:
        try:
            door.connect(str(path))
        except (FileNotFoundError, ConnectionRefusedError):
            raise Error("this node takes no requests", hint="systemctl start openssi-migrate.socket") from None
        connection = Connection(door.fileno(), door.fileno())
        connection.send(requests.pack_request(method, pid=pid, **arguments))
        if not (answer := connection.receive()):
            raise Error("the service has given no answer", hint="see journalctl -u 'openssi-migrate*'")
    return requests.read_answer(answer)
