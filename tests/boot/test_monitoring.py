"""The page on monitoring, typed on a cluster: the units that keep node_exporter's files fresh."""

from __future__ import annotations

import re

import pytest
from support.machines.extra_packages import offer_packages
from support.machines.guide_walk import guide_cluster
from support.tools import ROOT

from openssi_build.lab import guide
from openssi_build.lab.walk import BOOT_S

pytestmark = [pytest.mark.boot, pytest.mark.exhaustive, pytest.mark.timeout(7200)]

SCRAPE = "curl --silent localhost:9100/metrics | grep "


def test_node_exporter_has_the_cluster_s_metrics_on_the_init_node_alone_and_sees_a_node_lost(walk):
    walk.resume(guide_cluster)
    walk.steps.update(guide.parse_steps((ROOT / "docs/monitoring.md").read_text()))
    with offer_packages(walk, "prometheus-node-exporter", "curl"):
        walk.follow("step-metrics-install")
    assert re.findall(r"^openssi_node_lost\S+ (\d)", walk.follow("step-metrics-check"), re.MULTILINE) == ["0", "0"]
    walk.ok("systemctl start openssi-metrics@full")
    assert re.findall(r'check="full".* (\d+)$', walk.ok(f"{SCRAPE} ^openssi_problems"), re.MULTILINE) == ["0", "0"]
    walk.follow("step-metrics-every")
    assert "openssi" not in walk.until(f"{SCRAPE} '^node_load1 \\|^openssi'", r"^node_load1 ", BOOT_S, on=2)
    walk.lab.machines[2].kill()
    walk.until(f"{SCRAPE} ^openssi_node_lost", r'"2".* 1$', BOOT_S)
