"""The problems that ssi-status names: of nodes, and of the cluster virtual IP."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster.clusters import EARTH

from openssi.cluster.config import configuration
from openssi.cluster.membership import serf
from openssi.cluster.membership.cluster_view import ClusterView, observe_cluster
from openssi.cluster.membership.load_figures import Load, decode_load, encode_load
from openssi.cluster.membership.serf import DOWN
from openssi.cluster.provision import nodes
from openssi.commands import serve_cvip, ssi_status
from openssi.commands.record_transitions import record_transitions
from openssi.core.errors import Error
from openssi.core.network.listening_sockets import Port
from openssi.core.network.network_links import NetworkLink, parse_links
from openssi.cvip import cvip_state, port_weights

CVIP = "192.0.2.100"
OUTSIDE = b"""[{"ifname": "eth1", "addr_info": [{"family": "inet", "local": "192.0.2.1", "prefixlen": 24}]}]"""


def test_a_cvip_that_nobody_can_reach_is_a_problem(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    links: list[NetworkLink] = []
    monkeypatch.setattr(ssi_status, "list_links", lambda: links)
    with (cluster_tree / configuration.SETTINGS).open("a") as settings:
        settings.write(f'cvip = "{CVIP}"\n')
    view = observe_cluster(cluster_tree)
    assert f"the CVIP {CVIP} is not served by this node (systemctl status openssi-cvip)" in _lines(view)
    (cluster_tree / cvip_state.FILE).write_text(cvip_state.format_state(cvip_state.CvipState(CVIP, 1)))
    assert f"the CVIP {CVIP} can't be reached: no interface of this node, its director, is in its network" in _lines(
        view
    )
    links += parse_links(OUTSIDE)
    assert [line for line in _lines(view) if "CVIP" in line] == []
    (cluster_tree / port_weights.FILE).write_text("drained = [2\n")
    [line] = [line for line in _lines(view) if "CVIP" in line]
    assert line.startswith(f"the CVIP {CVIP} keeps its last settings: ")
    assert "cvip.toml" in line


@pytest.mark.parametrize(
    ("cvip", "owner"), [("10.0.0.254", "the service address"), ("10.0.0.1", "the address of node 1")]
)
def test_an_address_that_the_cluster_needs_is_not_served_as_the_cvip(cluster_tree: Path, cvip: str, owner: str) -> None:
    with (cluster_tree / configuration.SETTINGS).open("a") as settings:
        settings.write(f'cvip = "{cvip}"\n')
    [line] = [line for line in _lines(observe_cluster(cluster_tree)) if "CVIP" in line]
    assert line.startswith(f"the CVIP is not served: /cluster/etc/cluster.toml: cvip {cvip}: {owner}; expected")
    with pytest.raises(Error, match=owner):
        serve_cvip.main([])


def test_a_cvip_in_the_pool_is_a_problem(cluster_tree: Path) -> None:
    settings = replace(
        configuration.load_cluster(cluster_tree).settings, pool=("10.0.0.128", "10.0.0.200"), cvip="10.0.0.200"
    )
    (cluster_tree / configuration.SETTINGS).write_text(settings.text)
    assert any("may be leased to a new machine" in line for line in _lines(observe_cluster(cluster_tree)))


def test_the_director_and_the_pools_are_shown_and_a_second_address_of_the_old_settings_is_explained(
    cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("OPENSSI_ROOT", str(cluster_tree))
    with (cluster_tree / configuration.SETTINGS).open("a") as settings:
        settings.write(f'cvip = "{CVIP}"\n')
    state = cvip_state.CvipState(CVIP, 2, {Port("tcp", 80): {1: 1, 2: 0}})
    (cluster_tree / cvip_state.FILE).write_text(cvip_state.format_state(state))
    (cluster_tree / "etc/cvip.conf").write_text(f"<ip_addr>{CVIP}</ip_addr><ip_addr>192.0.2.101</ip_addr>")
    ssi_status.main([])
    screen = capsys.readouterr().out
    assert f"CVIP {CVIP}: node 2 distributes\n  tcp/80     node 1, 2 (drained)\n" in screen
    assert f"/etc/cvip.conf: 192.0.2.101 is not served: the cluster has one CVIP, {CVIP}: remove" in screen
    ssi_status.main(["--json"])
    services = [{"protocol": "tcp", "port": 80, "nodes": {"1": 1, "2": 0}}]
    assert json.loads(capsys.readouterr().out)["cvip"] == {"address": CVIP, "director": 2, "services": services}


def test_a_node_that_is_down_or_short_of_memory_comes_with_a_remedy(cluster_tree: Path) -> None:
    view = observe_cluster(cluster_tree)
    view.loads[1] = Load(1, 0.0, 2, 2, 1000, 10, 60, "6.12", 50)
    view.states[2] = DOWN
    assert _lines(view) == [
        "node 1 has 10 MiB of memory left (onnode 1 top -o %MEM)",
        "node 2 is DOWN (power it on, or remove it: ssi-rmnode 2)",
    ]


@pytest.mark.parametrize(
    ("clocks", "expected"),
    [
        ((0, 2), []),
        ((0, None), []),  # an older release
        ((900, 900), []),  # the clock of the node that asks does not count
        ((0, -31 * 86400), ["the clock of node 2 is 31 d 0 h behind the init node's (ssi-timesync)"]),
        ((-90, 0), ["the clock of node 2 is 1 min 30 s ahead of the init node's (ssi-timesync)"]),
    ],
)
def test_a_clock_that_differs_from_the_init_node_s_is_a_problem(
    cluster_tree: Path, clocks: tuple[int | None, ...], expected: list[str]
) -> None:
    view, now = observe_cluster(cluster_tree), 1_800_000_000
    for number, offset in enumerate(clocks, 1):
        load = Load(number, 0.0, 2, 2, 1000, 900, 60, "6.12", 50, clock=None if offset is None else now + offset)
        view.loads[number] = decode_load(encode_load(load), now)
    assert [line for line in _lines(view) if "clock" in line] == expected


@pytest.mark.parametrize("remembered", [[], [{"status": "failed", "tags": {"node": "2"}}]])
def test_a_machine_with_the_number_of_a_removed_node_was_never_up(
    cluster_tree: Path, remembered: list[dict[str, object]]
) -> None:
    def record(*others: dict[str, object]) -> ClusterView:
        first = {"status": "alive", "tags": {"node": "1", "role": "init"}}
        (cluster_tree / serf.MEMBERS).write_text(json.dumps({"members": [first, *others]}))
        record_transitions(cluster_tree, settled=True)
        return observe_cluster(cluster_tree)

    for last in ("02", "03"):
        assert record({"status": "alive", "tags": {"node": "2"}}).states[2] == serf.UP
        assert record(*remembered).states[2] == DOWN
        nodes.remove_node(cluster_tree, 2)
        nodes.add_node(cluster_tree, replace(EARTH, mac=f"52:54:00:00:07:{last}"))
        view = record(*remembered)
        assert view.states == {1: serf.UP, 2: serf.NEVERUP}
        assert [line for line in _lines(view) if "DOWN" in line] == []
        assert [transition.new for transition in view.history if transition.node == 2] == [serf.NEVERUP]
    assert [transition.id for transition in view.history] == [1, 7]


def _lines(view: ClusterView) -> list[str]:
    return ssi_status.attention_lines(view.cluster.root, view, [])
