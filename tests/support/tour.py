"""The machines that walk through the install guide, what the walk needs beside them, and how far it has come."""

from __future__ import annotations

import re
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from openssi.core.qemu import GUEST_ARGUMENTS
from openssi_build.lab import machines
from openssi_build.lab.walk import BOOT_S, Walk
from support import devices
from support.publishing import web_server
from support.servers import listening
from support.waiting import eventually

UPGRADED = ("libc6", "libssl3t64", "libsystemd-shared", "libsystemd0", "systemd")
_DAEMONS = "systemd-journald systemd-udevd systemd-logind dbus ssh openssi-membership"
_WRITER = "i=0; while :; do i=$((i+1)); echo $i >>/srv/numbers; sleep 1; done &"
# Of units: all but scopes and slices.
_KINDS = "service,socket,mount,automount,swap,target,device,timer,path"


@dataclass
class Tour(Walk):
    """The walk, and the steps that were ``reached``."""

    reached: set[str] = field(default_factory=set)

    def needs(self, step: str) -> None:
        """Skip the calling test when ``step`` has failed: without it the test proves nothing."""
        if step not in self.reached:
            pytest.skip(f"step {step} was not reached")

    def restart(self) -> None:
        """Restart the first node; later ones get its arguments for an emulated machine, which ssi-create does not pass on."""
        super().restart()
        self.ok(f"ssi-kernel set --arguments '{machines.TCG_ARGUMENTS.removeprefix(GUEST_ARGUMENTS).strip()}'")

    def lines(self, line: str, on: int = 1) -> list[str]:
        """Run ``line`` on a node; return its output lines. Messages of the cluster may be among them."""
        return self.ok(line, on=on).splitlines()

    def agree(self, number: int) -> None:
        """Wait until node ``number`` sees the same nodes in the same states as the first one."""

        def view(on: int) -> list[str]:
            return [line for line in self.lines("cluster -v", on) if re.match(r"\d+: ", line)]

        eventually(
            lambda: view(number) == view(1) != [],
            f"one view of the cluster on 1 and {number}",
            patience=BOOT_S,
            every=1,
        )

    def failed_units(self, on: int = 1) -> int:
        """Return how many units have failed on machine ``on``, by the last line of ``systemctl --failed``.

        Those of logins do not count: on a busy machine a login goes on without its session before systemd has started the scope,
        which then fails for want of processes.
        """
        return failed_units(self.ok(f"systemctl --failed --no-pager --type={_KINDS} | cat", on=on))

    def lookups(self, number: int) -> int:
        """Return how often machine ``number`` has requested its missing entry from the first node."""
        entry = machines.machine_mac(number).replace(":", "-")
        output = self.ok(f"journalctl --quiet --unit openssi-dnsmasq | grep -c 'ssi/01-{entry} not found' || true")
        return int(re.findall(r"^(\d+)$", output, re.MULTILINE)[-1])

    def node_2(self) -> list[str]:
        """Return the qemu command of node 2, which has two disks; they are made empty if need be.

        Which of them the node calls sda differs from boot to boot; a BIOS hangs in a boot record without code, as a new
        partition table has it. So the disk with code comes first.
        """
        paths = [self.lab.directory / f"node2.{name}" for name in ("sda", "sdb")]
        disks = [path if path.exists() else empty(path, 512 * 2**20) for path in paths]
        disks.sort(key=_has_boot_code, reverse=True)
        return machines.node_command(2, self.lab.switch, extra=devices.disk_words(*disks))

    def install_packages(self, debs: Mapping[str, Path]) -> None:
        """Fetch ``debs``, by their names, from a web server to the first node, and install them: every file is replaced."""
        with tempfile.TemporaryDirectory() as directory, web_server(Path(directory)) as uri:
            for name, deb in debs.items():
                Path(directory, f"{name}.deb").symlink_to(deb)
            url = uri.replace("127.0.0.1", machines.HOST)
            fetch = f"/usr/lib/apt/apt-helper download-file {url}/$name.deb /root/$name.deb"
            self.ok(f"for name in {' '.join(debs)}; do {fetch} || break; done >/dev/null 2>&1; ls /root/*.deb")
        self.ok("DEBIAN_FRONTEND=noninteractive dpkg --install /root/*.deb >/root/log 2>&1 || ! tail /root/log")
        self.ok("rm /root/*.deb; cd /")

    def daemons(self, number: int) -> list[str]:
        """Return the process numbers of the system's daemons on node ``number``."""
        output = self.ok(f"onnode {number} systemctl show --property=MainPID {_DAEMONS}")
        numbers = re.findall(r"^MainPID=([1-9]\d*)", output, re.MULTILINE)
        assert len(numbers) == len(_DAEMONS.split())
        return numbers

    def drop_programs(self, number: int) -> None:
        """Let node ``number`` give up what it has in memory of its programs: it reads their files again."""
        reclaim = "for slice in /sys/fs/cgroup/*.slice /sys/fs/cgroup/*.service; do echo 1G >$slice/memory.reclaim; done 2>/dev/null"
        self.ok(f"onnode {number} sh -c '{reclaim}; systemctl --failed --no-legend; busctl list >/dev/null'")

    def start_writing(self) -> None:
        """Let node 2 write a number a second into a file of the shared root."""
        self.lab.machines[2].send(f"{_WRITER}\n")
        self.until("wc -l </srv/numbers", r"^[1-9]", BOOT_S)

    def numbers(self) -> int:
        """Return how many numbers the writer on node 2 has written; fail when one of them is lost."""
        output = self.ok('awk \'$1 != NR { print "lost", NR } END { print NR, "numbers" }\' /srv/numbers')
        assert not re.search(r"^lost \d", output, re.MULTILINE), output
        return int(re.findall(r"^(\d+) numbers", output, re.MULTILINE)[-1])

    def goes_on(self) -> None:
        """Wait until the writer on node 2 goes on; it must not have lost a number."""
        before = self.numbers()
        eventually(lambda: self.numbers() >= before + 3, "three more numbers of the writer on node 2", every=1)


def failed_units(text: str) -> int:
    """Return the number in the last line of ``systemctl --failed``, whose output ``text`` holds."""
    return int(re.findall(r"(\d+) loaded units? listed", text)[-1])


def empty(path: Path, size: int) -> Path:
    """Make an empty disk, and return it."""
    with path.open("wb") as stream:
        stream.truncate(size)
    return path


@contextmanager
def proxy(directory: Path) -> Iterator[tuple[int, Path]]:
    """Run a real HTTP proxy on the loopback: its port, and its log."""
    log = directory / "log"  # without LogFile it goes to standard output

    def command(port: int) -> list[str | Path]:
        (directory / "conf").write_text(f"Port {port}\nListen 127.0.0.1\nLogLevel Info\nMaxClients 20\n")
        return ["tinyproxy", "-d", "-c", directory / "conf"]

    with listening(command, r"Accepting connections\.$", log) as port:
        yield port, log


def _has_boot_code(disk: Path) -> bool:
    with disk.open("rb") as stream:
        return any(stream.read(440))
