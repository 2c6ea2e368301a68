"""Root failover in three commands, typed on three installed machines with shared storage and with DRBD; the drill; the way back."""

from __future__ import annotations

import re

import pytest
from support.ha.installed_members import Members
from support.ha.member_stages import guide_node
from support.waiting import eventually

from openssi_build.lab import machines
from openssi_build.lab.installed_members import NUMBERS
from openssi_build.lab.walk import BOOT_S, PROMPT

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]

# An emulated machine may not run for seconds, so the times are long.
ON = "ssi-failover on --boot 1:/dev/sda --boot 2:/dev/sda --boot 3:/dev/sda --token-ms 10000 --watchdog-s 30"
FAILURE = r"^ssi-failover: error: .*"


def node_3(members: Members) -> None:
    """Nodes 1 and 3 by the guide, with the answer no to root failover."""
    members.resume(guide_node)
    members.add_machine(3)


def shared_storage(members: Members) -> None:
    """Node 2 reaches the root's disk."""
    members.resume(node_3)
    members.add_machine(2)


def own_disks(members: Members) -> None:
    """Node 2 has empty disks. The caller sets ``mirrored``."""
    members.resume(node_3)
    members.add_machine_with_own_disks()


def is_blank(members: Members, number: int) -> bool:
    with (members.lab.directory / f"node{number}.img").open("rb") as disk:
        return not any(disk.read(2**20))


def begin_on(members: Members, more: str = "", third: str = "own") -> str:
    """Type the second command, and switch nodes 2 and 3 on again when they are reset, 3 from ``third``; return the plan."""
    members.one.send(f"{ON}{more}\n")
    plan = members.one.wait(r"Root failover with[\s\S]*Enable root failover \(y/n\).*: ", BOOT_S, fail=FAILURE)[0]
    members.one.send("y\n")
    members.one.wait("node 3: resetting it by its watchdog", BOOT_S, fail=FAILURE)
    for number, first in ((2, "own"), (3, third)):
        members.lab.machines[number].wait_end(BOOT_S)
        assert "reboot: Restarting" not in members.lab.machines[number].text
        members.switch_on(number, first)
    return plan


def type_three_commands(members: Members, more: str = "") -> str:
    """Return the plan that the second one has printed."""
    members.install_failover()
    plan = begin_on(members, more)
    members.one.wait("node 2: is back from its boot device", BOOT_S, fail=FAILURE)
    members.one.wait(rf"now type: ssi-shutdown -r[\s\S]*?{PROMPT}", BOOT_S, fail=FAILURE)
    members.shut_down("ssi-shutdown -r -t 1500", on=1)
    members.start_members()
    return plan


def enabled(members: Members) -> None:
    """Root failover runs on shared storage."""
    members.resume(shared_storage)
    plan = type_three_commands(members)
    assert re.findall(r"node (\d): (serves|can serve|only votes)", plan) == [
        ("1", "serves"),
        ("2", "can serve"),
        ("3", "only votes"),
    ]


def cut_power(members: Members) -> None:
    """The node that serves the root loses its power; the other one serves what was written, and runs the services."""
    first = members.server(NUMBERS)
    members.ok("echo before >/srv/file && sync /srv/file", on=3)
    members.lab.machines[first].kill()
    assert members.server((3 - first, 3)) == 3 - first
    members.ok("grep -x before /srv/file && echo after >>/srv/file && sync /srv/file", on=3 - first)
    members.wait_for_services(3 - first, "active")


def test_three_commands_with_shared_storage_survive_a_power_cut(members: Members) -> None:
    members.resume(enabled)
    cut_power(members)


def test_three_commands_with_drbd_and_a_uefi_node_survive_a_power_cut(members: Members) -> None:
    members.mirrored = True
    members.resume(own_disks)
    # The root fills the first disk to its last sector: an equal one has no space for a GPT.
    members.lab.machines[2].monitor(
        "block_resize", device="shared", size=members.disk(1, "shared").stat().st_size + 2**23
    )
    members.lab.machines[3].kill()
    members.uefi[3] = machines.uefi_words(members.lab.directory / "variables.fd")
    members.switch_on(3, "card")
    members.lab.machines[3].wait(PROMPT, BOOT_S)
    members.until("cluster -v", r"^3: UP", BOOT_S)
    assert "node 3: only votes; UEFI" in type_three_commands(members, " --copy 2:/dev/vda")
    entries = members.ok("efibootmgr", on=3)
    assert re.findall(r"BootCurrent: (\w+)", entries) == re.findall(r"Boot(\w+)\* OpenSSI", entries) != []
    members.wait_for_equal_copies()
    cut_power(members)


def test_the_drill_moves_the_root_and_fences_each_node_also_the_one_where_it_is_typed(members: Members) -> None:
    members.resume(enabled)
    server = members.server(NUMBERS)
    members.lab.machines[3].send("ssi-failover test --all --yes\n")
    resets = []

    def has_fenced_all() -> bool:
        for number, machine in list(members.lab.machines.items()):
            assert not re.search(r"^(?:move|fence) .* failed: .*|^ssi-failover: error", machine.text, re.MULTILINE)
            if not machine.running:
                resets.append(number)
                # A real machine is slower than its fence. One that is back sooner is reset once more.
                other = 2 if number == 1 else 1
                members.until("ssi-failover 2>&1 | grep -c 'is fencing'", r"^0$", BOOT_S, on=other)
                members.switch_on(number, "own")
        return 3 in resets

    eventually(has_fenced_all, "a reset of each node", patience=2 * BOOT_S, every=1)
    table = members.ok("ssi-failover test --finish", on=server)
    steps = re.findall(r"^(move|fence) .*node (\d) .* s  passed$", table, re.MULTILINE)
    other, home = str(3 - server), str(server)
    assert steps == [("fence", other), ("move", other), ("fence", home), ("move", home), ("fence", "3")]
    assert resets == [3 - server, server, 3]
    print(table)


def test_after_off_the_first_node_needs_no_other_boot_order(members: Members) -> None:
    members.resume(enabled)
    members.switch_failover_off()
    members.start_own(1)
    members.ok("findmnt --types ext4 / && mount /dev/sda2 /mnt && ! ls /mnt | grep initrd && umount /mnt")


def test_the_first_node_stays_as_it_is_while_another_does_not_start_from_its_device(members: Members) -> None:
    members.resume(shared_storage)
    members.install_failover()
    begin_on(members, third="card")
    members.one.wait(rf"node 3: is back, but not from /dev/sda[\s\S]*?{PROMPT}", BOOT_S)
    assert is_blank(members, 1) and not is_blank(members, 3)
    members.ok("test -e /boot/grub/grub.cfg && ssi-failover | grep disabled")
    begin_on(members)
    members.one.wait(r"node 1: UUID=\S+: copied", BOOT_S, fail=FAILURE)
    members.one.send("\x03")
    members.one.wait(rf"root failover stays disabled[\s\S]*?{PROMPT}", BOOT_S)
    members.shut_down("ssi-shutdown -r -t 1500", on=1)
    for number in NUMBERS:
        members.switch_on(number, "own")
    members.one.wait(PROMPT, BOOT_S)
    members.until("cluster -v | grep -c ': UP'", r"^3$", BOOT_S)
    members.ok("findmnt --types ext4 /")
