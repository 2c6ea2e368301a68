"""The HA layer's mirror: which volumes of DRBD it serves, connects and discards."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import HA_RUNTIME, needs

from openssi.core import run

LAYER_TOOLS = """
sleep() { :; }
crm_mon() { cat engine; }
find_disk() { [ ! -e "missing-$1" ] && echo "/dev/$1"; }
drbdmeta() { [ "$6" != create-md ] || { echo "$4" >>renewed; sed -i s/Outdated/Inconsistent/ drbd; }; }
"""


def run_mirror(directory: Path, report: str, *words: str) -> tuple[int, str]:
    """Return the exit status of the layer's program and its calls of drbdsetup, if /proc/drbd has ``report``."""
    (directory / "failover.mirror").write_text("1 10.0.0.1 a b e f\n2 10.0.0.2 c d g internal\n")
    (directory / "drbd").write_text(report)
    script = (HA_RUNTIME / "lib/failover/mirror").read_text().replace("drbdsetup-84", "echo")
    script = script.replace("/lib/failover/find-disk", "find_disk")
    for name in ("/dev/", "/etc/", "/proc/", "/run/ssi/"):
        script = script.replace(name, "./")
    script = script.replace("/lib/failover/xpath", f"{HA_RUNTIME}/lib/failover/xpath")
    status, printed, _ = run.run_status(["sh", "-c", LAYER_TOOLS + script, "mirror", *words], cwd=directory)
    return status, printed.decode()


@pytest.mark.parametrize(
    ("states", "alone", "calls"),
    [
        ("UpToDate UpToDate", False, "primary 0\nprimary 1\n"),
        ("UpToDate Outdated", False, ""),
        ("Consistent Outdated", True, "primary 0 --force\nprimary 1 --force\n"),
        ("UpToDate Inconsistent", True, ""),
        ("Inconsistent", True, ""),
        ("", False, ""),
    ],
)
def test_all_volumes_are_served_or_none_and_never_an_incomplete_one(
    states: str, alone: bool, calls: str, tmp_path: Path
) -> None:
    if alone:
        (tmp_path / "alone").touch()
    line = " {}: cs:WFConnection ro:Secondary/Unknown ds:{}/DUnknown C r-----\n    ns:0 nr:0\n"
    report = "".join(line.format(*volume) for volume in enumerate(states.split()))
    assert run_mirror(tmp_path, report, "promote") == (0 if calls else 1, calls)


@pytest.mark.parametrize(("state", "calls"), [("StandAlone", 1), ("WFConnection", 0), ("Connected", 0)])
def test_the_served_copy_is_connected_again_only_if_it_has_given_up(state: str, calls: int, tmp_path: Path) -> None:
    status, printed = run_mirror(tmp_path, f" 0: cs:{state} ro:Primary/Unknown\n", "reconnect", "1")
    assert status == 0
    assert printed.count("connect root ipv4:10.0.0.1:7788 ipv4:10.0.0.2:7788 ") == len(printed.splitlines()) == calls


@pytest.mark.parametrize(
    ("state", "server", "sign", "renewed"),
    [
        ("Secondary/Unknown ds:Outdated", 1, "alone", "/dev/d\n/dev/g\n"),
        ("Primary/Unknown ds:Outdated", 1, "alone", ""),
        ("Secondary/Primary ds:Outdated", 1, "alone", ""),
        ("Secondary/Unknown ds:Outdated", 2, "alone", ""),
        ("Secondary/Unknown ds:Outdated", 1, "fs/ext4/g", ""),
        ("Secondary/Unknown ds:Outdated", 1, "missing-g", ""),
        ("Secondary/Unknown ds:Outdated", 1, "unclean", ""),
        ("Secondary/Unknown ds:Outdated", 1, "silent", ""),
        ("Secondary/Unknown ds:UpToDate", 1, "alone", ""),
    ],
)
def test_all_copies_of_a_node_are_discarded_or_none(
    state: str, server: int, sign: str, renewed: str, tmp_path: Path
) -> None:
    needs("xsltproc")
    (tmp_path / "fs/ext4").mkdir(parents=True)
    for name in (sign, "renewed"):
        (tmp_path / name).touch()
    (tmp_path / "failover.conf").write_text("watchdog=5\n")
    # Neither the order of attributes nor the lines are those of Pacemaker 3.0.
    resource = f'<resource failed="false" role="Started" id="root"><node id="{server}" name="node{server}"/></resource>'
    node = f'<node unclean="{str(sign == "unclean").lower()}" online="true" name="node1"/>'
    report = f"<pacemaker-result><nodes>{node}</nodes><resources>{resource}</resources></pacemaker-result>"
    (tmp_path / "engine").write_text("" if sign == "silent" else report)
    status, calls = run_mirror(tmp_path, f" 0: cs:StandAlone ro:{state}/DUnknown\n", "discard", "2")
    assert (tmp_path / "renewed").read_text() == renewed
    assert [status == 0, "down root" in calls, not (tmp_path / sign).exists()] == [bool(renewed)] * 3


@pytest.mark.parametrize(("state", "status"), [("SyncTarget", 0), ("WFConnection", 1)])
def test_a_discarded_copy_that_is_not_filled_is_an_error(state: str, status: int, tmp_path: Path) -> None:
    assert run_mirror(tmp_path, f" 0: cs:{state} ds:Inconsistent/\n", "await-filling")[0] == status
