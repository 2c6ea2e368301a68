"""The kernel's table, and the rules that change it."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from openssi.core.network.listening_sockets import Port
from openssi.cvip.cvip_state import Share
from openssi.cvip.virtual_server import RealServer, parse_table, plan_rules, set_options

CVIP = "10.0.0.100"
HTTP, DNS = Port("tcp", 80), Port("udp", 53)
BOTH = ["10.0.0.2", "10.0.0.3"]
# as Linux 6.12 prints it
TEXT = """IP Virtual Server version 1.2.1 (size=4096)
Prot LocalAddress:Port Scheduler Flags
  -> RemoteAddress:Port Forward Weight ActiveConn InActConn
TCP  0A000064:0050 mh \x20
  -> 0A000003:0050      Route   1      7          0         \x20
  -> 0A000002:0050      Route   2      0          12        \x20
FWM  00000001 rr \x20
  -> 0A000004:0000      Masq    1      0          0         \x20
TCP  [2001:0db8:0000:0000:0000:0000:0000:0064]:0050 rr \x20
  -> [2001:0db8:0000:0000:0000:0000:0000:0002]:0050      Route   1      0          0
UDP  0A000064:0035 mh ops
  -> 0A000002:0035      Route   1      0          0         \x20
TCP  C0000201:0050 rr \x20
  -> 0A000002:0050      Masq    1      0          0         \x20
TCP  0A000064:0801 rr \x20
  -> A9FECC02:0801      Route   1      0          0         \x20
"""
TABLE = {HTTP: {"10.0.0.3": RealServer(1, 7), "10.0.0.2": RealServer(2)}, DNS: {"10.0.0.2": RealServer(1)}}


def test_the_table_has_the_services_of_the_cvip_alone_and_not_its_nfs_server() -> None:
    assert parse_table(TEXT, CVIP) == TABLE


def test_a_new_port_gets_a_service_with_places_for_who_does_not_serve_and_a_table_that_is_right_no_rule() -> None:
    shares = {HTTP: {"10.0.0.2": Share(1, 1), "10.0.0.3": Share(0, 4)}}
    assert plan_rules(CVIP, {}, shares, BOTH, {}) == [
        "-A -t 10.0.0.100:80 -s mh -b mh-port,mh-fallback",
        "-a -t 10.0.0.100:80 -r 10.0.0.2:80 -g -w 1",
        "-a -t 10.0.0.100:80 -r 10.0.0.3:80 -g -w 4",
        "-e -t 10.0.0.100:80 -r 10.0.0.3:80 -g -w 0",
    ]
    shares = {HTTP: {"10.0.0.3": Share(1, 1), "10.0.0.2": Share(2, 1)}, DNS: {"10.0.0.2": Share(1, 1)}}
    assert plan_rules(CVIP, TABLE, shares, BOTH, {}) == []


def test_a_server_without_a_share_keeps_its_open_connections_while_it_lives() -> None:
    assert plan_rules(CVIP, TABLE, {HTTP: {"10.0.0.2": Share(1, 1)}}, BOTH, {}) == [
        "-e -t 10.0.0.100:80 -r 10.0.0.2:80 -g -w 1",
        "-e -t 10.0.0.100:80 -r 10.0.0.3:80 -g -w 0",
        "-D -u 10.0.0.100:53",
    ]


def test_a_dead_server_is_removed_only_to_end_its_connections() -> None:
    table = {HTTP: {"10.0.0.2": RealServer(0), "10.0.0.3": RealServer(0, 7)}}
    shares = {HTTP: dict.fromkeys(BOTH, Share(0, 1))}
    assert plan_rules(CVIP, table, shares, [], shares) == ["-d -t 10.0.0.100:80 -r 10.0.0.3:80"]


def test_a_service_goes_with_its_last_server() -> None:
    assert plan_rules(CVIP, TABLE, {}, [], {}) == ["-D -t 10.0.0.100:80", "-D -u 10.0.0.100:53"]
    assert plan_rules(CVIP, TABLE, {}, ["10.0.0.3"], {})[:2] == [
        "-e -t 10.0.0.100:80 -r 10.0.0.3:80 -g -w 0",
        "-d -t 10.0.0.100:80 -r 10.0.0.2:80",
    ]


def test_the_places_of_a_server_that_does_not_serve_follow_a_new_weight() -> None:
    old, new = ({HTTP: {"10.0.0.2": Share(0, weight)}} for weight in (1, 9))
    assert plan_rules(CVIP, {HTTP: {"10.0.0.2": RealServer(0)}}, new, BOTH, old) == [
        "-e -t 10.0.0.100:80 -r 10.0.0.2:80 -g -w 9",
        "-e -t 10.0.0.100:80 -r 10.0.0.2:80 -g -w 0",
    ]


def test_the_kernel_drops_entries_long_before_memory_is_used_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("openssi.core.run.run", lambda *_, **__: None)
    options = tmp_path / "proc/sys/net/ipv4/vs"
    options.mkdir(parents=True)
    set_options(tmp_path)
    assert (options / "drop_entry").read_text() == "1"
    assert int((options / "amemthresh").read_text()) == os.sysconf("SC_PHYS_PAGES") // 2
