"""Units of a node in a real systemd, that of a user, in namespaces of its own."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import ROOT, needs, unshare
from support.waiting import PATIENCE_S

from openssi.core import run

pytestmark = pytest.mark.integration

_UNITS = ROOT / "node/tools/usr/lib/systemd/system"
# Reads the table, says that it has, and goes on until it may end: the table changes meanwhile.
_SERVICE = "ExecStart=sh -c 'x=$(cat /run/table); : >/run/started; until [ -e /run/end ]; do sleep 0.1; done; echo $x >/run/seen'"


def test_a_table_that_changes_while_the_last_change_is_followed_or_often_is_read_again(tmp_path: Path) -> None:
    needs("unshare", "systemctl")
    for unit in ("openssi-refresh.path", "openssi-refresh.service", "openssi-restart@.service"):
        text = (_UNITS / unit).read_text()
        text = text.replace("ConditionPathExists=/run/ssi/nodenum\n", "").replace("/etc/clustertab", "/run/table")
        text = text.replace("ExecStart=/usr/lib/openssi/refresh", _SERVICE).replace("systemctl ", "systemctl --user ")
        text = text.replace("ExecStartPre=sleep 1", "ExecStartPre=sh -c 'echo >>/run/starts; sleep 1'")
        (tmp_path / unit).write_text(text)
    assert _run_beside_systemd("changed_twice.sh", tmp_path) == b"9\n"


def _run_beside_systemd(script: str, *words: str | Path) -> bytes:
    return run.output(
        [*unshare("--mount", "--pid"), "sh", ROOT / "tests/support/programs" / script, *words], timeout=PATIENCE_S
    )


# Waits for SIGTERM as our daemons do, then runs programs, as they do to remove an address.
_DAEMON = """
import pathlib, select, signal, subprocess, time
signal.signal(signal.SIGTERM, signal.default_int_handler)
pathlib.Path("/run/ready").touch()
try:
    while True:
        select.select([], [], [], 0.1)
except KeyboardInterrupt:
    end = time.monotonic() + 0.05
    statuses = {subprocess.run(["true"], start_new_session=True).returncode}
    while time.monotonic() < end:
        statuses.add(subprocess.run(["true"], start_new_session=True).returncode)
    with open("/run/log", "a") as log:
        log.write(f"{sorted(statuses)}\\n")
"""


@pytest.mark.parametrize(
    "unit", [ROOT / "node/cvip/usr/lib/systemd/system/openssi-cvip.service", _UNITS / "openssi-service-address.service"]
)
def test_the_programs_by_which_a_daemon_removes_its_address_are_not_killed(unit: Path, tmp_path: Path) -> None:
    needs("unshare", "systemctl", "taskset")
    (tmp_path / "daemon.py").write_text(_DAEMON)
    service = [line for line in unit.read_text().splitlines() if line.startswith("KillMode=")]
    lines = ["[Unit]", "StartLimitIntervalSec=0", "[Service]", *service, f"ExecStart=python3 {tmp_path}/daemon.py"]
    (tmp_path / "probe.service").write_text("\n".join(lines) + "\n")
    assert _run_beside_systemd("restarted_often.sh", tmp_path, "probe.service") == b"[0]\n"


def test_the_daemon_of_the_cvip_is_left_out_only_where_the_settings_name_none(tmp_path: Path) -> None:
    needs("unshare", "systemctl")
    lines = (ROOT / "node/cvip/usr/lib/systemd/system/openssi-cvip.service").read_text().splitlines()
    (condition,) = [line for line in lines if line.startswith("ExecCondition=")]
    (tmp_path / "set.toml").write_text('interface = "eth0"\ncvip = "192.0.2.1"\n')
    (tmp_path / "none.toml").write_text('interface = "eth0"\n# cvip = "192.0.2.1"\n')
    names = ("set", "none", "unreadable")
    for name in names:
        own = condition.replace("/cluster/etc/cluster.toml", f"{tmp_path}/{name}.toml")
        (tmp_path / f"{name}.service").write_text(f"[Service]\n{own}\nExecStart=sleep infinity\n")
    assert _run_beside_systemd("started_once.sh", tmp_path, *names).split() == [b"active", b"inactive", b"active"]


# Units that end by themselves have no sandbox: they take input from root alone, and each sandbox costs a boot seconds.
_WITHOUT_LIMITS = {
    "openssi-settled.service": "it runs the administrator's hooks, and mkinitrd",
    "openssi-follow-root.service": "a takeover waits for it: it must never be killed",
}


def _list_units(*, oneshot: bool) -> list[Path]:
    units = ROOT.glob("node/*/usr/lib/systemd/system/*.service")
    return sorted(unit for unit in units if ("Type=oneshot" in unit.read_text()) == oneshot)


@pytest.mark.parametrize("unit", _list_units(oneshot=True), ids=lambda unit: unit.name)
def test_a_unit_that_ends_has_limits_or_a_reason(unit: Path) -> None:
    names = {line.partition("=")[0] for line in unit.read_text().splitlines()}
    assert ({"MemoryMax", "TasksMax"} <= names) != (unit.name in _WITHOUT_LIMITS)


@pytest.mark.parametrize("unit", _list_units(oneshot=False), ids=lambda unit: unit.name)
def test_a_daemon_has_limits_and_a_sandbox(unit: Path) -> None:
    needs("systemd-analyze")
    names = {line.partition("=")[0] for line in unit.read_text().splitlines()}
    assert {"MemoryMax", "TasksMax"} <= names
    if unit.name == "openssi-migrate@.service":  # CRIU needs all that root has, in the namespaces of the job
        return
    # 40 is an exposure of 4.0; a unit without a sandbox has 9.6
    run.run(["systemd-analyze", "security", "--offline=true", "--threshold=40", unit], timeout=PATIENCE_S)
