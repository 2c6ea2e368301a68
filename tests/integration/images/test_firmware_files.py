"""The list by which mkinitrd names the package of a missing firmware file, against Debian's packages themselves."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from openssi.kernel import network_drivers
from openssi.kernel.firmware import find_firmware, firmware_directories, firmware_package
from openssi_build.boot import firmware_files, initrd_images
from openssi_build.project import Project
from openssi_build.upstream.debian_packages import unpack_packages

pytestmark = pytest.mark.integration


def test_each_package_that_is_named_for_a_network_card_has_the_file(project: Project) -> None:
    kernel = initrd_images.fetch_kernel_modules(project)
    named: dict[str, set[str]] = {}
    for driver in network_drivers.list_network_drivers(kernel):
        for name in driver.firmware:
            named.setdefault(firmware_package(name), set()).add(name)
    named.pop("", None)  # no package has it
    assert {"firmware-intel-misc", "firmware-misc-nonfree", "firmware-realtek"} <= named.keys()
    for package, deb in project.apt(component="main non-free-firmware").download(sorted(named)).items():
        directories = firmware_directories(unpack_packages(project.cache / "unpacked", [deb]), kernel.version)
        assert [name for name in named[package] if not find_firmware(name, directories)] == []


def test_a_dry_run_prints_the_difference_of_the_list_and_writes_none(
    project: Project, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(firmware_files, "_read_contents", lambda _: [("usr/lib/firmware/card.bin.xz", "firmware-card")])
    lines: list[str] = []
    firmware_files.write_firmware_files(replace(project, root=tmp_path, say=lines.append), dry_run=True)
    assert {"+card.bin firmware-card", "+carl9170-1.fw firmware-carl9170"} <= set(lines[-1].splitlines())
    assert list(tmp_path.rglob("*.txt")) == []
