"""The bench of a cluster fails by a wrong result, and never by a figure; the machines are played."""

import json
from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from openssi.core.errors import Error
from openssi_build.bench import cluster_speed, cvip_speed
from openssi_build.bench.parts import run_bench


def play_takeover(ended):
    return Mock(output=Mock(side_effect=["2" * 100, "99000", "-" * ended + "2" * (100 - ended)]))


def play_placing(monkeypatch, jobs):
    session = Mock(output=Mock(return_value=json.dumps([90_000, 1000, jobs])))
    monkeypatch.setattr(cluster_speed, "_open_onnode_chroot", lambda _: nullcontext(session))
    return cluster_speed._measure_placed(Mock(), Mock(), "library", 1)


def test_a_slow_host_gets_its_figures_and_no_error(monkeypatch, capsys, tmp_path):
    monkeypatch.setattr(cluster_speed, "make_full_cluster", lambda *_, **__: None)
    monkeypatch.setattr(cluster_speed, "_wall", lambda *_: 77.0)
    monkeypatch.setattr(cluster_speed, "measure_flooded_onnode", lambda _: cluster_speed.measure_rack(tmp_path))
    monkeypatch.setattr(cluster_speed, "measure_onall", cluster_speed.measure_rack)
    monkeypatch.setattr(cluster_speed, "measure_members", lambda *_: [cluster_speed._row("false downs in all", 5)])
    monkeypatch.setattr(cvip_speed, "measure_cvip", lambda _: cvip_speed._measure_takeover(play_takeover(1)))
    monkeypatch.setattr(cluster_speed, "measure_library", lambda _: play_placing(monkeypatch, [40, 4, 4]))
    run_bench(Mock(root=tmp_path), "cluster", packages=1, times=1)
    text = capsys.readouterr().out
    for figure in ("77.000 s", "5.000", "99000.000 ms", "90.000 ms", "24.000 jobs"):
        assert figure in text


def test_a_takeover_that_ends_connections_is_a_wrong_result():
    with pytest.raises(Error, match="2 of 100 connections to other nodes ended"):
        cvip_speed._measure_takeover(play_takeover(2))


def test_an_idle_node_without_jobs_is_a_wrong_result(monkeypatch):
    with pytest.raises(Error, match=r"got \[24, 24, 0\] of 48 jobs"):
        play_placing(monkeypatch, [24, 24, 0])
