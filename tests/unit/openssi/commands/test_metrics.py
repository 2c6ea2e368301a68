"""The text of ssi-status --prometheus."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from support.cluster.measured_cluster import MeasuredCluster, make_measured_cluster
from support.tools import ROOT

from openssi.cluster.checks import health
from openssi.cluster.config import configuration
from openssi.cluster.ha import failover_settings, pacemaker
from openssi.cluster.membership import load_figures, serf
from openssi.commands import ssi_status
from openssi.cvip import cvip_state
from openssi.desktop import running
from openssi.metrics.exposition import Gauge, format_samples

Scrape = Callable[..., dict[str, float]]


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MeasuredCluster:
    return make_measured_cluster(tmp_path, monkeypatch)


@pytest.fixture
def scrape(capsys: pytest.CaptureFixture[str]) -> Scrape:
    """The values by series, such as ``node_lost{node=2}``: without prefix, cluster and quotes."""

    def read(*words: str) -> dict[str, float]:
        assert ssi_status.main(["--prometheus", *words]) == 0
        lines = [line for line in capsys.readouterr().out.splitlines() if not line.startswith("#")]
        assert all('{cluster="galaxy"' in line for line in lines)
        pairs = [re.sub(r'^openssi_|\{cluster="galaxy"\}|cluster="galaxy",|"', "", line).split() for line in lines]
        values = {series: float(value) for series, value in pairs}
        assert len(values) == len(lines)
        return values

    return read


def unread(values: dict[str, float]) -> set[str]:
    return {match[1] for name in values if (match := re.match(r"source_up.*=(\w+)", name)) and not values[name]}


def test_each_source_has_its_metrics(cluster: MeasuredCluster, scrape: Scrape) -> None:
    before = int(time.time())
    values = scrape()
    expected = {
        "node_info{node=2,name=earth,address=10.0.0.2}": 1,
        "node_serves_root{node=1}": 1,
        "node_serves_root{node=2}": 0,
        "node_state{node=2,state=UP}": 1,
        "node_state{node=2,state=DOWN}": 0,
        "node_cpu_pressure_ratio{node=3}": 0.75,
        "node_memory_available_bytes{node=3}": 2**30,
        "failover_enabled": 1,
        "failover_ready": 1,
        "failover_standby_nodes": 1,
        "failover_spare_votes": 1,
        "drbd_up_to_date_replicas{volume=0}": 2,
        "cvip_real_server_weight{protocol=tcp,port=80,node=2}": 3,
        "desktops{node=2}": 2,
        "desktop_server_up{node=1}": 0,
        "recent_moves": 1,
        "problems{check=quick,level=warning}": 1,
        "problems{check=quick,level=critical}": 0,
    }
    assert {name: values.get(name) for name in expected} == expected
    assert values["refresh_timestamp_seconds{check=quick}"] >= before
    assert not unread(values)
    assert not re.search("alice|secret-job", "".join(values))


def test_a_port_has_no_real_servers_if_all_are_drained_or_nobody_listens(
    cluster: MeasuredCluster, scrape: Scrape
) -> None:
    servers = {name: value for name, value in scrape().items() if name.startswith("cvip_real_servers")}
    assert servers == {f"cvip_real_servers{{port={port}}}": count for port, count in ((80, 2), (443, 0), (8001, 0))}


def test_a_node_is_lost_unless_it_was_shut_down(cluster: MeasuredCluster, scrape: Scrape) -> None:
    cluster.set_members("alive", "failed", "left")
    values = scrape()
    assert [values[f"node_state{{node={number},state=DOWN}}"] for number in (1, 2, 3)] == [0, 1, 1]
    assert [values[f"node_lost{{node={number}}}"] for number in (1, 2, 3)] == [0, 1, 0]


def test_a_node_that_is_up_and_has_long_sent_no_load_is_silent(cluster: MeasuredCluster, scrape: Scrape) -> None:
    loads = load_figures.read_loads(cluster.root)
    (cluster.root / load_figures.FILE).write_text(load_figures.format_loads({1: loads[1], 3: loads[3]}))
    (cluster.root / load_figures.STARTED).touch()
    os.utime(cluster.root / load_figures.STARTED, (0, 0))
    values = scrape()
    assert [values[f"node_silent{{node={number}}}"] for number in (1, 2, 3)] == [0, 1, 0]
    assert "node_cpus{node=2}" not in values


def test_a_node_that_a_new_agent_does_not_know_is_lost_once_that_is_recorded(
    cluster: MeasuredCluster, scrape: Scrape
) -> None:
    cluster.set_members("alive")
    history = serf.History(cluster.root)
    history.append(2, serf.COMINGUP, serf.UP, "reported by the node")
    assert scrape()["node_lost{node=2}"] == 0
    history.append(2, serf.UCLEANUP, serf.DOWN, "not seen")
    assert scrape()["node_lost{node=2}"] == 1


@pytest.mark.parametrize(
    "change",
    [
        {"second": 'online="true" standby="true"'},
        {"voters": (1, 2)},
        {"more": '<summary><cluster_options maintenance-mode="true"/></summary>'},
        {"more": '<resource id="power-1" role="Stopped"/>'},
        {"drbd": "cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent"},
    ],
)
def test_failover_is_not_ready(cluster: MeasuredCluster, scrape: Scrape, change: dict[str, object]) -> None:
    vars(cluster).update(change)
    values = scrape()
    assert (values["failover_ready"], unread(values)) == (0, set())
    assert values["problems{check=quick,level=warning}"] == 2


def test_failover_that_awaits_a_restart_is_not_ready(cluster: MeasuredCluster, scrape: Scrape) -> None:
    (cluster.root / "run/ssi/failover").unlink()
    values = scrape()
    assert (values["failover_ready"], unread(values)) == (0, set())


@pytest.mark.parametrize("disks", ["UpToDate/Inconsistent", "Diskless/UpToDate"])
def test_either_replica_can_be_degraded(cluster: MeasuredCluster, scrape: Scrape, disks: str) -> None:
    cluster.drbd, cluster.behind_kib = f"cs:Connected ro:Primary/Secondary ds:{disks}", 4
    values = scrape()
    assert values["drbd_up_to_date_replicas{volume=0}"] == 1
    assert values["drbd_out_of_sync_bytes{volume=0}"] == 4096
    assert f"drbd_info{{volume=0,connection=Connected,disk={disks.replace('/', ',peer_disk=')}}}" in values


def test_features_that_are_off_are_no_fault(cluster_tree: Path, scrape: Scrape) -> None:
    values = scrape()
    assert (values["failover_enabled"], unread(values)) == (0, {"loads"})
    assert not [name for name in values if name.startswith(("drbd", "cvip", "desktop", "failover_ready"))]


@pytest.mark.parametrize("text", ["{", '[{"a": 1}]'])
@pytest.mark.parametrize(
    ("path", "sources"),
    [
        (serf.MEMBERS, {"membership"}),
        (load_figures.FILE, {"loads"}),
        (cvip_state.FILE, {"cvip"}),
        (running.FILE, {"desktops"}),
        (failover_settings.SETTINGS, {"failover", "drbd"}),
        (configuration.TABLE, {"configuration", "membership", "failover", "drbd", "cvip"}),
    ],
)
def test_a_damaged_source_shows_and_leaves_the_others(
    cluster: MeasuredCluster, scrape: Scrape, path: str, sources: set[str], text: str
) -> None:
    (cluster.root / path).write_text(text)
    values = scrape()
    assert unread(values) - {"problems", "silence"} == sources
    assert values["recent_moves"] == 1


def test_an_engine_that_does_not_answer_is_not_taken_for_ready(
    cluster: MeasuredCluster, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(pacemaker, "read_engine_report", lambda _: b"<resu")
    assert ssi_status.main(["--prometheus"]) == 0
    out, err = capsys.readouterr()
    assert 'source="failover"} 0\n' in out and 'source="drbd"} 1\n' in out and "failover_ready" not in out
    assert err.startswith("warning: failover: not read: ")


def test_the_full_check_counts_by_level_and_repeats_no_series(
    cluster: MeasuredCluster, scrape: Scrape, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(health, "_CHECKS", {"all": lambda _: [health.Problem("space", "none", critical=True)] * 2})
    cluster.set_members("alive", "alive", "failed")
    values = scrape("--check")
    assert [values[f"problems{{check=full,level={level}}}"] for level in ("warning", "critical")] == [1, 2]
    assert not values.keys() & scrape().keys()


def test_a_label_stays_text() -> None:
    sample = Gauge("a", "Help.").sample(1e10 + 0.5, name='x"} 1\nb\\\udcff')
    assert format_samples([sample]).splitlines()[2:] == ['a{name="x\\"} 1\\nb\\\\?"} 10000000000.5']


@pytest.mark.parametrize("other", ["--json", "--watch"])
def test_another_form_beside_it_is_refused(other: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        ssi_status.main(["--prometheus", other])
    assert "expected neither --json nor --watch" in capsys.readouterr().err


def test_manual_and_alerts_name_the_metrics_that_exist(cluster: MeasuredCluster, scrape: Scrape) -> None:
    names = {f"openssi_{series.partition('{')[0]}" for series in scrape()}
    manual = (ROOT / "docs/man/ssi-status.8.md").read_text()
    alerts = (ROOT / "node/tools/usr/share/openssi/prometheus/alerts.yml").read_text()
    assert set(re.findall(r"\bopenssi_\w+", manual)) == names
    assert set(re.findall(r"\bopenssi_\w+", alerts)) <= names
    assert set(re.findall(r"OpenSSI\w+", manual)) == set(re.findall(r"- alert: (\w+)", alerts))
