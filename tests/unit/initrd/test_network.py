"""The node's address on the interconnect, with stand-ins for the programs that ask and set it."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import ROOT

from openssi.core import run

# Two machines have the address until the second attempt.
_STAND_INS = """
interface=eth1 interfaces=' eth1' ssi_ip=10.0.0.2/24 ssi_node=2 owned=2
mkdir /tmp/answers
echo "ip=''" >/tmp/answers/eth1
ip() { echo "ip $1"; }
arping() { [ "$owned" = 0 ] || echo "Unicast reply from 10.0.0.2 [52:54:00:00:00:99] 0.1ms"; }
try_again() { echo "$1" | cut -d ' ' -f 1-7; owned=$((owned - 1)); }
until use_answer; do try_again "$why"; done
wait
"""


@pytest.mark.parametrize(
    ("parameter", "expected"),
    [
        (
            "ssi.mac=52-54-00-00-00-02",
            [*2 * ["52:54:00:00:00:99 on eth1 has the address 10.0.0.2"], "ip -4", "ip addr"],
        ),
        ("BOOTIF=01-52-54-00-00-00-02", ["ip -4", "ip addr"]),
    ],
    ids=["disk", "network"],
)
def test_a_machine_that_boots_by_an_entry_on_its_disk_waits_while_another_is_that_node(
    tmp_path: Path, parameter: str, expected: list[str]
) -> None:
    parts = [(ROOT / f"initrd/parts/{name}.sh").read_text() for name in ("parameters", "network")]
    script = "\n".join([*parts, f"read_parameters {parameter}", _STAND_INS]).replace("/dev/kmsg", "/tmp/log")
    script = script.replace("/tmp/", f"{tmp_path}/")
    lines = run.output(["sh", "-c", script], timeout=60).decode().splitlines()
    assert lines == expected


_OTHER_CARD = ",52:54:00:00:00:99"
_CARDS = """
ssi_node=2
load_for_devices() { :; }
load_listed() { echo "listed modules but $1"; }
usleep() { waited=$((waited + 1)); [ $waited -lt 400 ] || exit; }
start_interfaces() { echo "$interfaces after $((waited / 10)) s"; }
complain() { echo "$*" | cut -d ' ' -f 1-8; }
find_interfaces
"""


@pytest.mark.parametrize(
    ("mac", "expected"),
    [
        ("52:54:00:00:00:02", [" eth1 after 0 s"]),
        ("52:54:00:00:00:99", ["no network interface has the MAC address 52:54:00:00:00:99", " eth0 eth1 after 30 s"]),
    ],
    ids=["there", "replaced"],
)
def test_a_node_with_a_new_card_starts_from_its_boot_device(tmp_path: Path, mac: str, expected: list[str]) -> None:
    assert _find_interfaces(tmp_path, f"ssi.mac={mac}")[-len(expected) :] == expected


@pytest.mark.parametrize(
    ("parameters", "expected"),
    [
        ("ssi.mac=52:54:00:00:00:99,52:54:00:00:00:02 BOOTIF=01-52-54-00-00-00-99", " eth1"),
        ("ssi.mac=52:54:00:00:00:02 BOOTIF=01-52-54-00-00-00-99", " eth1"),
        ("ssi.mac=52:54:00:00:00:01,52:54:00:00:00:02 BOOTIF=01-52-54-00-00-00-02", " eth1"),
        ("BOOTIF=01-52-54-00-00-00-02 ssi.mac=52:54:00:00:00:01", " eth0"),
    ],
    ids=["the firmware's differs", "and is not listed", "the booted one is preferred", "unless a later word overrules"],
)
def test_any_address_of_the_node_is_accepted(tmp_path: Path, parameters: str, expected: str) -> None:
    assert _find_interfaces(tmp_path, parameters) == [f"{expected} after 0 s"]


def test_listed_modules_are_loaded_before_a_missing_card_is_reported(tmp_path: Path) -> None:
    assert _find_interfaces(tmp_path, "ssi.mac=52:54:00:00:00:99")[0] == "listed modules but netconsole"


@pytest.mark.parametrize(
    ("more", "failures", "verdict"),
    [
        ("", 0, "taken"),
        (_OTHER_CARD, 0, "refused"),
        (_OTHER_CARD, 3, "taken"),
        (f"{_OTHER_CARD} ssi.alone", 0, "taken"),
    ],
    ids=["one", "two", "two, later", "alone"],
)
def test_one_card_of_two_is_not_taken_at_first_unless_the_server_answers_on_it(
    tmp_path: Path, more: str, failures: int, verdict: str
) -> None:
    then = f"failures={failures}; find_interfaces; interface=eth1; ping() {{ false; }}"
    then += "; if leads_to_the_cluster; then echo taken; else echo refused; fi"
    assert _find_interfaces(tmp_path, f"ssi.server=10.0.0.254 ssi.mac=52:54:00:00:00:02{more}", then)[-1] == verdict


def _find_interfaces(cards: Path, parameters: str, then: str = "") -> list[str]:
    """Return the output of the search on a machine with two cards, and of the commands ``then``."""
    for number in (1, 2):
        (cards / f"eth{number - 1}/device").mkdir(parents=True)
        (cards / f"eth{number - 1}/address").write_text(f"52:54:00:00:00:0{number}\n")
    parts = [(ROOT / f"initrd/parts/{name}.sh").read_text() for name in ("parameters", "network")]
    script = "\n".join([*parts, f"read_parameters '{parameters}'", _CARDS, then]).replace("/sys/class/net", str(cards))
    return run.output(["sh", "-c", script], timeout=60).decode().splitlines()
