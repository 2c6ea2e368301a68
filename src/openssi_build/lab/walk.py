"""The install guide at the consoles of virtual machines: each step typed and answered as an administrator would."""

from __future__ import annotations

import re
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from openssi.core.errors import Error
from openssi.core.qemu import GUEST_ARGUMENTS, Machine
from openssi_build.lab import machines
from openssi_build.lab.guide import GuideSteps
from openssi_build.lab.machines import Lab
from openssi_build.lab.transcript import Transcript

PROMPT = r"^# "  # a message of the kernel may follow it
_ERROR = r"^(?:[a-z-]+: error|E): .*"  # ours, and apt's
BOOT_S = 1800  # at most, for anything: a Debian userland under tcg on a machine that does much else
CLUSTER = "lab"
# The questions of ssi-create through debconf, also as earlier releases word them, and the answers.
_CREATE = (
    (r"first node of a cluster now\?.*\] ?", "yes"),
    (r"Number of this node.*: ?", "1"),
    (r"Network (?:interface|card) of the interconnect.*: ?", machines.CARD),
    (r"Network boot protocol.*: ?", "PXE"),
    (r"virtual IP address.*: ?", "{cvip}"),
    (r"Name of the cluster.*: ?", CLUSTER),
    (r"(?:Allow root failover|other nodes reach too)\?.*\] ?", "{failover}"),
    (r"with these answers\?.*\] ?", "yes"),
)


