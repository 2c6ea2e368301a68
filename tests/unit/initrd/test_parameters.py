"""The kernel's command line, as the initrd reads it."""

from __future__ import annotations

import pytest
from support.tools import ROOT, needs

from openssi.core import run

_SCRIPT = """
set -f
say() { echo "say $*"; }
complain() { echo "complain $*"; }
give_up() { echo "give up $*"; exit; }
. "$1"
read_parameters "$2"
echo "node $ssi_node at $ssi_ip by $bootif${ssi_mac:+, from a disk}"
"""


def read(line: str) -> list[str]:
    """Return what the initrd prints about the command line ``line``, and what it has taken from it."""
    part = ROOT / "initrd/parts/parameters.sh"
    return run.output(["sh", "-c", _SCRIPT, "sh", part, line], timeout=60).decode().splitlines()


@pytest.mark.parametrize(
    ("card", "place"),
    [
        ("BOOTIF=01-52-54-00-00-00-AB", ""),
        ("ssi.mac=52:54:00:00:00:AB", ", from a disk"),
        ("ssi.mac=52-54-00-00-00-ab", ", from a disk"),
        ("BOOTIF=01-52-54-00-00-00-02 ssi.mac=52:54:00:00:00:ab", ""),  # started over the network by another card
    ],
)
def test_a_card_is_taken_in_any_spelling(card: str, place: str) -> None:
    line = f"BOOT_IMAGE=boot/vmlinuz initrd=x console=ttyS0,115200 quiet ssi.node=2 ssi.ip=10.1.0.2/24 {card}"
    assert read(line) == [f"node 2 at 10.1.0.2/24 by 52:54:00:00:00:ab{place}"]


_SPELLINGS = (
    "02:54:00:0a:00:ab",
    "02-54-00-0A-00-AB",
    "0254.000a.00ab",
    "025400-0A00AB",
    "0254000a00ab",
    "2:54:0:a:0:ab",
)


@pytest.mark.parametrize("shell", [["sh"], ["busybox", "sh"]], ids=["sh", "busybox"])
def test_every_usual_spelling_of_an_address_is_read_with_or_without_its_hardware_type(shell: list[str]) -> None:
    needs(shell[0])
    words = [f"BOOTIF={kind}{mac}" for mac in _SPELLINGS for kind in ("", "01-", "01:")]
    words += [
        "BOOTIF=0102.5400.0a00.ab",
        "BOOTIF=01-01-54-00-0a-00-ab",
        f"ssi.mac={','.join(_SPELLINGS)}",
        "BOOTIF=01-",
    ]
    script = '. "$1"; shift; for word; do (read_parameters "$word"; echo "$bootif"); done'
    output = run.output([*shell, "-c", script, "sh", ROOT / "initrd/parts/parameters.sh", *words], timeout=60)
    mac = _SPELLINGS[0]
    assert output.decode().splitlines() == [*19 * [mac], "01:54:00:0a:00:ab", ",".join(6 * [mac]), ""]


@pytest.mark.parametrize(
    ("word", "answer"),
    [
        ("ssi.vlans=7", "complain ssi.vlans=7: no such parameter"),
        ("ip=dhcp", "say ip=dhcp: not for this initrd, which has ssi.ip="),
        ("root=UUID=1-2", "say root=UUID=1-2: not for this initrd"),
        ("rd.break", "say rd.break: not for this initrd"),
        ("break=mount", "say break=mount: not for this initrd"),
        ("vlan=eth0.7:eth0", "say vlan=eth0.7:eth0: not for this initrd"),
        ("netroot=dhcp", "say netroot=dhcp: not for this initrd"),
        ("bootdev=eth1", "say bootdev=eth1: not for this initrd"),
        ("bridge=br0:eth0", "say bridge=br0:eth0: not for this initrd"),
        ("team=team0:eth0", "say team=team0:eth0: not for this initrd"),
        ("ssi.ip=10.1.0.2", "give up ssi.ip=10.1.0.2: expected an address with its prefix"),
        ("ssi.node=two", "give up ssi.node=two: expected a number"),
        ("ssi.route=10.2.0.0/16", "complain ssi.route=10.2.0.0/16: expected a network and its router"),
        ("ssi.bond=lacp", "give up ssi.bond=lacp: expected active-backup or 802.3ad"),
        ("ssi.mtu=9k", "give up ssi.vlan= ssi.mtu=9k: expected numbers"),
    ],
)
def test_what_the_initrd_does_not_take_is_answered_in_one_line(word: str, answer: str) -> None:
    assert read(word)[0].startswith(answer)
