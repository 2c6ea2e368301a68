"""What the root filesystem knows, read by a thread that may hang for as long as that is away."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.loadlevel import moves
from openssi.cluster.membership import load_figures, serf
from openssi.core.errors import Error, file_error
from openssi.cvip import port_weights
from openssi.top import events
from openssi.top.events import Event

_MOVES = "var/lib/openssi/moves"
_NAMES_S = 60.0  # a node can be renamed without a change of the table


@dataclass(frozen=True)
class RootFacts:
    """``names`` has every node of the table; ``server`` serves the root; ``problem`` is why the others may be out of date."""

    name: str = ""
    names: Mapping[int, str] = field(default_factory=dict)
    server: int | None = None
    drained: frozenset[int] = frozenset()
    recorded: Mapping[int, serf.Transition] = field(default_factory=dict)
    events: tuple[Event, ...] = ()
    problem: str = ""


class RootReader:
    """Keeps ``facts`` fresh once it is started, and calls ``changed`` for new ones; ``has_read`` is set after the first try."""

    def __init__(self, root: Path, changed: Callable[[], None] = lambda: None) -> None:
        self._root, self._changed = root, changed
        self.facts = RootFacts()
        self.has_read = threading.Event()
        self._since: float | None = None  # the start of the reading that goes on
        self._stamps: dict[str, object] = {}
        self._events: dict[str, list[Event]] = {events.TAKEOVER: []}

    def start(self, *, keeps_code: bool) -> None:
        """Start the thread; if it ``keeps_code``, it also reads this program's libraries into memory."""
        threading.Thread(target=self._run, args=(keeps_code,), daemon=True).start()

    def measure_wait(self) -> float:
        """Return the seconds for which the root filesystem has kept the thread waiting."""
        since = self._since
        return 0.0 if since is None else time.monotonic() - since

    def refresh(self) -> None:
        """Read what has changed. A faulty file leaves the facts as they were, and becomes their ``problem``."""
        before, self._since = self.facts, time.monotonic()
        try:
            os.statvfs(self._root)  # no cache answers this
            self._read_table()
            self._read_history()
            self.facts = replace(self.facts, problem="")
        except (Error, OSError) as problem:
            self.facts = replace(
                self.facts, problem=str(file_error(problem) if isinstance(problem, OSError) else problem)
            )
            self._stamps.clear()
        self._since = None
        self.has_read.set()
        if self.facts != before:
            self._changed()

    def _run(self, keeps_code: bool) -> None:
        self.refresh()
        if keeps_code:
            _read_own_code()
        while True:
            time.sleep(load_figures.PERIOD_S)
            self.refresh()

    def _read_table(self) -> None:
        if self._has_changed(configuration.TABLE, time.monotonic() // _NAMES_S):
            self._cluster = configuration.load_cluster(self._root)
            self.facts = replace(self.facts, name=self._cluster.name, names=self._cluster.names)
        if self._has_changed(port_weights.FILE):
            self.facts = replace(self.facts, drained=frozenset(port_weights.read_cvip_settings(self._root).drained))
        # follow-root writes that file on the node that has taken the root: nothing else about a takeover is open to users.
        if (
            self._has_changed(configuration.INITNODE)
            and (server := self._cluster.init_node.number) != self.facts.server
        ):
            if len(self._cluster.root_capable) > 1:
                when = (self._root / configuration.INITNODE).stat().st_mtime
                self._events[events.TAKEOVER].append(events.describe_takeover(when, server, self.facts.server))
            self.facts = replace(self.facts, server=server)

    def _read_history(self) -> None:
        if self._has_changed(serf.HISTORY, self.facts.names):
            history = serf.read_history(self._root)
            self._events[events.NODEUP] = events.list_node_events(history, self.facts.names)
            self.facts = replace(self.facts, recorded=serf.latest_transitions(history))
        if self._has_changed(_MOVES):
            self._events[events.MOVE] = list(map(events.describe_move, moves.read_moves(self._root)[-events.KEPT :]))
        merged = sorted((event for some in self._events.values() for event in some), key=lambda event: event.when)
        self.facts = replace(self.facts, events=tuple(merged[-events.KEPT :]))

    def _has_changed(self, path: str, beside: object = None) -> bool:
        """Return True if the file or ``beside`` differs from the last call. It is opened: NFS answers stat() from its cache."""
        stamp: object = (beside,)
        with suppress(FileNotFoundError):
            descriptor = os.open(self._root / path, os.O_RDONLY)
            status = os.fstat(descriptor)
            os.close(descriptor)
            stamp = (beside, status.st_ino, status.st_mtime_ns, status.st_size)
        before, self._stamps[path] = self._stamps.get(path), stamp
        return stamp != before


def _read_own_code() -> None:
    """Bring the interpreter and its libraries into the page cache: a page that is first needed while the root is away stops all threads."""
    with suppress(OSError):
        mappings = [line.split(maxsplit=5) for line in Path("/proc/self/maps").read_bytes().splitlines()]
        for path in {words[5] for words in mappings if len(words) == 6 and b"x" in words[1]}:
            with suppress(OSError), Path(os.fsdecode(path)).open("rb", buffering=0) as stream:
                while stream.read(2**18):
                    pass
