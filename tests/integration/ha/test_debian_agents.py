"""Our fence agent beside Debian's fence_ipmilan and fence_redfish, with the same faults: wherever theirs powers the node on again, ours does.

Ours has to with each of these faults. With pytest -s, a line for each shows how theirs has fared.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support.ha import bmc_faults, fence_agent
from support.ha.bmc_faults import Answer, IpmiFault
from support.ha.management_board import PASSWORD, SYSTEM, USER, SimulatedBoard, started_board, started_redfish_board
from support.tools import needs

from openssi_build.upstream.chroot import Chroot
from openssi_build.upstream.chroot_base import make_chroot_base

pytestmark = pytest.mark.exhaustive

PACKAGES = ("busybox-static", "curl", "fence-agents-ipmilan", "fence-agents-redfish", "ipmitool", "openipmi", "openssl")
IPMI = {
    "none": IpmiFault(),
    "first answers lost": IpmiFault(lost=(0, 1, 2)),
    "every seventh answer lost": IpmiFault(lost=tuple(range(6, 999, 7))),
    "answer to off lost": IpmiFault(lost_after=("off", 1)),
    "three answers to off lost": IpmiFault(lost_after=("off", 3)),
    "answer to on lost": IpmiFault(lost_after=("on", 1)),
    "answer to off after 1.5 s": IpmiFault(off_answer_s=1.5),
    "each answer after 1.5 s": IpmiFault(answer_s=1.5),
    "mute for 15 s after off": IpmiFault(mute_after_off_s=15),
    "off after 35 s": IpmiFault(off_s=35),
    "on ignored for 5 s": IpmiFault(deaf_s=5),
}
REDFISH = {
    "none": bmc_faults.healthy,
    "each answer after 11 s": bmc_faults.slow(11),
    "off after 35 s": bmc_faults.late_off(35),
    "on ignored for 2 s": bmc_faults.after_off(2, Answer(204)),
    "on refused for 5 s": bmc_faults.after_off(5, Answer(409)),
    "busy for 5 s after off": bmc_faults.after_off(5, Answer(503), order=""),
    "busy at first": bmc_faults.first("", Answer(503)),
    "first off refused": bmc_faults.first("ForceOff", Answer(500)),
    "off obeyed with an error": bmc_faults.first("ForceOff", Answer(500), obeyed=True),
    "answer to off lost": bmc_faults.first("ForceOff", None, obeyed=True),
    "308 without the last slash": bmc_faults.wants_slash(308),
    "Dell's name": bmc_faults.renamed(Path(SYSTEM).name, "System.Embedded.1"),
    "another action": bmc_faults.renamed("Actions/ComputerSystem.Reset", "Power/Reset"),
    "one line with decoys": bmc_faults.rewritten(SYSTEM, bmc_faults.with_decoys),
}


@pytest.fixture(scope="module")
def debian(cache: Path) -> Iterator[Chroot]:
    """A Debian with its agents, and ours."""
    needs("mmdebstrap")
    with Chroot(make_chroot_base(cache, "trixie", PACKAGES)) as session:
        fence_agent.install(session)
        yield session


@pytest.fixture(scope="module")
def emulators(debian: Chroot) -> Iterator[dict[str, SimulatedBoard]]:
    """A BMC of Redfish for each agent."""
    with (
        started_redfish_board(debian, "ours", prompt=True) as ours,
        started_redfish_board(debian, "theirs", prompt=True) as theirs,
    ):
        yield {"ours": ours, "theirs": theirs}


def reboot(debian: Chroot, whose: str, kind: str, port: int) -> None:
    """Let an agent fence the node whose BMC has ``port``, with its default timeouts."""
    if whose == "ours":
        fence_agent.list_bmc(debian, f"{kind} 127.0.0.1:{port} {USER} {PASSWORD}")
        assert fence_agent.fence(debian) == (0, "")
        return
    agents = {
        "ipmi": "fence_ipmilan --lanplus --cipher=3 --privlvl=operator",
        "redfish": "fence_redfish --ssl-insecure",
    }
    words = ["--action=reboot", "--ip=127.0.0.1", f"--ipport={port}", f"--username={USER}", f"--password={PASSWORD}"]
    debian.status([*agents[kind].split(), *words], network=True)


def compare(fault: str, attempt: Callable[[str], bool]) -> None:
    """Make both attempts at once; each returns whether the node was off, and is on again."""
    with ThreadPoolExecutor() as pool:
        ours, theirs = pool.map(attempt, ("ours", "theirs"))
    print(f"\n{fault}: on again with ours: {ours}, with Debian's: {theirs}")
    assert ours
    assert theirs or fault != "none", "Debian's agent is called wrongly"


@pytest.mark.parametrize("fault", IPMI)
def test_ipmi(debian: Chroot, fault: str) -> None:
    def attempt(whose: str) -> bool:
        name = f"{whose}{list(IPMI).index(fault)}"
        with started_board(debian, name) as board, bmc_faults.ipmi_proxy(board, IPMI[fault]) as port:
            reboot(debian, whose, "ipmi", port)
        return "off" in board.orders and board.is_on

    compare(fault, attempt)


@pytest.mark.parametrize("fault", REDFISH)
def test_redfish(debian: Chroot, emulators: dict[str, SimulatedBoard], fault: str) -> None:
    def attempt(whose: str) -> bool:
        with bmc_faults.redfish_proxy(emulators[whose], REDFISH[fault]) as proxy:
            reboot(debian, whose, "redfish", proxy.port)
        return emulators[whose].orders == ["off", "on"]

    compare(fault, attempt)
