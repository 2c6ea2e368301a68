"""A node's part in serving the CVIP: it reports its ports, places the address, and on the director keeps the kernel's table."""

from __future__ import annotations

import contextlib
import select
import socket
import time
from collections.abc import Callable, Collection, Mapping
from functools import partial
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.node_datagrams import NodeDatagrams
from openssi.cluster.nfsroot import service_address
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.network import listen_events
from openssi.core.network.listening_sockets import first_client_port
from openssi.core.network.network_links import list_links
from openssi.cvip import cvip_address, cvip_state, open_ports, port_weights, virtual_server
from openssi.cvip.conntrack_rules import ConntrackRules
from openssi.cvip.followed_file import FollowedFile
from openssi.cvip.server_pings import ServerPings
from openssi.cvip.socket_looks import SocketLooks, choose_pause

_PING_S = 0.05
_FULL_LOOK_S = 1.0  # for loads, nodes that are silent, and rules that somebody else has changed
_RELOAD_S = 10.0
_TAKEOVER_S = 30.0  # in which every node's daemon has the root again, and reports
_ANNOUNCED_S = (1.0, 5.0, 30.0)  # after a move, again: a switch may have missed the first one
_LAST_SETTINGS = "run/ssi/cvip.toml"  # without a fault: a daemon that starts has them while there is one


