"""Who serves which port, and how it is shown."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from support.cluster.commands import run_command

from openssi.cluster.membership.load_figures import Load
from openssi.core.network.listening_sockets import Port
from openssi.cvip import cvip_state, original_settings, port_weights
from openssi.cvip.cvip_state import CvipState, Share, plan_pools
from openssi.cvip.open_ports import decode_ports, encode_ports
from openssi.cvip.port_weights import CvipSettings, PortWeight

HTTP, DNS = Port("tcp", 80), Port("udp", 53)
STATE = CvipState("192.0.2.100", 1, {HTTP: {1: 1, 2: 2, 3: 0}, DNS: {2: 1}})


def test_a_pool_has_the_nodes_that_listen_and_drained_ones_without_weight() -> None:
    settings = CvipSettings((3,), (PortWeight(53, 80), PortWeight(80, 80, 4, (2,))))
    reported = {
        1: frozenset([HTTP, DNS, Port("tcp", 22)]),
        2: frozenset([HTTP]),
        3: frozenset([HTTP]),
        4: frozenset([HTTP]),
    }
    assert plan_pools(settings, reported, leaving=[4]) == {HTTP: {1: 1, 2: 4, 3: 0, 4: 0}, DNS: {1: 1}}


def test_a_silent_node_gets_no_new_connections_unless_nobody_else_is_left() -> None:
    settings = CvipSettings((), (PortWeight(53, 80),))
    reported = {1: frozenset([HTTP]), 2: frozenset([HTTP, DNS]), 3: frozenset([DNS])}
    assert plan_pools(settings, reported, [], silent=[2, 3]) == {HTTP: {1: 1, 2: 0}, DNS: {2: 1, 3: 1}}


@pytest.mark.parametrize(
    ("averages", "weights"),
    [([2, 0, 0.4], [1, 32, 8]), ([6, 3, 4.2], [1, 32, 8]), ([20, 21, 21], [32, 32, 32]), ([50], [1, 1, 1])],
)
def test_the_quietest_node_that_serves_gets_most_connections(averages: list[float], weights: list[int]) -> None:
    settings = CvipSettings((4,), (PortWeight(53, 80, by_load=True),))
    figures = [*enumerate(averages, 1), (4, 0.0)]
    loads = {node: Load(node, load, 1, 1, 1024, 512, 60, "6.12", 100) for node, load in figures}
    pools = plan_pools(settings, dict.fromkeys(range(1, 5), frozenset([HTTP, DNS])), [], loads=loads)
    assert pools == {HTTP: dict(enumerate([*weights, 0], 1)), DNS: {1: 1, 2: 1, 3: 1, 4: 0}}


def test_a_report_says_what_was_reported_and_a_load_is_none() -> None:
    ports = frozenset([HTTP, DNS])
    assert decode_ports(encode_ports(ports)) == ports
    newer = encode_ports(ports).replace(b"{", b'{"sctp": ["any"], ')
    assert decode_ports(newer) == ports
    for datagram in (
        b'{"number": 1, "load": 0.1}',
        b'{"tcp": [0], "udp": []}',
        b'{"tcp": "80", "udp": []}',
        b"[" * 5000,
        b"",
    ):
        with pytest.raises(ValueError):
            decode_ports(datagram)


def test_the_state_is_shown_and_read_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    (tmp_path / cvip_state.FILE).parent.mkdir(parents=True)
    (tmp_path / cvip_state.FILE).write_text(cvip_state.format_state(STATE))
    assert cvip_state.read_cvip_state(tmp_path) == STATE
    assert run_command("cluster", ["--cvip"], monkeypatch) == 0
    assert capsys.readouterr().out.splitlines() == [
        "CVIP 192.0.2.100: node 1 distributes",
        "  tcp/80     node 1 (weight 1), 2 (weight 2), 3 (drained)",
        "  udp/53     node 2",
    ]
    assert run_command("cluster", ["--cvip", "--json"], monkeypatch) == 0
    assert json.loads(capsys.readouterr().out)["services"][1] == {"protocol": "udp", "port": 53, "nodes": {"2": 1}}
    settings = tmp_path / port_weights.FILE
    settings.parent.mkdir(parents=True)
    settings.write_text("drained = [2\n")
    assert run_command("cluster", ["--cvip"], monkeypatch) == 1
    assert "cvip.toml" in capsys.readouterr().err


def test_the_address_of_the_old_configuration_is_named_while_it_is_another(tmp_path: Path) -> None:
    (tmp_path / "etc").mkdir()
    (tmp_path / original_settings.FILE).write_text(
        "<cvips><routing>DR</routing><cvip><ip_addr>192.0.2.100</ip_addr></cvip></cvips>"
    )
    assert original_settings.original_lines(tmp_path, "192.0.2.100") == []
    (line,) = original_settings.original_lines(tmp_path, None)
    assert line.startswith('/etc/cvip.conf: 192.0.2.100 is not served: put cvip = "192.0.2.100" into')


def test_the_kernel_s_table_has_the_same_places_whoever_serves() -> None:
    http, addresses = Port("tcp", 80), {4: "d", 3: "c", 2: "b", 1: "a"}
    settings = CvipSettings((), (PortWeight(80, 80, 2), PortWeight(80, 80, 0, (4,))))
    shares = cvip_state.plan_shares(settings, {http: {3: 2}}, addresses)
    assert list(shares[http].items()) == [("a", Share(0, 2)), ("b", Share(0, 2)), ("c", Share(2, 2))]
    # the kernel would not find the few places of the one that serves
    heavy = settings.with_rule(PortWeight(80, 80, 1000, (1,)))
    assert cvip_state.plan_shares(heavy, {http: {3: 2}}, addresses) == {http: {"c": Share(2, 2)}}
