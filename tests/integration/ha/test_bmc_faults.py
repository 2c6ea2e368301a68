"""The fence agent with BMCs that are slow, lose answers, redirect or refuse; the faults that take long are in test_debian_agents."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import bmc_faults, fence_agent
from support.ha.bmc_faults import Answer, IpmiFault, RedfishFault, healthy, ipmi_proxy, redfish_proxy
from support.ha.fence_agent import fence, list_bmc
from support.ha.management_board import PASSWORD, SYSTEM, USER, SimulatedBoard, started_board, started_redfish_board
from support.tools import needs

from openssi_build.upstream.chroot import Chroot

LOGIN = f"{USER} {PASSWORD}"
SYSTEMS = "/redfish/v1/Systems"
DENIED = json.dumps({"error": {"message": "See below", "@Message.ExtendedInfo": [{"Message": "Read-only account"}]}})


@pytest.fixture(scope="module")
def debian(root: Path, cache: Path) -> Iterator[Chroot]:
    """A Debian with the simulator of IPMI, and the agent."""
    needs("mmdebstrap")
    with Chroot(package_chroot.machine_base(root, cache)) as session:
        fence_agent.install(session)
        yield session


@pytest.fixture(scope="module")
def redfish(debian: Chroot) -> Iterator[SimulatedBoard]:
    """A BMC of Redfish that obeys at once."""
    with started_redfish_board(debian, "redfish", prompt=True) as board:
        yield board


def test_ipmi_survives_the_loss_of_the_answer_to_off(debian: Chroot) -> None:
    with started_board(debian, "lossy") as board, ipmi_proxy(board, IpmiFault(lost_after=("off", 1))) as port:
        list_bmc(debian, f"ipmi 127.0.0.1:{port} {LOGIN} answer-s=1")
        assert fence(debian) == (0, "")
        assert board.orders[0] == "off" and board.is_on


def test_ipmi_tells_why_a_login_fails(debian: Chroot) -> None:
    with started_board(debian, "strict") as board, ipmi_proxy(board, IpmiFault(refuses_role=True)) as strict:
        for port, login, cause in (
            (board.port, f"{USER} wrong", f"wrong password for user {USER}"),
            (board.port, f"nobody {PASSWORD}", "unknown user nobody"),
            (strict, LOGIN, f"user {USER} lacks the Operator privilege"),
        ):
            list_bmc(debian, f"ipmi 127.0.0.1:{port} {login}")
            assert fence(debian) == (1, f"fence_power: node 2: ipmi 127.0.0.1:{port}: {cause}\n")
        assert not board.orders


@pytest.mark.exhaustive
def test_a_dead_bmc_of_ipmi_gets_four_datagrams(debian: Chroot) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as dead:
        dead.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{dead.getsockname()[1]}"
        list_bmc(debian, f"ipmi {address} {LOGIN}")
        assert fence(debian) == (1, f"fence_power: node 2: ipmi {address}: no answer (answer-s=2)\n")
        assert all(dead.recv(99) for _ in range(4))
        with pytest.raises(BlockingIOError):
            dead.recv(99)


def test_a_dead_bmc_of_redfish_is_called_once(debian: Chroot) -> None:
    with socket.create_server(("127.0.0.1", 0)) as dead:
        list_bmc(debian, f"redfish 127.0.0.1:{dead.getsockname()[1]} {LOGIN} answer-s=1")
        status, said = fence(debian)
        assert status == 1 and "no answer (answer-s=1): " in said
        dead.setblocking(False)
        dead.accept()[0].close()
        with pytest.raises(BlockingIOError):
            dead.accept()


def test_a_healthy_bmc_is_asked_no_more_than_needed(debian: Chroot, redfish: SimulatedBoard) -> None:
    with redfish_proxy(redfish, healthy) as proxy:
        list_bmc(debian, f"redfish https://127.0.0.1:{proxy.port}{SYSTEM} {LOGIN}")
        assert fence(debian) == (0, "")
    assert [request.order for request in proxy.requests] == ["", "ForceOff", "", "On", ""]


SURVIVED = {
    "Dell's name": bmc_faults.renamed(Path(SYSTEM).name, "System.Embedded.1"),
    "another action": bmc_faults.renamed("Actions/ComputerSystem.Reset", "Power/Reset"),
    "308": bmc_faults.wants_slash(308),
    "301 with the origin": bmc_faults.wants_slash(301, "https://127.0.0.1:{port}"),
    "decoys": bmc_faults.rewritten(SYSTEM, bmc_faults.with_decoys),
    "off unanswered": bmc_faults.first("ForceOff", None, obeyed=True),
    "late off": bmc_faults.late_off(1),
    "on ignored": bmc_faults.first("On", Answer(204)),
}


@pytest.mark.parametrize("fault", SURVIVED)
def test_redfish_needs_only_the_address(debian: Chroot, redfish: SimulatedBoard, fault: str) -> None:
    with redfish_proxy(redfish, SURVIVED[fault]) as proxy:
        list_bmc(debian, f"redfish 127.0.0.1:{proxy.port} {LOGIN}")
        assert fence(debian) == (0, "")
        assert redfish.orders == ["off", "on"]


TWO = json.dumps({"Members": [{"@odata.id": f"{SYSTEMS}/{name}"} for name in ("Blade1", "Blade2")]})
REFUSED: dict[str, tuple[RedfishFault, str, str]] = {
    "password": (healthy, f" {USER} wrong", "wrong user or password (HTTP 401"),
    "name": (healthy, f"{SYSTEMS}/1 {LOGIN}", "give the BMC's address alone"),
    "two systems": (
        bmc_faults.rewritten(SYSTEMS, lambda _: TWO),
        f" {LOGIN}",
        f": {SYSTEMS}/Blade1 {SYSTEMS}/Blade2\n",
    ),
    "privilege": (
        bmc_faults.first("ForceOff", Answer(403, DENIED)),
        f" {LOGIN}",
        f"user {USER} lacks the privilege (HTTP 403: Read-only account)",
    ),
    "off ignored": (bmc_faults.first("ForceOff", Answer(204)), f" {LOGIN} power-s=1", "still reports on after 1 s"),
    "no state": (
        bmc_faults.rewritten(SYSTEM, lambda _: '{"PowerState": null, "Oem": {"PowerState": "Off"}}'),
        f" {LOGIN}",
        "its answer has no PowerState",
    ),
    "loop": (lambda _, request: Answer(307, location=request.path), f" {LOGIN}", "redirects without end"),
}


@pytest.mark.parametrize("fault", REFUSED)
def test_a_node_that_runs_on_is_not_fenced_and_the_cause_is_printed(
    debian: Chroot, redfish: SimulatedBoard, fault: str
) -> None:
    answer, words, says = REFUSED[fault]
    with redfish_proxy(redfish, answer) as proxy:
        list_bmc(debian, f"redfish https://127.0.0.1:{proxy.port}{words}")
        status, said = fence(debian)
    assert status == 1 and says in said and said.count("\n") == 1
    assert not redfish.orders


@pytest.mark.parametrize("origin", ["https://127.0.0.1:{other}", "http://127.0.0.1:{own}", "//localhost:{own}"])
def test_the_password_follows_no_redirect_to_another_server_or_out_of_tls(
    debian: Chroot, redfish: SimulatedBoard, origin: str
) -> None:
    def redirect(proxy: bmc_faults.RedfishProxy, _: object) -> Answer:
        return Answer(308, location=origin.format(other=other.port, own=proxy.port) + SYSTEM)

    with redfish_proxy(redfish, healthy) as other, redfish_proxy(redfish, redirect) as proxy:
        list_bmc(debian, f"redfish 127.0.0.1:{proxy.port} {LOGIN}")
        status, said = fence(debian, "status")
    assert status == 1 and said.endswith(f"the password is sent to https://127.0.0.1:{proxy.port} alone\n")
    assert len(proxy.requests) == 1 and not other.requests


def test_a_redirect_into_tls_is_followed(debian: Chroot, redfish: SimulatedBoard) -> None:
    def redirect(_: object, request: bmc_faults.Request) -> Answer:
        return Answer(301, location=f"https://127.0.0.1:{redfish.port}{request.path}")

    with redfish_proxy(redfish, redirect, tls=False) as proxy:
        list_bmc(debian, f"redfish http://127.0.0.1:{proxy.port} {LOGIN}")
        assert fence(debian, "status") == (0, "on\n")