@dataclass
class Walk:
    """The way through the guide's ``steps`` on the machines of a lab; input and output go into ``transcript``."""

    lab: Lab
    steps: GuideSteps
    transcript: Transcript = field(default_factory=Transcript)
    init_node: int = field(default=1, kw_only=True)  # its console reports the nodes that come up

    @property
    def one(self) -> Machine:
        """The first node."""
        return self.lab.machines[1]

    def ok(self, line: str, timeout: float = BOOT_S, on: int = 1) -> str:
        """Type ``line`` on a node's console and return its output; raises Error unless it exits 0."""
        machine = self.lab.machines[on]
        before = _ready(machine)
        output = machine.output(line, timeout)
        self.transcript.add(machine.name, f"# {machine.text[before:]}")
        return output

    def follow(self, step: str, timeout: float = BOOT_S) -> str:
        """Type every line of a step of the guide on the first node; return the output of the last one."""
        output = ""
        for line in self.steps[step]:
            output = self.ok(line, timeout)
        return output

    def append(self, path: str, lines: Sequence[str]) -> None:
        """Append ``lines`` to a file of the first node."""
        self.dialogue(f"cat >>{path} <<'END'", [(r"^> ", line) for line in [*lines, "END"]], PROMPT, BOOT_S)

    def dialogue(self, line: str, answers: Sequence[tuple[str, str]], end: str, timeout: float) -> None:
        """Type ``line`` on the first node, answer each question as its pattern comes, and wait for the pattern ``end``.

        A program may drop what is typed before its question, as apt does; none drops what comes after it. Raises Error when apt
        or one of ours says that it fails.
        """
        before = _ready(self.one)
        self.one.send(f"{line}\n")
        for question, answer in answers:
            self.one.wait(question, timeout, fail=_ERROR)
            self.one.send(f"{answer}\n")
        self.one.wait(end, timeout, fail=_ERROR)
        self.transcript.add(self.one.name, f"# {self.one.text[before:]}", keep=[question for question, _ in answers])

    def until(self, line: str, pattern: str, timeout: float, on: int = 1) -> str:
        """Repeat ``line`` until its output matches ``pattern``; return that output."""
        machine = self.lab.machines[on]
        end = time.monotonic() + timeout
        while True:
            before = _ready(machine)
            _, output = machine.command(line, BOOT_S)
            if re.search(pattern, output, re.MULTILINE):
                self.transcript.add(machine.name, f"# {machine.text[before:]}")
                return output
            if time.monotonic() > end:
                raise Error(f"{machine.name}: {line}: no {pattern!r} in {timeout} s: {output.strip()[-500:]}")
            time.sleep(2)

    def boot(self, disk: Path, *, extra: Sequence[str] = ()) -> None:
        """Section 1: start the machine that Debian was installed on."""
        self.lab.first(disk, extra=extra)
        self.one.wait(PROMPT, BOOT_S)
        self.until("ip route", r"^default", BOOT_S)  # the installer's DHCP client may be later than the prompt

    def give_address(self) -> None:
        """Step 1.4: the card on the interconnect gets its static address."""
        self.append("/etc/network/interfaces", self.steps["step-1-4"])
        self.follow("step-1-4-up")

    def name_the_repository(self) -> None:
        """Step 2.1: the key, and the lines of the sources."""
        self.follow("step-2-1")
        self.append("/etc/apt/sources.list", self.steps["step-2-1-line"])

    def pin_the_repository(self) -> None:
        """Step 2.2: the pin."""
        self.append("/etc/apt/preferences", self.steps["step-2-2"])

    def upgrade(self) -> None:
        """Step 2.4: the cluster's own versions of packages replace Debian's."""
        *prepared, upgrade = self.steps["step-2-4"]
        for line in prepared:
            self.ok(f"{line} 2>&1 | cat")
        # The kernel is among them when Debian has a newer one than the repository holds.
        self.dialogue(
            upgrade, [(r"DOWNGRADED:\s+libproc2-0 (?:linux-\S+ )*procps[\s\S]*\[Y/n\] ", "y")], PROMPT, BOOT_S
        )

    def install(self, cvip: str = "", *, failover: bool = False) -> None:
        """Step 2.6: the package asks its questions and makes the first node."""
        words = {"cvip": cvip, "failover": "yes" if failover else "no"}
        questions = [(r"\[Y/n\] ", "y"), *((question, answer.format(**words)) for question, answer in _CREATE)]
        ready = rf"This machine is node 1 of {CLUSTER}\. Reboot it[\s\S]*?{PROMPT}"
        self.dialogue(self.steps["step-2-6"][0], questions, ready, BOOT_S)

    def restart(self) -> None:
        """Step 2.7: the first node comes back as the init node; the others get its arguments for an emulated machine."""
        line = self.steps["step-2-7"][0]
        self.one.send(f"{line}\n")
        self.transcript.add(self.one.name, f"# {line}")
        self.come_back()
        self.until("cluster -v", r"^1: UP +node1 +10\.10\.0\.1 init", BOOT_S)
        self.ok(f"ssi-kernel set --arguments '{machines.TCG_ARGUMENTS.removeprefix(GUEST_ARGUMENTS).strip()}'")

    def come_back(self) -> None:
        """Wait until the first node has rebooted."""
        self.lab.rebooted(1)
        self.one.wait(r"^Debian GNU/Linux \d+ ", BOOT_S)  # agetty's greeting
        self.one.wait(PROMPT, BOOT_S)

    def meet(self, number: int, argv: Sequence[str]) -> None:
        """Step 3.3: start a machine by its qemu command; it prints its address and waits."""
        machine = self.lab.start(number, argv)
        machine.wait(rf"ssi: this machine: {machines.machine_mac(number)}", BOOT_S)
        machine.wait(r"waiting to be added.*\n", BOOT_S)
        self.transcript.add(machine.name, machine.text, edges=2, keep=[r"\bssi: "])

    def add(self, number: int, *, name: str = "", protocol: str = "", failover: bool = False) -> None:
        """Step 3.4: ssi-addnode offers the machine that waits; it goes on by itself, and the membership is right.

        A cluster with root ``failover`` has one question more.
        """
        answers = (
            (r"Node number.*: ", str(number)),
            (rf"1\) {machines.machine_mac(number)}[\s\S]*escan.*: ", "1"),
            (r"Address on the interconnect.*: ", ""),
            (r"\(P\)XE or \(E\)therboot.*: ", protocol),
            (r"Nodename.*: ", name),
            *([(r"(?:access the root|reach the root's) disk.*: ", "")] if failover else []),
            (r"Save.*: ", "y"),
        )
        name = name or f"node{number}"
        self.dialogue(self.steps["step-3-4"][0], answers, rf"node {number} \({name}\) is in the cluster.*\n", BOOT_S)
        self.joined(number, name)

    def joined(self, number: int, name: str) -> None:
        """Wait until the init node's console reports the node and the membership has it as UP."""
        init_node = self.lab.machines[self.init_node]
        before = len(init_node.text)
        init_node.wait(rf"nodeup {number}\b", BOOT_S)
        self.transcript.add(init_node.name, init_node.text[before:], edges=2, keep=["nodeup"])
        init_node.send("\n")
        pattern = rf"^{number}: UP +{name} +10\.10\.0\.{number} node"
        self.until(self.steps["step-3-4-verify"][0], pattern, BOOT_S)


def _ready(machine: Machine) -> int:
    """Return the length of the console's text when the shell's prompt is printed, or after seconds without one."""
    end = time.monotonic() + 5
    while not machine.text.endswith("# ") and time.monotonic() < end:
        time.sleep(0.05)
    return len(machine.text)