class CvipNode:
    """This node's part in serving the CVIP ``address``; ``say`` gets a line for each event."""

    def __init__(self, cluster: configuration.Cluster, number: int, address: str, say: Callable[[str], None]) -> None:
        self._root = root = cluster.root
        self._number, self._address, self._say = number, address, say
        # It changes when another node takes the root over.
        self._cluster = FollowedFile(root / configuration.INITNODE, self._read_cluster, cluster, say)
        self._settings = FollowedFile(root / port_weights.FILE, self._read_settings, _last_settings(root), say)
        self._members = FollowedFile(
            root / serf.MEMBERS, partial(serf.read_members, root), dict[int, serf.Member](), say
        )
        self._reports = open_ports.PortReports(number)
        self._settings_seen = 0
        self._first_client_port = first_client_port()
        self._conntrack_rules = ConntrackRules(address, say)
        self._pings = ServerPings()
        self._ping_due = 0.0
        self._servers: list[str] = []  # whom the director pings
        self._silent: frozenset[str] = frozenset()
        self._state: cvip_state.CvipState | None = None
        self._director = 0
        self._card: str | None = ""  # in the CVIP's network
        self._connected = False  # that card: clients get their answers through it
        self._directs = False  # the kernel has the table
        self._shares: cvip_state.Shares = {}  # of which it was made
        self._full_look_due = self._last_full_look = time.monotonic()
        # From then on the director does without nodes that are up and have reported nothing.
        self._silence_counts = time.monotonic() + open_ports.STALE_S
        self._director_due = 0.0
        self._announcements: list[float] = []

    def serve(self) -> None:
        """Serve until an exception ends this. The configuration is read again every ten seconds."""
        with service_address.watch_addresses() as changes, contextlib.ExitStack() as stack:
            try:
                events = stack.enter_context(listen_events.watch_listens(self._root, f"openssi_cvip_{self._number}"))
            except OSError as problem:
                self._say(f"{problem.filename}: {problem.strerror}: TCP ports are found by polling the sockets")
                events = None
            looks = SocketLooks(self._address, events)
            while True:
                self._cluster.read_again()
                cvip_address.set_arp_options(self._root)
                self._place_address()
                self._conntrack_rules.keep(wanted=self._directs)
                with NodeDatagrams(self._cluster.content, self._number) as datagrams:
                    self._serve_cluster(self._cluster.content, datagrams, changes, looks)

    def _serve_cluster(
        self, cluster: configuration.Cluster, datagrams: NodeDatagrams, changes: socket.socket, looks: SocketLooks
    ) -> None:
        """Serve until it is time to read the configuration again."""
        end, changed = time.monotonic() + _RELOAD_S, True
        while (now := time.monotonic()) < end:
            due = min(looks.due, self._ping_due) if self._servers else looks.due
            news = [datagrams.fileno(), changes.fileno(), *looks.descriptors]
            ready = select.select(news, [], [], 0 if changed else max(0.0, due - now))[0]
            if changes.fileno() in ready:
                service_address.wait_for_change(changes)
                self._place_address()
            if set(ready) & set(looks.descriptors):
                looks.hasten()
            changed |= datagrams.fileno() in ready and self._reports.receive_report(datagrams)
            if time.monotonic() >= looks.due:
                with looks.look() as ports:
                    if self._cluster.follow():
                        return
                    changed |= self._report(datagrams, ports)
            if self._servers and time.monotonic() >= self._ping_due:
                changed |= self._ping_servers()
            if changed or time.monotonic() >= self._full_look_due:
                began, changed = time.process_time(), False
                if self._cluster.follow(opening=True):  # or two nodes would direct after a move of the root
                    return
                self._follow(cluster)
                self._full_look_due = time.monotonic() + choose_pause(time.process_time() - began, _FULL_LOOK_S)

    def _read_cluster(self) -> configuration.Cluster:
        cluster = configuration.load_cluster(self._root)
        director = cvip_state.director_number(cluster)
        if self._director and director == self._number != self._director:
            self._silence_counts = time.monotonic() + _TAKEOVER_S
            self._reports.forget_report(self._director)  # it may be dead, and was never pinged from here
        self._director = director
        return cluster

    def _read_settings(self) -> port_weights.CvipSettings:
        settings = port_weights.read_cvip_settings(self._root)
        files.write_if_changed(self._root / _LAST_SETTINGS, settings.text)
        return settings

    def _report(self, datagrams: NodeDatagrams, ports: open_ports.OpenPorts) -> bool:
        """Report those of the open ``ports`` that this node serves at the CVIP; return True if they, or the members, have changed."""
        self._settings_seen += self._settings.follow()
        balances, first = self._settings.content.balances, self._first_client_port
        served = open_ports.OpenPorts(port for port in ports if self._connected and balances(port, self._number, first))
        return self._members.follow() | self._reports.report_ports(datagrams, served, self._settings_seen)

    def _ping_servers(self) -> bool:
        """Ask the other nodes that serve whether they live; return True if others than before are silent."""
        before, began = self._silent, time.process_time()
        self._silent = self._pings.ping_servers(self._servers)
        self._ping_due = time.monotonic() + choose_pause(time.process_time() - began, _PING_S)
        return self._silent != before

    def withdraw(self) -> None:
        """Remove the address and the table from this node, once the director knows that it serves no port any more."""
        with contextlib.suppress(Error, OSError), NodeDatagrams(self._cluster.content, self._number) as datagrams:
            self._reports.report_end(datagrams)
        for command in cvip_address.placing_commands(self._address, None, list_links()):
            run.run(command, timeout=run.PATIENCE_S)
        virtual_server.update_table(self._root, self._address, {}, (), {})
        self._conntrack_rules.keep(wanted=False)
        (self._root / cvip_state.FILE).unlink(missing_ok=True)

    def _follow(self, cluster: configuration.Cluster) -> None:
        """Save the pools if they have changed, and make the kernel follow them."""
        self._settings_seen += self._settings.follow(opening=True)
        self._first_client_port = first_client_port()
        now = time.monotonic()
        # It has waited for the root, as all others have: their last reports are old.
        if now > self._last_full_look + _FULL_LOOK_S + open_ports.STALE_S / 2:
            self._silence_counts = now + _TAKEOVER_S
        self._last_full_look = now
        states = {number: member.state for number, member in self._members.content.items()}
        reports = self._reports.recent_reports()
        living_reports = {
            node.number: reports[node.number]
            for node in cluster.nodes
            if node.number in reports and states.get(node.number) != serf.DOWN
        }
        leaving = [number for number in living_reports if states.get(number) in (serf.SHUTDOWN, serf.GOINGDOWN)]
        silent = [node.number for node in cluster.nodes if node.ip in self._silent]
        settings = self._settings.content
        loads = load_figures.read_loads(self._root) if any(rule.by_load for rule in settings.ports) else {}
        served = cvip_state.plan_pools(settings, living_reports, leaving, silent, loads)
        present = cvip_state.CvipState(self._address, self._director, served)
        if present != self._state:
            files.write_file(self._root / cvip_state.FILE, cvip_state.format_state(present), durable=False)
            self._state = present
        others = {number for pool in served.values() for number in pool} - {self._number}
        self._servers = [node.ip for node in cluster.nodes if node.number in others and self._director == self._number]
        if not self._servers:
            self._ping_servers()  # forgets the last ones
        ready = self._director != self._number or self._has_heard_all(states, living_reports)
        if ready and now >= self._director_due:
            try:
                self._direct(cluster, present, [number for number, word in states.items() if word == serf.DOWN])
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
        return bool(states) and all(number in living for number, word in states.items() if word == serf.UP)

    def _direct(self, cluster: configuration.Cluster, present: cvip_state.CvipState, dead: Collection[int]) -> None:
        """On the director make the kernel's table follow the pools; on a node that was the director remove it."""
        directs = present.director == self._number
        addresses = {node.number: node.ip for node in cluster.nodes}
        shares = cvip_state.plan_shares(self._settings.content, present.pools, addresses) if directs else {}
        if directs and not self._directs:
            virtual_server.set_options(self._root)
        # A node that is only silent keeps its open connections.
        reachable = [address for number, address in addresses.items() if directs and number not in dead]
        virtual_server.update_table(self._root, self._address, shares, reachable, self._shares)
        self._shares = shares
        if directs != self._directs:
            self._directs, self._announcements = directs, []
            self._place_address()
            self._conntrack_rules.keep(wanted=directs)

    def _place_address(self) -> None:
        """Put the address on this node's card in its network, on the director, and on the loopback interface elsewhere.

        The director gets it once the kernel has the table: until then its own programs would refuse the other nodes' connections.
        """
        links = list_links()
        card = cvip_address.find_outside_card(self._address, links)
        if card != self._card:
            self._say(
                f"{self._address}: in the network of {card}"
                if card
                else f"{self._address}: no interface in its network"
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
                cvip_address.accept_answers(self._root, card)
        except (Error, OSError) as problem:
            self._say(f"{card}: {problem}")  # it was renamed or removed at this moment; that is the next change


def _last_settings(root: Path) -> port_weights.CvipSettings:
    """Return the last settings without a fault since the node has booted, empty ones if there are none."""
    try:
        return port_weights.read_cvip_settings(root, _LAST_SETTINGS)
    except Error:
        return port_weights.CvipSettings()  # written by another version
