"""Small members that start again whenever they are reset, and of which two must never serve the root at once."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from openssi.core.qemu import Machine
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import SETTLED, SmallMembers, ask_engine
from support.ha.member_consoles import find_server, is_alive, list_servers, type_in_layer
from support.waiting import eventually

FLOCK = "/lib/ld --library-path /lib /lib/flock"
_TRY_LOCKS = f'while sleep 1; do for file in /held-*; do {FLOCK} -n $file rm $file && echo "<5>FREE $file."; done; done'
_POWER = threading.Lock()  # a machine that is switched off while qemu starts would count as one that cannot start


def switch_off(lab: Lab, number: int) -> None:
    """Cut the power of machine ``number`` from another thread than that of its Watch."""
    with _POWER:
        lab.machines[number].kill()


@dataclass
class Watch:
    """The machines of ``members``, and how many ``resets`` they have had."""

    members: SmallMembers
    resets: int = 0
    locks: dict[Machine, str] = field(default_factory=dict)

    def until(self, condition: Callable[[], bool], event: str) -> None:
        """Wait for ``condition``; meanwhile each machine that is off is switched on."""
        lab = self.members.lab

        def look() -> bool:
            servers = list_servers(lab)
            assert len(servers) < 2, f"nodes {servers} serve the root at once"
            twice = [machine.name for machine in self.list_former_holders() if is_alive(machine)]
            assert not twice, f"the lock of {twice} was given to another node while they run"
            for number in self.members.numbers:
                if number not in lab.machines or not lab.machines[number].running:
                    self.resets += number in lab.machines
                    with _POWER:
                        self.members.start(number)
            return condition()

        eventually(look, event, every=0.2)

    def hold_locks(self) -> None:
        """Let each machine lock a file for the rest of its life, and try those of the others."""
        for machine in set(self.members.lab.machines.values()) - set(self.locks):
            file = self.locks[machine] = f"/held-{len(self.locks)}"
            machine.send(f"start exec 7>/{machine.name}; {FLOCK} 7 && mv /{machine.name} {file} && ")
            machine.send(f"echo '<5>HOLDS' && {_TRY_LOCKS}\n")
        self.until(lambda: all("] HOLDS" in each.text for each in self.locks if is_alive(each)), "a lock of each node")

    def list_former_holders(self) -> list[Machine]:
        """Return the machines whose lock of hold_locks() somebody else has got."""
        text = "".join(machine.text for machine in self.locks)
        return [machine for machine, file in self.locks.items() if f"FREE {file}." in text]

    def pass_time(self, seconds: float) -> None:
        """Watch for so many ``seconds``."""
        end = time.monotonic() + seconds
        self.until(lambda: time.monotonic() > end, f"{seconds:g} s")

    def wait_for_writers(self, count: int = 3) -> None:
        """Wait until a node serves the root, and ``count`` machines have begun and finished a further file."""
        lab = self.members.lab
        before = {machine: machine.text.count("WRITTEN ") for machine in lab.machines.values()}

        def count_writers() -> int:
            return sum(machine.text.count("WRITTEN ") > before.get(machine, 0) + 1 for machine in lab.machines.values())

        self.until(lambda: bool(list_servers(lab)) and count_writers() >= count, f"new files of {count} nodes")

    def move_root(self, number: int) -> None:
        """Let node ``number`` serve the root."""
        lab = self.members.lab
        if list_servers(lab) != [number]:
            type_in_layer(lab.machines[number], f"crm_resource --resource root --move --node node{number}")
            self.until(lambda: list_servers(lab) == [number], f"the root on node {number}")
            type_in_layer(lab.machines[number], "crm_resource --resource root --clear")
            self.wait_for_all()

    def wait_for_all(self) -> None:
        """Wait until all members write and take part: one that has not joined the engine is on the root, too."""
        numbers = self.members.numbers
        self.wait_for_writers(len(numbers))
        server = self.members.lab.machines[find_server(self.members.lab)]
        count = ask_engine(server, " ".join(f"node{number}" for number in numbers))
        self.until(lambda: server.text.count(SETTLED) > count, "all members")
        self.wait_for_writers(len(numbers))
