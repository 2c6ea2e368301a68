"""A node's part in serving the CVIP: it reports its ports, places the address, and on the director keeps the kernel's table."""

from __future__ import annotations

import contextlib
import select
import socket
import time
from collections.abc import Callable, Collection, Mapping
from functools import partial
from pathlib import Path
from typing import Generic, TypeVar

from openssi.cluster import configuration, load_figures, membership, service_address
from openssi.cluster.node_datagrams import NodeDatagrams
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.listening_sockets import first_client_port, list_open_ports
from openssi.core.network_links import list_links
from openssi.cvip import cvip_address, cvip_state, open_ports, port_weights, virtual_server
from openssi.cvip.server_pings import ServerPings

_LOOK_S = 0.1  # a look at the sockets takes a fraction of a millisecond
_DIRECTOR_LOOK_S = 0.05  # it pings the others, too
_FULL_LOOK_S = 1.0  # for loads, nodes that are silent, and rules that somebody else has changed
_LONGEST_PAUSE_S = 2.0  # others take a node for silent after open_ports.STALE_S
_RELOAD_S = 10.0
_TAKEOVER_S = 30.0  # in which every node's daemon has the root again, and reports
_ANNOUNCED_S = (1.0, 5.0, 30.0)  # after a move, again: a switch may have missed the first one
_LAST_SETTINGS = "run/ssi/cvip.toml"  # without a fault: a daemon that starts has them while there is one
_Content = TypeVar("_Content")


class FollowedFile(Generic[_Content]):
    """A file that is read again when it has changed; while it is faulty, its last good content counts."""

    def __init__(self, path: Path, read: Callable[[], _Content], first: _Content, say: Callable[[str], None]) -> None:
        self._path, self._read, self._say = path, read, say
        self._seen: tuple[int, int, int] | None = None
        self._fault = ""
        self.content = first

    def follow(self) -> bool:
        """Read the file if it is another one than the last time, and return True then."""
        if self._identify() in (None, self._seen):
            return False
        self.read_again()
        return True

    def _identify(self) -> tuple[int, int, int] | None:
        try:
            status = self._path.stat()
        except OSError:
            return None
        return status.st_ino, status.st_mtime_ns, status.st_size

    def read_again(self) -> None:
        """Read the content again; print an error in it once."""
        self._seen = self._identify()
        try:
            self.content = self._read()
            self._fault = ""
        except Error as problem:
            if str(problem) != self._fault:
                self._fault = str(problem)
                self._say(self._fault)


