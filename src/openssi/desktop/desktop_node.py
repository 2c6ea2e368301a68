"""A node's daemon for desktops: it reports its own, hears those of the others, and keeps the routes for HAProxy.

Every node does the same, so one that becomes the director has the routes already. A report counts until membership declares its node
dead, however old it is: while the root filesystem is away, all daemons stand still.
"""

from __future__ import annotations

import contextlib
import select
import time
from collections.abc import Callable
from functools import partial

from openssi.cluster.config import configuration
from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.node_datagrams import NodeDatagrams
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.network.listening_sockets import Port, list_open_ports
from openssi.cvip import port_weights
from openssi.cvip.followed_file import FollowedFile
from openssi.desktop import haproxy, running
from openssi.desktop.routes import plan_routes

_PERIOD_S = 2.0
_PATIENCE_S = 30.0  # after a boot, for a node that is UP and reports nothing


class DesktopNode:
    """The daemon of node ``number``; ``say`` gets a line for each fault."""

    def __init__(self, cluster: configuration.Cluster, number: int, say: Callable[[str], None]) -> None:
        self._root = root = cluster.root
        self._number, self._say = number, say
        self._cluster = FollowedFile(
            root / configuration.TABLE, partial(configuration.load_cluster, root), cluster, say
        )
        self._settings = FollowedFile(
            root / port_weights.FILE, partial(port_weights.read_cvip_settings, root), port_weights.CvipSettings(), say
        )
        self._members = FollowedFile(
            root / serf.MEMBERS, partial(serf.read_members, root), dict[int, serf.Member](), say
        )
        self._reports = running.read_reports(root)
        self._complete_from = time.monotonic() + _PATIENCE_S
        self._proxy = haproxy.Proxy(root)
        self._fault = ""

    def serve(self) -> None:
        """Serve until an exception ends this."""
        while True:
            with NodeDatagrams(self._cluster.content, self._number) as datagrams:
                while not self._cluster.follow(opening=True):
                    self._report(datagrams)
                    self._follow()
                    self._listen(datagrams)

    def _report(self, datagrams: NodeDatagrams) -> None:
        ports = list_open_ports(self._cluster.content.node(self._number).ip, "tcp")
        serves, has_proxy = (Port("tcp", port) in ports for port in (haproxy.XRDP_PORT, haproxy.PORT))
        report = running.DesktopReport(serves, running.list_desktops(self._root), has_proxy)
        self._reports[self._number] = report
        datagrams.send(running.encode_report(report))

    def _listen(self, datagrams: NodeDatagrams) -> None:
        end = time.monotonic() + _PERIOD_S
        while (rest := end - time.monotonic()) > 0 and select.select([datagrams], [], [], rest)[0]:
            if (received := datagrams.receive()) and received[0] != self._number:
                with contextlib.suppress(ValueError):
                    self._reports[received[0]] = running.decode_report(received[1])

    def _follow(self) -> None:
        """Save the reports of the living nodes, and the routes once they lack no node's desktops."""
        self._members.follow()
        self._settings.follow(opening=True)
        states = {number: member.state for number, member in self._members.content.items()}
        self._reports = {n: report for n, report in self._reports.items() if states.get(n) in serf.LIVING}
        if states and all(number in self._reports for number, state in states.items() if state == serf.UP):
            self._complete_from = 0.0
        if time.monotonic() < self._complete_from:
            return
        leaving = [number for number, state in states.items() if state in (serf.SHUTDOWN, serf.GOINGDOWN)]
        addresses = {node.number: node.ip for node in self._cluster.content.nodes}
        loads = load_figures.read_loads(self._root)
        try:
            self._proxy.follow(
                plan_routes(self._reports, addresses, loads, [*leaving, *self._settings.content.drained])
            )
            self._fault = ""
        except Error as problem:
            if str(problem) != self._fault:
                self._fault = str(problem)
                self._say(self._fault)
        files.write_file(self._root / running.FILE, running.format_reports(self._reports), durable=False)
