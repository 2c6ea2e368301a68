"""When the daemon of the CVIP looks at the sockets: at those of TCP after the kernel's event, at those of UDP several times a second."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator

from openssi.core.network import listen_events
from openssi.core.network.listening_sockets import list_open_ports
from openssi.cvip.open_ports import OpenPorts

_LOOK_S = 0.15
_BETWEEN_EVENTS_S = 0.1  # each change is work for all nodes
_SLOW_LOOK_S = 2.0  # for what no event has announced, such as a socket that was not yet in the kernel's table
_SETTLE_S = 0.01  # the event comes before that
_LONGEST_PAUSE_S = 2.0  # others take a node for silent after open_ports.STALE_S


def choose_pause(work_s: float, usual_s: float) -> float:
    """Return the seconds until work is repeated that took ``work_s`` seconds of the processor: ``usual_s``, or more on a slow node.

    The daemon has priority over sshd and other services: it pauses 19 times as long as it works, up to a limit.
    """
    return min(max(19 * work_s, usual_s), _LONGEST_PAUSE_S)


class SocketLooks:
    """The ports that are open for ``address``; ``events`` is a descriptor of listen_events, or None: then each look is at TCP, too.

    The caller calls look() from the time ``due`` on, and hasten() when one of ``descriptors`` can be read.
    """

    def __init__(self, address: str, events: int | None) -> None:
        self._address, self._events = address, events
        self._tcp = OpenPorts()
        self._tcp_due = self._earliest = 0.0
        self.due = 0.0
        self.descriptors: list[int] = []

    def hasten(self) -> None:
        """Look soon; but however many events a user makes, the pauses stay long against the looks."""
        if self._events is not None and listen_events.take_events(self._events):
            self._tcp_due = 0.0
            self.due = max(time.monotonic() + _SETTLE_S, self._earliest)
            self.descriptors = []  # later events wait, and cause the next look

    @contextlib.contextmanager
    def look(self) -> Iterator[OpenPorts]:
        """Yield the ports; the work of the block counts for the pause, too."""
        began, hastened = time.process_time(), not self._tcp_due
        if self._events is None or time.monotonic() >= self._tcp_due:
            self._tcp = list_open_ports(self._address, "tcp")
            self._tcp_due = time.monotonic() + _SLOW_LOOK_S
        yield self._tcp | list_open_ports(self._address, "udp")
        work_s, now = time.process_time() - began, time.monotonic()
        self.due = now + choose_pause(work_s, _LOOK_S)
        if hastened:
            self._earliest = now + choose_pause(work_s, _BETWEEN_EVENTS_S)
        self.descriptors = [] if self._events is None else [self._events]