class CvipNode:
    """This node's part in serving the CVIP ``address``; ``say`` gets a line for each event."""

    def __init__(self, cluster: configuration.Cluster, number: int, address: str, say: Callable[[str], None]) -> None:
        self._root = root = cluster.root
        self._number, self._address, self._say = number, address, say
        # It changes when another node takes the root over.
        self._cluster = FollowedFile(root / configuration.INITNODE, self._read_cluster, cluster, say)
        self._settings = FollowedFile(root / port_weights.FILE, self._read_settings, _last_settings(root), say)
        self._members = FollowedFile(
            root / membership.MEMBERS, partial(membership.read_members, root), dict[int, membership.Member](), say
        )
        self._reports = open_ports.PortReports(number)
        self._pings = ServerPings()
        self._silent: frozenset[str] = frozenset()
        self._state: cvip_state.CvipState | None = None
        self._director = 0
        self._card: str | None = ""  # in the CVIP's network
        self._connected = False  # that card: clients get their answers through it
        self._directs = False  # the kernel has the table
        self._full_look_due = time.monotonic()
        # From then on the director does without nodes that are up and have reported nothing.
        self._silence_counts = time.monotonic() + open_ports.STALE_S
        self._director_due = 0.0
        self._announcements: list[float] = []

    def serve(self) -> None:
        """Serve until an exception ends this. The configuration is read again every ten seconds."""
        with service_address.watch_addresses() as changes:
            while True:
                self._cluster.read_again()
                cluster = self._cluster.content
                cvip_address.set_arp_options(self._root)
                self._place_address()
                end = time.monotonic() + _RELOAD_S
                with NodeDatagrams(cluster, self._number) as datagrams:
                    while time.monotonic() < end and not self._cluster.follow():
                        began = time.process_time()
                        changed = [
                            self._settings.follow(),  # before the report: it has the balanced ports alone
                            self._members.follow(),
                            self._reports.report_ports(datagrams, self._balanced_ports()),
                            self._ping_servers(cluster),
                        ]
                        if any(changed) or time.monotonic() >= self._full_look_due:
                            self._follow(cluster)
                        pause = choose_pause(time.process_time() - began, directs=self._director == self._number)
                        self._listen(cluster, datagrams, changes, pause)

    def _read_cluster(self) -> configuration.Cluster:
        cluster = configuration.load_cluster(self._root)
        director = cvip_state.director_number(cluster)
        if self._director and director == self._number != self._director:
            self._silence_counts = time.monotonic() + _TAKEOVER_S
        self._director = director
        return cluster

    def _read_settings(self) -> port_weights.CvipSettings:
        settings = port_weights.read_cvip_settings(self._root)
        files.write_if_changed(self._root / _LAST_SETTINGS, settings.text)
        return settings

    def _balanced_ports(self) -> open_ports.OpenPorts:
        """Return the ports of the CVIP that this node serves."""
        if not self._connected:
            return open_ports.OpenPorts()
        balances, first = self._settings.content.balances, first_client_port()
        return open_ports.OpenPorts(
            port for port in list_open_ports(self._address) if balances(port, self._number, first)
        )

    def _ping_servers(self, cluster: configuration.Cluster) -> bool:
        """On the director ask the other nodes that serve whether they live; return True if others than before are silent."""
        before, servers = self._silent, set[int]()
        if self._state and self._state.director == self._number:
            servers = {number for pool in self._state.pools.values() for number in pool} - {self._number}
        self._silent = self._pings.ping_servers([node.ip for node in cluster.nodes if node.number in servers])
        return self._silent != before

    def withdraw(self) -> None:
        """Remove the address and the table from this node, once the director knows that it serves no port any more."""
        with contextlib.suppress(Error, OSError), NodeDatagrams(self._cluster.content, self._number) as datagrams:
            self._reports.report_end(datagrams)
        for command in cvip_address.placing_commands(self._address, None, list_links()):
            run.run(command, timeout=run.PATIENCE_S)
        virtual_server.update_table(self._root, self._address, {}, ())
        (self._root / cvip_state.FILE).unlink(missing_ok=True)

    def _listen(
        self, cluster: configuration.Cluster, datagrams: NodeDatagrams, changes: socket.socket, seconds: float
    ) -> None:
        """Follow the reports of other nodes and the changes of cards for ``seconds``."""
        due = time.monotonic() + seconds
        news = [datagrams.fileno(), changes.fileno()]
        while (seconds_left := due - time.monotonic()) > 0:
            ready = select.select(news, [], [], seconds_left)[0]
            if changes.fileno() in ready:
                service_address.wait_for_change(changes)
                self._place_address()
            if datagrams.fileno() in ready and self._reports.receive_report(datagrams):
                self._follow(cluster)

    def _follow(self, cluster: configuration.Cluster) -> None:
        """Save the pools if they have changed, and make the kernel follow them."""
        self._settings.read_again()  # to open a file is to see its changes; NFS may answer stat from its cache for a minute
        now = time.monotonic()
        # It has waited for the root, as all others have: their last reports are old.
        if now > self._full_look_due + open_ports.STALE_S / 2:
            self._silence_counts = now + _TAKEOVER_S
        self._full_look_due = now + _FULL_LOOK_S
        states = {number: member.state for number, member in self._members.content.items()}
        reports = self._reports.recent_reports()
        living_reports = {
            node.number: reports[node.number]
            for node in cluster.nodes
            if node.number in reports and states.get(node.number) != membership.DOWN
        }
        leaving = [
            number for number in living_reports if states.get(number) in (membership.SHUTDOWN, membership.GOINGDOWN)
        ]
        silent = [node.number for node in cluster.nodes if node.ip in self._silent]
        settings = self._settings.content
        loads = load_figures.read_loads(self._root) if any(rule.by_load for rule in settings.ports) else {}
        served = cvip_state.plan_pools(settings, living_reports, leaving, silent, loads)
        present = cvip_state.CvipState(self._address, self._director, served)
        if present != self._state:
            files.write_file(self._root / cvip_state.FILE, cvip_state.format_state(present), durable=False)
            self._state = present
        ready = self._director != self._number or self._has_heard_all(states, living_reports)
        if ready and now >= self._director_due:
            try:
                self._direct(cluster, present, [number for number, word in states.items() if word == membership.DOWN])
            except Error as problem:
                self._say(str(problem))
                self._director_due = now + _RELOAD_S
        if self._announcements and self._card and now >= self._announcements[0]:
            self._announcements.pop(0)
            service_address.announce_address(self._card, self._address)

    def _has_heard_all(self, states: Mapping[int, str], living: Collection[int]) -> bool:
        """Return True once each node that is up has reported its ports, or has had the time to.

        A director that starts with fewer servers than before would break open connections.
        """
        if time.monotonic() >= self._silence_counts:
            return True
        return bool(states) and all(number in living for number, word in states.items() if word == membership.UP)

    def _direct(self, cluster: configuration.Cluster, present: cvip_state.CvipState, dead: Collection[int]) -> None:
        """On the director make the kernel's table follow the pools; on a node that was the director remove it."""
        directs = present.director == self._number
        addresses = {node.number: node.ip for node in cluster.nodes}
        servers = {
            port: {addresses[number]: weight for number, weight in pool.items()} for port, pool in present.pools.items()
        }
        if directs and not self._directs:
            virtual_server.set_options(self._root)
        # A node that is only silent keeps its open connections.
        reachable = [address for number, address in addresses.items() if number not in dead]
        virtual_server.update_table(self._root, self._address, *((servers, reachable) if directs else ({}, ())))
        if directs != self._directs:
            self._directs = directs
            self._place_address()

    def _place_address(self) -> None:
        """Put the address on this node's card in its network, on the director, and on the loopback interface elsewhere.

        The director gets it once the kernel has the table: until then its own programs would refuse the other nodes' connections.
        """
        links = list_links()
        card = cvip_address.find_outside_card(self._address, links)
        if card != self._card:
            self._say(
                f"{self._address}: in the network of {card}" if card else f"{self._address}: no card in its network"
            )
        self._card = card
        self._connected = any(link.connected for link in links if link.name == card)
        if not self._directs and self._director == self._number:
            return
        place = card if self._directs or card is None else cvip_address.LOOPBACK
        commands = cvip_address.placing_commands(self._address, place, links)
        try:
            for command in commands:
                run.run(command, timeout=run.PATIENCE_S)
            if commands and self._directs and card:
                service_address.announce_address(card, self._address)
                self._announcements = [time.monotonic() + delay for delay in _ANNOUNCED_S]
        except (Error, OSError) as problem:
            self._say(f"{card}: {problem}")  # it was renamed or removed at this moment; that is the next change


def choose_pause(look_s: float, *, directs: bool) -> float:
    """Return the seconds until the next look at the sockets, after one that took ``look_s`` seconds of the processor.

    The daemon has priority over sshd and the membership: on a slow node it pauses 19 times as long as it looks, up to a limit.
    """
    return min(max(19 * look_s, _DIRECTOR_LOOK_S if directs else _LOOK_S), _LONGEST_PAUSE_S)


def _last_settings(root: Path) -> port_weights.CvipSettings:
    """Return the last settings without a fault since the node has booted, empty ones if there are none."""
    try:
        return port_weights.read_cvip_settings(root, _LAST_SETTINGS)
    except Error:
        return port_weights.CvipSettings()  # written by another version
