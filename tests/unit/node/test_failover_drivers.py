"""The drivers that a node names for root failover: that of its watchdog, before softdog, and those of its disks."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest
from support.tools import ROOT

from openssi.core import files, run

PROGRAM = ROOT / "node/failover/usr/lib/openssi/failover-drivers"
LAYER = "usr/share/openssi/failover/layer/lib/failover"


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
    assert status == 1 and b"list it in /etc/modules" in error


SAS = "pci0/mpt3sas/host0/block/sda"
ISCSI = "platform/host2/session1/target2:0:0/block/sdb"


def ask_for_disk(
    root: Path, disk: str, *, below: Sequence[str] = (), uuid: str = "", find_disk: str = "true"
) -> tuple[int, bytes, bytes]:
    """Run the program for the device ``disk`` of sysfs, which is made of those ``below``; a PCI device has the name of its driver."""
    devices = root / "sys/devices"
    for name in (disk, *below):
        (devices / name).mkdir(parents=True)
    for card in devices.glob("pci0/*"):
        files.replace_symlink(card, make_directory(card / "driver") / "module")
    path = devices / disk
    for name in below:
        (make_directory(path / "slaves" if uuid else path.parent) / Path(name).name).symlink_to(devices / name)
    if uuid:
        (make_directory(path / "dm") / "uuid").write_text(f"{uuid}\n")
    (make_directory(root / "sys/class/block") / path.name).symlink_to(path)
    (root / "alias").symlink_to(path.name)  # as in /dev/mapper
    files.write_file(root / "findfs", f"#!/bin/sh\necho {root}/{'alias' if uuid else path.name}\n", mode=0o755)
    files.write_file(make_directory(root / LAYER) / "find-disk", f"#!/bin/sh\n{find_disk}\n", mode=0o755)
    return run.run_status([PROGRAM, "UUID=1"], env={"OPENSSI_ROOT": str(root), "PATH": f"{root}:{run.PATH}"})


def make_directory(path: Path) -> Path:
    path.mkdir(parents=True, exist_ok=True)
    return path


@pytest.mark.parametrize(
    ("disk", "below", "uuid", "driver"),
    [
        (f"{SAS}/sda1", [], "", b"mpt3sas"),
        ("virtual/block/dm-0", [SAS], "mpath-3600", b"mpt3sas"),
        ("virtual/nvme-subsystem/nvme-subsys0/nvme0n1", ["pci0/nvme/nvme/nvme0"], "", b"nvme"),
        ("pci0/qla4xxx/host2/session1/target2:0:0/block/sdb", [], "", b"qla4xxx"),
    ],
)
def test_a_disk_needs_the_driver_of_its_controller(
    tmp_path: Path, disk: str, below: list[str], uuid: str, driver: bytes
) -> None:
    assert ask_for_disk(tmp_path, disk, below=below, uuid=uuid) == (0, driver + b"\n", b"")


@pytest.mark.parametrize(
    ("disk", "below", "uuid", "advice"),
    [
        ("virtual/block/md0/md0p1", [], "", b"expected a partition"),
        ("virtual/block/dm-0", [SAS], "LVM-abc", b"expected a partition"),
        (ISCSI, [], "", b"failover-login"),
        ("virtual/block/dm-0", [ISCSI], "part1-mpath-3600", b"failover-login"),
        ("virtual/nvme-subsystem/nvme-subsys0/nvme0n1", ["virtual/nvme-fabrics/ctl/nvme0"], "", b"failover-login"),
    ],
)
def test_a_disk_that_the_boot_image_would_not_find_is_refused(
    tmp_path: Path, disk: str, below: list[str], uuid: str, advice: bytes
) -> None:
    status, _, error = ask_for_disk(tmp_path, disk, below=below, uuid=uuid)
    assert status == 1 and advice in error


def test_a_disk_with_a_login_needs_the_driver_of_its_transport(tmp_path: Path) -> None:
    (make_directory(tmp_path / "cluster/etc") / "failover-login").write_text("/usr/sbin/iscsistart -b\n")
    (make_directory(tmp_path / "sys/devices/platform/host2/scsi_host/host2") / "proc_name").write_text("iscsi_tcp\n")
    assert ask_for_disk(tmp_path, ISCSI) == (0, b"iscsi_tcp\n", b"")


def test_a_disk_that_the_layer_would_refuse_is_refused_with_its_reason(tmp_path: Path) -> None:
    status, _, error = ask_for_disk(tmp_path, SAS, find_disk='echo "two have $1" >&2; exit 2')
    assert (status, error) == (1, b"failover-drivers: two have UUID=1\n")


@pytest.mark.parametrize(
    ("least", "most", "ipmi", "says"),
    [
        (2, 613, False, ""),
        (1, 0, False, ""),
        (120, 65535, False, "counts 120 s or more, but watchdog-s is 5"),
        (1, 4, False, "counts 4 s at most"),
        (2, 613, True, "ipmi_watchdog is loaded, but iTCO_wdt has /dev/watchdog"),
    ],
)
def test_a_watchdog_at_which_sbd_would_end_is_refused(least, most, ipmi, says, tmp_path):
    make_watchdog(tmp_path, "iTCO_wdt", [])
    for name, seconds in (("min_timeout", least), ("max_timeout", most)):
        (tmp_path / "sys/class/watchdog/watchdog0" / name).write_text(f"{seconds}\n")
    if ipmi:
        (tmp_path / "sys/module/ipmi_watchdog").mkdir()
    environment = {"OPENSSI_ROOT": str(tmp_path), "PATH": run.PATH}
    status, _, error = run.run_status([PROGRAM, "watchdog", "--seconds=5"], env=environment)
    assert status == bool(says) and says in error.decode()


@pytest.mark.parametrize(
    ("present", "printed"),
    [("class/net", b"iTCO_wdt\n"), ("class/ipmi/ipmi0", b"ipmi_watchdog\n"), ("class/misc/watchdog", b"")],
)
def test_a_driver_is_found_for_a_node_without_a_watchdog(present, printed, tmp_path):
    for path in (f"sys/{present}", "sys/bus/platform/devices/iTCO_wdt.1"):
        (tmp_path / path).mkdir(parents=True)
    (tmp_path / "sys/bus/platform/devices/iTCO_wdt.1/modalias").write_text("platform:iTCO_wdt\n")
    modules = ("mfd/intel_pmc_bxt", "watchdog/watchdog", "watchdog/iTCO_vendor_support", "watchdog/iTCO_wdt")
    lines = "".join(f"echo insmod /lib/modules/6/kernel/drivers/{name}.ko.xz\n" for name in modules)
    files.write_file(tmp_path / "modprobe", f'#!/bin/sh\n[ "$5" = platform:iTCO_wdt ] || exit\n{lines}', mode=0o755)
    environment = {"OPENSSI_ROOT": str(tmp_path), "PATH": f"{tmp_path}:{run.PATH}"}
    assert run.output([PROGRAM.with_name("find-watchdog")], env=environment) == printed


def test_the_driver_of_a_second_watchdog_is_not_named(tmp_path):
    make_watchdog(tmp_path, "iTCO_wdt", ["iTCO_wdt", "i6300esb"])
    first = tmp_path / "sys/class/watchdog/watchdog0"
    first.rename(first.with_name("watchdog1"))
    first.mkdir()
    assert run.output([PROGRAM, "watchdog"], env={"OPENSSI_ROOT": str(tmp_path), "PATH": run.PATH}) == b"i6300esb\n"
