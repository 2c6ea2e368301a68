"""Installed machines that become members of root failover, and what an administrator does to them."""

from __future__ import annotations

import re
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from openssi.core.errors import Error
from openssi_build.lab import disk_image
from openssi_build.lab.installed_members import NUMBERS, InstalledMembers
from openssi_build.lab.walk import BOOT_S, PROMPT
from openssi_build.project import Project
from support.machines.outside_client import CVIP, PEER, PEER_PORT, OutsideClient, run_client
from support.machines.tour import Tour, empty
from support.waiting import eventually

HOME = "5d0a7c5e-93a1-4b7e-8a55-0a5d1f0c2b11"
COMPILER = ("gcc", "libc6-dev", "make")
SERVICES = "openssi-dnsmasq openssi-httpd cron"  # once per cluster


@dataclass
class Members(Tour, InstalledMembers):
    """The machines, and the steps that tests take on them. What runs beside them ends with ``helpers``."""

    helpers: ExitStack = field(default_factory=ExitStack)

    @cached_property
    def client(self) -> OutsideClient:
        """A machine outside of the cluster, which starts when it is first used, and is not saved."""
        return self.helpers.enter_context(run_client(self.project, self.lab))

    def authorize_client(self) -> None:
        """Let the client log in as root, with its key /key."""
        key = self.client.ok("ssh-keygen -q -t ed25519 -N '' -f /key && cat /key.pub")
        self.ok(f"mkdir -p /root/.ssh && echo {key} >>/root/.ssh/authorized_keys")

    def insert_empty_disk(self, name: str) -> None:
        """Give machine 2 a new disk for its copy of the disk ``name``."""
        assert self.mirrored
        empty(self.disk(2, name), self.disk(1, name).stat().st_size)

    def add_machine_with_own_disks(self) -> None:
        """Add node 2, with an empty disk for each copy."""
        self.insert_empty_disk("shared")
        self.insert_empty_disk("home")
        self.add_machine(2)

    def prepare_failover(self, home: str) -> None:
        """Give each node a watchdog and a boot device; nodes 1 and 2 are to serve the root, and /home from the device ``home``."""
        self.ok("ssi-create --yes --root-failover yes")
        self.ok("echo i6300esb >>/etc/modules; onall modprobe i6300esb")
        for number, reaches in ((1, ""), (2, "--failover"), (3, "")):
            self.give_boot_device(number, reaches)
        self.ok(f"mkfs.ext4 -q -U {HOME} {home}")
        self.ok(f"echo UUID={HOME} /home ext4 chard,x-ssi.node=1:2 0 2 >>/etc/fstab")

    def start_own(self, number: int) -> None:
        """Start machine ``number`` from its own disk, and wait for its prompt."""
        self.switch_on(number, "own")
        self.lab.machines[number].wait(PROMPT, BOOT_S)

    def reboot(self, number: int) -> None:
        """Type reboot on node ``number``, and start it from its own disk."""
        self.lab.machines[number].send("reboot\n")
        self.lab.machines[number].wait_end(BOOT_S)
        self.start_own(number)

    def start_alone(self, number: int) -> None:
        """Switch machine ``number`` on, and add ssi.alone in its boot menu."""
        self.switch_on(number, "own")
        machine = self.lab.machines[number]

        def shows_menu() -> bool:
            machine.send("\x10")  # up; any key stops the countdown
            return "OpenSSI node" in machine.text

        eventually(shows_menu, f"the boot menu of {machine.name}", patience=BOOT_S, every=0.3)
        machine.send("e")
        machine.wait("Minimum Emacs", BOOT_S)
        for key in "\x0e\x0e\x05 ssi.alone\x18":  # two lines down, to the end of that; boot
            machine.send(key)
            time.sleep(0.5)
        machine.wait(PROMPT, BOOT_S)

    def move_root(self, number: int) -> None:
        """Let node ``number`` serve the root."""
        self.server(NUMBERS)
        self.ok(f"ssi-failover move {number}", on=3)
        assert self.server(NUMBERS) == number

    def wait_for_services(self, number: int, state: str) -> None:
        """Wait until all SERVICES are in ``state`` on node ``number``."""
        services = len(SERVICES.split())
        self.until(f"onnode {number} systemctl is-active {SERVICES}", rf"(^{state}\s+){{{services}}}", BOOT_S, on=3)

    def expect_init_role(self, number: int) -> None:
        """Wait until node ``number`` has the services that run once, the time server and process 1, and its peer has given them up."""
        self.wait_for_services(number, "active")
        self.wait_for_services(3 - number, "inactive")
        self.until(
            "onall sh -c 'echo TIME=$(cat /run/ssi/nodenum):$(ss -Hlun sport = 123 | wc -l)' | grep -o 'TIME=.:[1-9]' | xargs",
            rf"^TIME={number}:\d$",
            BOOT_S,
            on=3,
        )
        assert str(number) in self.lines("where_pid 1", on=3)

    def switch_failover_off(self) -> None:
        """Let node 1 serve the root, switch root failover off, and restart all."""
        self.move_root(1)
        self.ok("ssi-failover off")
        self.shut_down("ssi-shutdown -r -t 1500", on=1)

    def start_without_failover(self) -> None:
        """Start node 1 from the root's disk, and the others from their own."""
        self.switch_on(1, "shared")
        for number in (2, 3):
            self.switch_on(number, "own")
        for number in NUMBERS:
            self.lab.machines[number].wait(PROMPT, BOOT_S)
        self.until("cluster -v", r"^1: UP .* init[\s\S]*^2: UP .* node[\s\S]*^3: UP .* node", BOOT_S)
        assert re.search("root failover is (disabled|off)", self.ok("ssi-failover"))  # "off" in earlier releases

    def lose_server(self) -> int:
        """Cut the power of the node that serves the root, and return its number: another one must serve it with all services."""
        first = self.server(NUMBERS)
        second = 3 - first
        self.ok(f"echo {second} >/srv/file && sync /srv/file", on=3)
        self.ok(f"echo {second} >/home/file && findmnt /home && sync /home/file", on=3)
        self.lab.machines[first].kill()
        assert self.server((second, 3)) == second
        self.until("cluster -v", rf"^{first}: DOWN .* node$", BOOT_S, on=3)
        self.wait_for_services(second, "active")
        assert str(second) in self.lines("cat /srv/file", on=second)
        assert str(second) in self.lines("cat /home/file", on=second)
        self.ok("touch /home/file && findmnt /home", on=3)
        return first

    def start_peers(self) -> None:
        """Let every node answer with its number at PEER_PORT of the CVIP, until it restarts."""
        for number in NUMBERS:
            self.until("ip -4 address", re.escape(CVIP), BOOT_S, on=number)
            self.ok(f"systemd-run python3 /srv/{PEER.name} serve {CVIP} {PEER_PORT} {number}", on=number)
        pool = f"onnode init ipvsadm -Ln -t {CVIP}:{PEER_PORT} | grep -c 'Route *1 '"
        self.until(pool, r"^3$", BOOT_S, on=3)

    def roll(self, on: int, numbers: Sequence[int], more: str = "") -> None:
        """Type the rolling reboot on node ``on``, and switch on each of ``numbers`` when it has ended by itself."""
        self.lab.machines[on].send(f"ssi-shutdown --rolling -t 1500 {more}\n")
        for number in numbers:
            machine = self.lab.machines[number]
            machine.wait_end(BOOT_S)
            assert "reboot: Restarting system" in machine.text, machine.log
            self.switch_on(number, "own")
        for number in numbers:
            self.lab.machines[number].wait(PROMPT, BOOT_S)

    def wait_for_equal_copies(self) -> None:
        """Wait until DRBD has copied what one of the two disks lacks."""
        self.until("ssi-failover --json", r'"other-copy": null', BOOT_S, on=max(self.lab.machines))

    def come_back_as_a_node(self, number: int) -> None:
        """Switch machine ``number`` on, which served the root before; the other one must go on serving it.

        If it is there before the engine has given its last life up, it is reset once.
        """
        self.switch_on(number, "own")
        try:
            self.lab.machines[number].wait(PROMPT, BOOT_S)
        except Error:
            assert not self.lab.machines[number].running
            self.start_own(number)
        assert self.server(NUMBERS) == 3 - number
        self.until("cluster -v", rf"^{number}: UP .* node$", BOOT_S, on=3)


def make_debian_disk(project: Project, directory: Path) -> Path:
    """Return a disk with Debian, on which all that the tests need can be installed; the log goes into ``directory``."""
    packages = ["openssi", "openssi-failover", "openssi-loadlevel", "nfstest", "nginx", *COMPILER]
    packages += ["openssi-witness", "corosync-qdevice", "open-iscsi", "tgt", "sg3-utils"]
    return disk_image.make_disk(project, log_to=directory / "disk.log", packages=packages)
