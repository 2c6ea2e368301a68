"""Installed machines that become members of root failover."""

from __future__ import annotations

import re
import secrets
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from openssi.core import run
from openssi.core.qemu import qemu_command
from openssi_build.lab import machines
from openssi_build.lab.walk import BOOT_S, PROMPT, Walk

NUMBERS = (1, 2, 3)
PAIR = (1, 2)  # members without a witness
OUTSIDE = 9  # the number of a machine that is no node


def make_disks(directory: Path, debian: Path) -> None:
    """Make the disks of four machines in a lab's ``directory``: the root's is a copy of the disk ``debian``, the others are empty."""
    run.run(["cp", "--sparse=always", debian, directory / "shared.img"])
    run.run(["truncate", "--size=512M", "home.img", *(f"node{number}.img" for number in (*NUMBERS, 4))], cwd=directory)


@dataclass
class InstalledMembers(Walk):
    """Three machines with a watchdog and a disk of their own each; machines 1 and 2 reach the disk with the root, and one for /home.

    If ``mirrored``, machine 2 has two other disks instead. With ``array``, an iscsi:// URL, the root's disk is a SCSI disk from there.
    ``macs`` has the hardware addresses of machines that were replaced, ``uefi`` the qemu options of those whose firmware keeps its own boot order.
    """

    mirrored: bool = False
    array: str = ""
    macs: dict[int, str] = field(default_factory=dict)
    uefi: dict[int, list[str]] = field(default_factory=dict)

    def disk(self, number: int, name: str) -> Path:
        """Return the image of the disk that machine ``number`` has as shared (for the root) or home."""
        return self.lab.directory / f"{name}{'-copy' if self.mirrored and number == 2 else ''}.img"

    def command(self, number: int, first: str) -> list[str]:
        """Return the qemu command of a machine that starts from ``first``: card, own (its own disk) or shared (the root's disk)."""
        first = "" if number in self.uefi else first
        at = {device: ",bootindex=1" if device == first else "" for device in ("card", "own", "shared")}
        own = self.lab.directory / f"node{number}.img"
        mac = self.macs.get(number, machines.machine_mac(number))
        argv = [
            *qemu_command(f"node{number}", memory_mib=1024), *self.uefi.get(number, ()),
            "-action", "reboot=shutdown,watchdog=reset", "-device", "i6300esb",
            "-drive", f"if=none,id=own,format=raw,file={own},cache=unsafe",
            "-device", "ich9-ahci,id=sata", "-device", f"ide-hd,drive=own,bus=sata.0{at['own']}",
            "-netdev", f"vde,id=inside,sock={self.lab.switch}",
            "-device", f"virtio-net-pci,id=card,netdev=inside,addr=0x11,mac={mac}"
            f"{at['card'] or ',romfile='}",
        ]  # fmt: skip
        if self.array:
            # qemu's ISID is another one at each start. The kernel's target would not let that write under the name that has the reservation.
            initiator = f"file.initiator-name=iqn.2001-01.test:node{number}-{secrets.token_hex(4)}"
            argv += ["-drive", f"if=none,id=shared,format=raw,file={self.array},{initiator}"]
            argv += ["-device", "virtio-scsi-pci,addr=0xf", "-device", f"scsi-block,drive=shared{at['shared']}"]
        elif number != 3:
            for name in ("shared", "home"):
                file = self.disk(number, name)
                argv += ["-drive", f"if=none,id={name},format=raw,file={file},cache=unsafe,file.locking=off"]
            argv += ["-device", f"virtio-blk-pci,drive=shared,addr=0xf{at['shared']}"]
            argv += ["-device", "virtio-blk-pci,drive=home,addr=0x12"]
        if number == 1:
            argv += ["-netdev", "user,id=outside,ipv6=off"]
            argv += ["-device", "virtio-net-pci,netdev=outside,addr=0x10,romfile="]
        return argv

    def switch_on(self, number: int, first: str) -> None:
        """Start machine ``number`` from ``first``."""
        self.lab.start(number, self.command(number, first))

    def install_first_node(self, *, failover: bool = False) -> None:
        """Follow the guide on machine 1, with this answer to root ``failover``, and install openssi-failover, too."""
        self.follow_guide(failover=failover)
        self.install_failover()

    def follow_guide(self, *, failover: bool = False) -> None:
        """Make machine 1 the first node, with this answer to root ``failover``."""
        self.switch_on(1, "shared")
        self.one.wait(PROMPT, BOOT_S)
        self.give_address()
        self.name_the_repository()
        self.pin_the_repository()
        self.upgrade()
        self.install(failover=failover)
        self.restart()

    def install_failover(self) -> None:
        """Install openssi-failover."""
        self.ok("apt-get install --yes --no-install-recommends openssi-failover 2>&1 | cat")

    def wait_for_boot_server(self, on: int = 1) -> None:
        """Wait until the init node answers a card: that asks for some seconds only, and the root may just have moved."""
        self.until("onnode init ss -Hlntu", r":67 [\s\S]*:338 ", BOOT_S, on=on)

    def add_machine(self, number: int, *, failover: bool = False) -> None:
        """Start machine ``number`` from its card, and make it a node of a cluster with or without root ``failover``."""
        self.wait_for_boot_server()
        self.meet(number, self.command(number, "card"))
        self.add(number, failover=failover)
        self.lab.machines[number].wait(PROMPT, BOOT_S)

    def give_boot_device(self, number: int, options: str, on: int = 1) -> None:
        """Make the first partition of the node's own disk its boot device, with further ``options`` of ssi-chnode."""
        self.ok(f"printf ',400M,L\\n,,L\\n' | onnode {number} sfdisk --quiet /dev/sda", on=on)
        self.ok(f"onnode {number} mkfs.ext4 -q /dev/sda1", on=on)
        self.ok(f"ssi-chnode {number} {options} --device /dev/sda1", on=on)

    def prepare_pair(self) -> None:
        """Add node 2; it and the first one are to serve the root, and get a boot device each."""
        self.add_machine(2)
        self.allow_pair()

    def allow_pair(self) -> None:
        """Allow nodes 1 and 2 to serve the root, and give each a boot device."""
        self.ok("ssi-create --yes --root-failover yes")
        self.give_boot_device(1, "")
        self.give_boot_device(2, "--failover")

    def shut_down(self, line: str, on: int) -> None:
        """Type ``line``, which takes the whole cluster down; each machine must end by itself, not by its watchdog."""
        self.lab.machines[on].send(f"{line}\n")
        for machine in (machine for number, machine in self.lab.machines.items() if number != OUTSIDE):
            machine.wait_end(BOOT_S)
            assert re.search(r"reboot: (Power down|Restarting system)", machine.text), machine.log

    def start_members(self, numbers: Sequence[int] = NUMBERS) -> int:
        """Start the machines ``numbers`` from their own disks, and return the number of the node that serves the root."""
        for number in numbers:
            self.switch_on(number, "own")
        for number in numbers:
            self.lab.machines[number].wait(PROMPT, BOOT_S)
        return self.server(numbers)

    def switch_failover_on(self, more: str = "", numbers: Sequence[int] = NUMBERS) -> None:
        """Switch root failover on, and restart the members ``numbers``; an emulated machine may not run for seconds, so the times are long."""
        self.ok(f"ssi-failover on{' --witness 3' if 3 in numbers else ''}{more}")
        self.ok(  # earlier releases have no options for them
            "sed -i 's/^token-ms = [0-9]*/token-ms = 10000/; s/^watchdog-s = 5/watchdog-s = 30/' /cluster/etc/failover.toml"
        )
        self.ok("ssi-failover update")
        self.shut_down("ssi-shutdown -r -t 1500", on=1)
        self.start_members(numbers)

    def server(self, ready: Sequence[int]) -> int:
        """Wait until the nodes ``ready`` take part and one of them is the init node; return its number."""
        on = max(ready)
        words = [rf"node {number}: (?:ready|serves the root)" for number in ready]
        served = r"\A(?=[\s\S]*node \d: serves the root)"  # all are ready during a move, too
        output = self.until("ssi-failover", r"[\s\S]*".join([served, *words]), BOOT_S, on=on)
        number = int(re.findall(r"node (\d): serves the root", output)[0])
        self.until("cluster -v", rf"^{number}: UP .* init", BOOT_S, on=on)
        return number
