"""The side of a move that the job leaves: its home at the first move, its keeper at later ones."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from openssi.cluster.config import configuration
from openssi.cluster.loadlevel import program_table
from openssi.core.errors import Error
from openssi.migrate import admission, criu
from openssi.migrate.holdings import TERMINAL, Stream
from openssi.migrate.processes import Process
from openssi.migrate.verdict import Verdict, judge_job

CGROUPS = Path("/sys/fs/cgroup")
_ROOT = Path("/")
_TITLE = 200  # characters of a command line that a placeholder shows


@dataclass(frozen=True)
class Task:
    """A process of a job, or, without a name, a further thread."""

    number: int
    name: str = ""
    title: str = ""


def list_local_directories() -> list[str]:
    """Return the directories that this node has for itself."""
    return program_table.list_local_directories(_ROOT, configuration.load_cluster(_ROOT).init_node.number)


def list_members(group: Path) -> list[int]:
    """Return the processes in the control group ``group``."""
    return [int(word) for word in (group / "cgroup.procs").read_text().split()]


class Departure:
    """The job ``pid`` of the user ``uid`` on the node ``node``; while it moves it is frozen in the control group ``group``.

    ``streams`` returns those of a job that has a keeper. The public methods are requests of home, and return JSON.
    """

    def __init__(
        self,
        workplace: criu.Workplace,
        node: int,
        pid: int,
        uid: int,
        group: Path,
        streams: Callable[[], list[Stream] | None] = lambda: None,
    ) -> None:
        self._workplace, self._node, self._pid, self._uid = workplace, node, pid, uid
        self._group, self._streams = group, streams
        self._began = Process(pid).field("starttime")
        self._local: list[str] = []
        self._shipment: criu.Shipment | None = None
        self._images, self._console = Path(), ""

    def explain(self) -> dict[str, Any]:
        """Return all reasons for which the job cannot move, and its open directories, which tie it to some nodes."""
        self._local = list_local_directories()
        verdict = self._judge()
        return {"reasons": verdict.reasons, "directories": sorted(verdict.holdings.directories)}

    def survey(self) -> dict[str, Any]:
        """Return the job's Needs; Error if it cannot move. The job is not touched."""
        self._local = list_local_directories()
        verdict = self._judge()
        verdict.require_movable()
        needs = admission.measure_needs(verdict)
        for stream in verdict.holdings.streams:
            if stream.kind == TERMINAL and not stream.name.startswith("/dev/pts/"):
                self._console = criu.name_console(verdict.tree[0].path / f"fd/{stream.channel}")
        admission.require_memory(needs.memory, 0, self._node)
        return asdict(needs)

    def connect(self, address: str, images: str, ahead: bool) -> dict[str, Any]:
        """Do all that can be done while the job runs: reach ``images`` on the node with ``address``, and send its memory ``ahead``."""
        criu.probe_kernel(self._workplace)
        self._shipment = criu.Shipment(self._workplace, address, images)
        self._images = self._workplace.make_images()
        if ahead:
            self._require_same_process()
            self._shipment.send(directory := criu.dump_ahead(self._workplace, self._pid, self._images))
            for pages in directory.glob("pages-*.img"):  # the next checkpoint reads only their list
                os.truncate(pages, 0)
        return {}

    def dump(self) -> dict[str, Any]:
        """Freeze the job, judge it again, and send its checkpoint; return what its copy must be compared with."""
        assert self._shipment
        self._require_same_process()
        self._group.mkdir(exist_ok=True)
        directory = criu.dump_job(self._workplace, self._pid, self._images, self._group, self._console)
        verdict = self._judge()
        verdict.require_movable()
        for link in verdict.holdings.written:  # the other node reads them from the server
            fd = os.open(link, os.O_RDONLY)
            try:
                os.fsync(fd)
            finally:
                os.close(fd)
        self._shipment.send(directory)
        self._shipment.finish()
        first = verdict.tree[0]
        tasks = [Task(process.pid, process.name or "?", process.title[:_TITLE]) for process in verdict.tree]
        tasks += [Task(thread) for process in verdict.tree for thread in process.threads if thread != process.pid]
        return {
            "needs": asdict(admission.measure_needs(verdict)),
            "files": verdict.holdings.files,
            "streams": [asdict(stream) for stream in verdict.holdings.streams],
            "tasks": [asdict(task) for task in tasks],
            "gid": int(first.status["Gid"].split()[0]),
            "console": self._console,
            "foreground": first.field("tpgid"),
        }

    def resume(self) -> dict[str, Any]:
        """Let the job run on here."""
        with suppress(FileNotFoundError):
            (self._group / "cgroup.freeze").write_text("0")
        if self._shipment:
            self._shipment.cancel()
        self._workplace.remove_images()
        return {}

    def _require_same_process(self) -> None:
        """CRIU takes a number, which may have been given to another process."""
        with suppress(FileNotFoundError, ProcessLookupError):
            if Process(self._pid).field("starttime") == self._began:
                return
        raise Error("it has ended")

    def _judge(self) -> Verdict:
        try:
            verdict = judge_job(self._pid, self._uid, self._local, self._streams())
        except (FileNotFoundError, ProcessLookupError):
            raise Error("it has ended") from None
        self._require_same_process()
        if self._group.exists() and not verdict.reasons:
            for orphan in set(list_members(self._group)) - {process.pid for process in verdict.tree}:
                with suppress(OSError):
                    if Process(orphan).field("ppid") not in list_members(self._group):  # else it is just new
                        verdict.reasons.append(f"{Process(orphan).label} has lost its parent, and would be left behind")
        return verdict
