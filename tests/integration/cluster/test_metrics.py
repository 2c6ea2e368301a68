"""The metrics and their alerts, judged by Debian's promtool, node_exporter and Prometheus; their units in a real systemd."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.cluster.measured_cluster import make_measured_cluster
from support.tools import ROOT, needs, unshare
from support.waiting import PATIENCE_S

from openssi.commands import ssi_status
from openssi.core import run
from openssi.core.errors import Error
from openssi_build.upstream.chroot import Chroot
from openssi_build.upstream.chroot_base import make_chroot_base

pytestmark = pytest.mark.integration

_PACKAGES = (
    "iproute2", "procps", "prometheus", "prometheus-node-exporter", "prometheus-node-exporter-collectors", "promtool", "python3",
    "python3-clustershell", "python3-jinja2", "python3-msgpack", "python3-tomlkit", "python3-zstandard", "serf", "systemd",
)  # fmt: skip
_PROGRAMS = ROOT / "tests/support/programs"
_UNITS = ROOT / "node/tools/usr/lib/systemd/system"
_ALERTS = "/usr/share/openssi/prometheus/alerts.yml"


@pytest.fixture(scope="module")
def debian(cache: Path) -> Iterator[Chroot]:
    """A Debian with Prometheus and the files of openssi-tools."""
    needs("mmdebstrap")
    with Chroot(make_chroot_base(cache, "trixie", _PACKAGES)) as session:
        session.copy_in(ROOT / "node/tools/usr", "/usr")
        session.copy_in(ROOT / "src/openssi", "/usr/lib/python3/dist-packages/openssi")
        session.copy_in(_PROGRAMS, "/programs")
        yield session


def test_promtool_accepts_the_metrics(debian: Chroot, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.MonkeyPatch.context() as monkeypatch:
        make_measured_cluster(tmp_path, monkeypatch)
        (tmp_path / "etc/clustername").write_text('a"b\\ç\n')
        ssi_status.main(["--prometheus"])
    text = capsys.readouterr().out
    assert 'openssi_drbd_info{cluster="a\\"b\\\\ç",' in text
    assert debian.status(["promtool", "check", "metrics"], input=text.encode(), timeout=PATIENCE_S) == (0, b"", b"")


def test_each_alert_fires_once_for_its_fault(debian: Chroot) -> None:
    cases = debian.copy_in(Path(__file__).with_name("alert_cases.yml"), "/cases.yml").read_text()
    alerts = re.findall(r"- alert: (\w+)", (debian.path / _ALERTS[1:]).read_text())
    assert [alert for alert in alerts if f'alertname="{alert}"' not in cases] == []
    for words in (["check", "rules", "--lint-fatal", _ALERTS], ["test", "rules", "/cases.yml"]):
        status, out, err = debian.status(["promtool", *words], timeout=PATIENCE_S)
        assert status == 0, (out + err).decode()


def test_prometheus_fires_one_alert_when_a_node_is_cut(debian: Chroot) -> None:
    debian.run(["useradd", "--system", "haproxy"])  # for desktop_nodes.sh
    try:
        output = debian.output(["sh", "/programs/scraped_nodes.sh"], timeout=PATIENCE_S).decode()
    except Error as problem:
        pytest.fail("\n".join([str(problem), *(log.read_text()[-2000:] for log in debian.path.glob("nodes/*.log"))]))
    assert output.splitlines() == [
        "checks={} => 2",
        "errors={} => 0",
        'own={instance="10.0.0.1:9100"} => 1\t{instance="10.0.0.2:9100"} => 2',
        'kept={instance="10.0.0.1:9100"} => 1',
        'firing=ALERTS{alertname="OpenSSINodeDown", alertstate="firing", cluster="galaxy", node="3", severity="critical"} => 1',
    ]


def test_the_drop_in_covers_all_of_debians_units_that_use_the_directory(debian: Chroot) -> None:
    units = (debian.path / "usr/lib/systemd/system").glob("*.service")
    users = [unit.name for unit in units if unit.is_file() and "prometheus/node-exporter/" in unit.read_text()]
    assert users and all(name.startswith("prometheus-node-") for name in users)
    ours = [unit.name for unit in _UNITS.glob("openssi-metrics*")]
    verify = ["systemd-analyze", "verify", "--man=no", "prometheus-node-exporter.service", *ours]
    assert debian.status(verify, timeout=PATIENCE_S) == (0, b"", b"")


def test_the_units_run_only_with_node_exporter_and_leave_nothing_behind(tmp_path: Path) -> None:
    needs("unshare", "systemctl")
    environment = f"[Service]\nEnvironment=OPENSSI_ROOT=/run/tree PATH={tmp_path}:/usr/bin:/bin\n"
    for unit in (*_UNITS.glob("openssi-metrics*"), *_UNITS.glob("openssi-textfiles*"), *_UNITS.glob("prometheus*/*")):
        text = re.sub(r"=(/run/|/var/|/usr/bin/)", r"=/run/tree\1", unit.read_text())
        text = text.replace("=/usr/lib/", f"={ROOT}/node/tools/usr/lib/").replace("[Service]\n", environment)
        copy = tmp_path / unit.relative_to(_UNITS)
        copy.parent.mkdir(exist_ok=True)
        copy.write_text(text)
    (tmp_path / "prometheus-node-exporter.service").write_text("[Service]\nExecStart=sleep infinity\n")
    collect = "sh -c 'echo collected >/run/tree/var/lib/prometheus/node-exporter/apt.prom'"
    (tmp_path / "prometheus-node-exporter-apt.service").write_text(f"[Service]\nType=oneshot\nExecStart={collect}\n")
    (tmp_path / "ssi-status").write_text('#!/bin/sh\necho "ssi-status $*"\n')
    (tmp_path / "ssi-status").chmod(0o755)
    script = [*unshare("--mount", "--pid"), "sh", _PROGRAMS / "metrics_units.sh", tmp_path]
    assert run.output(script, timeout=PATIENCE_S).decode().splitlines() == [
        "not installed: ",
        "installed: openssi-metrics.service openssi-textfiles.service openssi-metrics-full.timer openssi-metrics-quick.timer",
        "collected",
        "ssi-status --check --prometheus",
        "ssi-status --prometheus",
        "handed over: apt.prom",
        "on the shared root: ",
    ]
