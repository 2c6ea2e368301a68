"""The reports of ports between the nodes."""

from __future__ import annotations

from openssi.core.network.listening_sockets import Port
from openssi.cvip.open_ports import OpenPorts, PortReports, decode_ports


class Datagrams:
    """Takes what a node sends."""

    def __init__(self) -> None:
        self.sent: list[OpenPorts] = []
        self.last = b""

    def send(self, datagram: bytes) -> None:
        """Keep the ports of the datagram."""
        self.sent.append(decode_ports(datagram))
        self.last = datagram

    def receive(self) -> tuple[int, bytes]:
        """Return the last datagram, as that of node 1."""
        return 1, self.last


def test_a_change_and_the_end_are_reported_several_times_since_datagrams_get_lost() -> None:
    datagrams, reports = Datagrams(), PortReports(1)
    http = OpenPorts({Port("tcp", 80)})
    assert [reports.report_ports(datagrams, http, 0) for _ in range(3)] == [True, False, False]  # type: ignore[arg-type]
    reports.report_end(datagrams)  # type: ignore[arg-type]
    assert datagrams.sent == [http] * 3 + [OpenPorts()] * 3


def test_new_settings_that_one_node_has_seen_are_a_change_for_the_others() -> None:
    datagrams, one, two = Datagrams(), PortReports(1), PortReports(2)
    changes = []
    for settings in (1, 1, 2):
        one.report_ports(datagrams, OpenPorts(), settings)  # type: ignore[arg-type]
        changes.append(two.receive_report(datagrams))  # type: ignore[arg-type]
    assert changes == [True, False, True]
    two.forget_report(1)
    assert not two.recent_reports()
