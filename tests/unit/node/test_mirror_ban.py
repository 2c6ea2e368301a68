"""The ban of an old copy outlives a slow check that began while both copies were equal."""

from __future__ import annotations

from pathlib import Path

from support.tools import HA_RUNTIME
from support.waiting import PATIENCE_S

from openssi.core import run

# The link fails while the check waits for the engine. The kernel's helper then gets as far as it can.
RACE = """
lose_link() {
    echo ' 0: cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown' >drbd
    { exec 9>&-; (flock() { : >waits; command flock "$@"; }; fence_peer); : >waits; : >answered; } &
    until [ -e waits ]; do command sleep 0.01; done
}
cibadmin() {
    [ -e waits ] || [ "$1" != --query ] || lose_link
    case $1 in --query) [ -e ban ] || return 105 ;; --delete) rm ban ;; --modify) : >ban ;; esac
}
crm_node() { echo 1; }
sleep() { :; }
(check)
until [ -e answered ]; do command sleep 0.01; done
"""


def test_a_late_check_does_not_lift_the_ban(tmp_path: Path) -> None:
    for name, line in {
        "failover.mirror": "",
        "failover.conf": "watchdog=5",
        "mirror": "2",
        "drbd": " 0: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate",
    }.items():
        (tmp_path / name).write_text(f"{line}\n")
    script = (HA_RUNTIME / "lib/failover/mirror").read_text().partition("\ncase $1 in")[0]
    for directory in ("/etc/", "/var/run/", "/run/ssi/", "/proc/"):
        script = script.replace(directory, "./")
    run.run(["sh", "-c", script.replace("/dev/kmsg", "kmsg") + RACE], cwd=tmp_path, timeout=PATIENCE_S)
    assert (tmp_path / "ban").exists()
    assert not (tmp_path / "mirrored").exists(), "no later check would lift the ban"
