"""The boot file that dnsmasq offers to each kind of machine."""

from __future__ import annotations

import re
import sys
from pathlib import Path

import pytest
from support.tools import ROOT, needs
from support.waiting import eventually

from openssi.core import run
from openssi.netboot import dhcp
from openssi.netboot.network import derive_network
from openssi_build.lab.isolated_server import TAP, BootServer

pytestmark = pytest.mark.integration

OFFERS = {
    "0": "pxelinux.0",
    "-": "pxelinux.0",  # an old ROM
    "7": "shimx64.efi",
    "9": "shimx64.efi",
    "16+http": "http://10.1.0.1:338/shimx64.efi",
    "0+ipxe": "ipxe/boot.ipxe+no-pxedhcp",
    "7+ipxe": "ipxe/boot.ipxe+no-pxedhcp",
    # IANA's list: UEFI of 32-bit x86, 32-bit ARM, arm64, the same by HTTP, and of 64-bit RISC-V
    **dict.fromkeys(("6", "10", "11", "11+ipxe", "15+http", "19+http", "27"), dhcp.NO_LOADER),
}


def test_a_machine_is_offered_a_loader_that_it_can_start_or_the_reason_why_there_is_none(tmp_path: Path) -> None:
    needs("dnsmasq", "ip", "unshare")
    (tmp_path / "tree").mkdir()
    server = BootServer(derive_network(TAP, "10.1.0.1/24", http=True), tmp_path / "tree", tmp_path)
    server.prepare([])
    program = ROOT / "tests/support/programs/dhcp_discover.py"
    answers = tmp_path / "answers"
    process = run.start_program(server.command([sys.executable, program, *OFFERS]), log_to=answers)
    try:
        lines = eventually(
            lambda: [text for text in [answers.read_text().splitlines()] if len(text) == len(OFFERS)],
            "an offer to each kind of machine", log=server.log,
        )  # fmt: skip
        # The program's transactions count from 1. An HTTP client never asks for the file: only the offer can be in the log.
        foreign = {str(number) for number, name in enumerate(OFFERS.values(), 1) if name == dhcp.NO_LOADER}
        eventually(
            lambda: set(re.findall(rf"(\d+) (?:bootfile name|sent size).* {dhcp.NO_LOADER}", server.log.read_text())) == foreign,
            "a line in the log for each machine without a loader", log=server.log,
        )  # fmt: skip
    finally:
        run.stop_program(process)  # with the servers of its group
    assert dict(line.split() for line in lines[0]) == OFFERS
