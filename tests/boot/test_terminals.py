"""A terminal boots the real image from the boot server as it is shipped, beside the dnsmasq of the interconnect."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from support.machines import terminals
from support.tools import ROOT, needs, unshare
from support.waiting import eventually

from openssi.core.qemu import Machine
from openssi_build.lab.isolated_server import netdev_words
from openssi_build.lab.machines import uefi_words
from openssi_build.project import Project

pytestmark = [pytest.mark.boot, pytest.mark.exhaustive]

_WARNING_COLOUR = bytes.fromhex("ffd27f")


@contextmanager
def _boot(project: Project, directory: Path, mode: str, qemu: list[str]) -> Iterator[tuple[Machine, Path]]:
    needs("dnsmasq", "busybox", "ip", "ss", qemu[0])
    built, place = terminals.make_terminal_image(project)
    root = terminals.make_terminal_cluster(directory / "root", project.suite)
    planted = root / place.lstrip("/")
    planted.parent.mkdir(parents=True)
    planted.symlink_to(built)
    network = [sys.executable, ROOT / "tests/support/programs/terminal_network.py", root, mode]
    argv = [*unshare("--net", "--pid"), "env", f"PYTHONPATH={ROOT}/src", *network, *qemu, *netdev_words()]
    with Machine("terminal", argv, directory) as terminal:
        eventually(lambda: (root / "httpd.log").exists() or not terminal.running, "the boot server")
        assert terminal.running, (directory / "terminal.err").read_text()
        yield terminal, root


def test_a_bios_terminal_gets_an_address_asks_for_the_name_and_offers_no_console(
    project: Project, tmp_path: Path
) -> None:
    with _boot(project, tmp_path, "own", terminals.terminal_words()) as (terminal, root):
        terminals.wait_for_prompt(terminal)
        terminals.save_screenshot(terminal, tmp_path / "prompt.png")
        terminals.press_keys(terminal, "ctrl-alt-f2")
        terminals.type_text(terminal, "$\n")
        terminals.wait_for_screen(terminal, lambda screen: _WARNING_COLOUR in screen, "the refusal of that name")
        assert terminals.shows_prompt(terminals.read_screen(terminal))
        terminals.save_screenshot(terminal, tmp_path / "refused.png")
    assert "DHCP range 192.168.1.128-192.168.1.254" in (root / "said").read_text()
    log = (root / "terminals.log").read_text()
    assert len({line.split()[-2] for line in log.splitlines() if "DHCPACK" in line}) == 1
    assert terminals.MAC not in (root / "interconnect.log").read_text()


def test_a_uefi_terminal_boots_beside_another_dhcp_server(project: Project, tmp_path: Path) -> None:
    qemu = [*terminals.terminal_words(",romfile="), *uefi_words(tmp_path / "variables")]
    with _boot(project, tmp_path, "proxy", qemu) as (terminal, root):
        terminals.wait_for_prompt(terminal)
        terminals.save_screenshot(terminal, tmp_path / "prompt.png")
    assert "is a DHCP server there (add --proxy-dhcp" in (root / "said").read_text()
    assert "DHCPACK" in (root / "other.log").read_text()
    log = (root / "terminals.log").read_text()
    assert "snponly.efi to 192.168.1." in log and "DHCPACK" not in log


def test_uefi_http_boot_reaches_the_kernel(project: Project, tmp_path: Path) -> None:
    without_pxe = ["-fw_cfg", "name=opt/org.tianocore/IPv4PXESupport,string=n"]
    without_pxe += ["-fw_cfg", "name=opt/org.tianocore/IPv6PXESupport,string=n"]
    qemu = [*terminals.terminal_words(",romfile="), *uefi_words(tmp_path / "variables"), *without_pxe]
    with _boot(project, tmp_path, "own", qemu) as (_, root):
        log = root / "httpd.log"
        eventually(lambda: "/vmlinuz" in log.read_text(), "the kernel", log=root / "terminals.log")
    assert "/snponly.efi" in log.read_text()
