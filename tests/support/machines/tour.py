"""The machines that walk through the install guide, what tests need beside them, and the saved clusters that tests start from."""

from __future__ import annotations

import inspect
import re
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Any, Self, TypeVar

from openssi_build.lab import guide, machines
from openssi_build.lab.saved_clusters import ClusterRecipe, SavedClusters, describe_code, describe_installation
from openssi_build.lab.walk import BOOT_S, Walk
from openssi_build.project import Project
from support.machines import devices
from support.repository.publishing import web_server
from support.servers import listening
from support.tools import needs
from support.waiting import eventually

UPGRADED = ("libc6", "libssl3t64", "libsystemd-shared", "libsystemd0", "systemd")
_DAEMONS = "systemd-journald systemd-udevd systemd-logind dbus ssh openssi-membership"
_WRITER = "i=0; while :; do i=$((i+1)); echo $i >>/srv/numbers; sleep 1; done &"
# What a node does after its boot, such as checking the boot images. Debian's own jobs may wait for the network.
_BUSY = 'echo busy=$({ systemctl list-jobs --no-legend "openssi-*" | grep running; pgrep record-transit; } | wc -l)'
# Of units: all but scopes and slices.
_KINDS = "service,socket,mount,automount,swap,target,device,timer,path"


@dataclass
class Tour(Walk):
    """The walk through the guide of ``project``, on a copy of ``debian``, the disk of the first machine."""

    _: KW_ONLY
    project: Project
    debian: Path

    def resume(self, stage: Callable[[Self], None], *, fresh: bool = False) -> None:
        """Start a private copy of the cluster that the function ``stage`` leaves; it is called only if none is saved.

        A stage may begin by resuming another one. It must end with each machine at its prompt, or off.
        """
        modules = [sys.modules[kind.__module__] for kind in type(self).__mro__[:-1]]
        code = sorted(map(describe_code, {*modules, *_list_called(stage)}))
        name = f"{stage.__module__.rpartition('.')[2]}.{stage.__name__}"

        def install() -> None:
            stage(self)
            for number in self.lab.list_running():  # else each copy spends minutes on the same work
                self.until(_BUSY, r"^busy=0$", BOOT_S, on=number)

        recipe = ClusterRecipe(name, [*describe_installation(self.project, self.debian), *code], install)
        SavedClusters(self.project.cache, self.lab).start(recipe, fresh=fresh)

    def expect_no_known_error(self) -> None:
        """Fail if a console has printed an error of the old guide, or one that no guide could explain."""
        consoles = "".join(log.read_text(errors="replace") for log in self.lab.directory.glob("node*.log"))
        # A call trace alone is none: the kernel prints it for programs that wait for the root longer than two minutes.
        errors = r"cpio: .*No such file.*|(?:BUG:|Oops|WARNING: CPU|Kernel panic|Stale file handle).*"
        assert re.findall(errors, consoles) == []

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


_Tour = TypeVar("_Tour", bound=Tour)


@contextmanager
def open_tour(kind: type[_Tour], project: Project, debian: Path, repository: Path, directory: Path) -> Iterator[_Tour]:
    """Yield a lab without machines in ``directory``, with ``repository`` to install from; only its logs stay there."""
    needs("qemu-system-x86_64", "vde_switch", "zstd")
    # pacemaker kills its own daemons when they do not answer for seconds, as on a host that does much else.
    with machines.Lab(directory, repository, nice=-10) as lab:
        steps = guide.read_guide(project.root, repository, lab.url, machines.CARD, machines.NETWORK)
        try:
            yield kind(lab, steps, project=project, debian=debian)
        finally:
            for disk in (*directory.glob("*.img"), *directory.glob("*.qcow2")):
                disk.unlink()


def _list_called(function: Callable[..., Any]) -> Iterator[Callable[..., Any]]:
    """Yield ``function``, and the functions of the tests that it names, and so on."""
    yield function
    for name in function.__code__.co_names:
        named = function.__globals__.get(name)
        if inspect.isfunction(named) and not named.__module__.startswith("openssi") and named is not function:
            yield from _list_called(inspect.unwrap(named))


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
