"""The drivers that a node names for root failover: that of its watchdog, before softdog."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest
from support.tools import ROOT

from openssi.core import run

PROGRAM = ROOT / "failover/system/usr/lib/openssi/failover-drivers"


def make_watchdog(root: Path, device: str, holders: Sequence[str]) -> None:
    """Make the sysfs of a machine with one watchdog, on a PCI ``device`` unless that is empty; ``holders`` use the kernel's watchdog core."""
    sys = root / "sys"
    own = sys / "class/watchdog/watchdog0"
    own.mkdir(parents=True)
    if device:
        module = sys / "module" / device
        pci = sys / "devices/pci0000:00/0000:00:1f.0"
        for path in (module, pci / "driver"):
            path.mkdir(parents=True)
        (pci / "driver/module").symlink_to(module)
        (own / "device").symlink_to(pci)
    for name in holders:
        (sys / "module/watchdog/holders" / name).mkdir(parents=True)


@pytest.mark.parametrize(
    ("device", "holders", "printed"),
    [
        ("iTCO_wdt", ["iTCO_wdt"], "iTCO_wdt"),
        ("", ["i6300esb", "softdog"], "i6300esb"),  # it does not say which device it has
        ("", ["softdog"], "softdog"),
    ],
)
def test_the_driver_of_the_hardware_comes_before_softdog(
    tmp_path: Path, device: str, holders: Sequence[str], printed: str
) -> None:
    make_watchdog(tmp_path, device, holders)
    assert run.output(
        [PROGRAM, "watchdog"], env={"OPENSSI_ROOT": str(tmp_path), "PATH": run.PATH}
    ).decode().split() == [printed]


def test_the_watchdog_of_a_management_board_has_no_entry_in_the_class_of_watchdogs(tmp_path: Path) -> None:
    for path in ("class/misc/watchdog", "module/ipmi_watchdog"):
        (tmp_path / "sys" / path).mkdir(parents=True)
    printed = run.output([PROGRAM, "watchdog"], env={"OPENSSI_ROOT": str(tmp_path), "PATH": run.PATH})
    assert printed == b"ipmi_watchdog\n"


@pytest.mark.parametrize("path", ["class", "class/misc/watchdog", "module/ipmi_watchdog"])
def test_a_node_without_a_watchdog_that_we_can_load_is_told_how_to_get_one(path: str, tmp_path: Path) -> None:
    (tmp_path / "sys" / path).mkdir(parents=True)
    status, _, error = run.run_status([PROGRAM, "watchdog"], env={"OPENSSI_ROOT": str(tmp_path), "PATH": run.PATH})
    assert status == 1 and b"name it in /etc/modules" in error
