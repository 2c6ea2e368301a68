"""A process before its first move: judged and checkpointed by its home, and then turned into the stand-in."""

from __future__ import annotations

import os
import secrets
from contextlib import suppress
from pathlib import Path
from typing import Any

from openssi.core import run
from openssi.core.errors import Error
from openssi.migrate import PROGRAMS
from openssi.migrate.criu import Workplace
from openssi.migrate.departure import CGROUPS, Departure, list_members
from openssi.migrate.processes import Process


class Original:
    """The process ``pid`` of the user ``uid`` on the node ``node``. It takes the same requests as a keeper."""

    def __init__(self, workplace: Workplace, node: int, pid: int, uid: int) -> None:
        self.node = node
        self._workplace, self._pid = workplace, pid
        self._origin = CGROUPS / Process(pid).cgroup[1:]
        self._group = self._origin / f"openssi-held-{secrets.token_hex(4)}"
        self._departure = Departure(workplace, node, pid, uid, self._group)

    def ask(self, method: str, **arguments: Any) -> Any:
        """Return the result of a method of Departure."""
        if method == "dump":  # clean-up thaws it if we die
            (self._workplace.directory / "held").symlink_to(self._group)
        result = getattr(self._departure, method)(**arguments)
        if method == "resume":
            self._release()
        return result

    def become_stand_in(self, socket: Path) -> None:
        """Make the frozen process the stand-in, which connects to ``socket``, and kill its descendants; after an Error it is as before."""
        process = Process(self._pid)
        words = [f"{PROGRAMS}/stand-in", process.title[:4000], f"NAME={process.name}", f"HOME={socket}"]
        argv = self._workplace.sheltered(PROGRAMS / "become", str(self._pid), self._origin / "cgroup.procs", *words)
        status, _, complaint = run.run_status(argv)
        if status:
            raise Error(f"it cannot become its stand-in: {os.fsdecode(complaint).strip()}")
        (self._group / "cgroup.kill").write_text("1")
        self._workplace.remove_images()

    def remove_group(self) -> None:
        """Remove the control group in which the job was frozen; clean-up does so if processes are still ending."""
        with suppress(OSError):
            self._group.rmdir()
            (self._workplace.directory / "held").unlink()

    def _release(self) -> None:
        with suppress(OSError):
            for pid in list_members(self._group):
                (self._origin / "cgroup.procs").write_text(str(pid))
        self.remove_group()
