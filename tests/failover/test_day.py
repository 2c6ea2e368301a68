"""Three nodes without root failover, a user on each: floods, an upgrade, a power cut, reboots."""

from __future__ import annotations

import re
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.machines import planted_upgrade
from support.machines.tour import Tour, open_tour
from support.repository.publishing import web_server
from support.tools import ROOT, needs

from openssi_build.lab import disk_image, machines, trial
from openssi_build.lab.walk import BOOT_S, PROMPT
from openssi_build.project import Project

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]

NUMBERS = (1, 2, 3)
AWAY_S = 600
FLOOD_S = 60


@dataclass
class Day(Tour):
    """The three machines."""

    def log_in(self, number: int, lock: str = "") -> None:
        """Let alice work on node ``number``, in a session of hers."""
        work = f"exec python3 /srv/user_work.py on{number} {lock}"
        self.ok(f"setsid --fork su --login alice --command '{work}' </dev/null", on=number)
        self.expect_work(number)

    def expect_work(self, number: int) -> None:
        """Wait until alice's program on node ``number`` writes again; no number may be missing in its file."""
        file = f"/home/alice/on{number}"
        self.ok(f"until [ -s {file} ]; do sleep 1; done; size=$(wc -c <{file})")
        self.ok(f"while [ $(wc -c <{file}) = $size ]; do sleep 1; done; awk '$1 != NR {{ exit 1 }}' {file}")

    def processes(self, number: int) -> set[str]:
        """Return number and name of the main process of each service on node ``number``, and of alice's processes."""
        services = "systemctl show --value -p MainPID '*.service' | grep '^[1-9]'"
        output = self.ok(f'ps -o pid=,unit=,comm= -u alice -p "$({services} | xargs)"', on=number)
        # root's manager ends with his last onnode, and a unit run-… with its one task
        return {line for line in re.findall(r"(?m)^ *(\d+ .*)", output) if not re.search(r" (user@0|run-)", line)}

    def expect_health(self, numbers: Sequence[int] = NUMBERS) -> None:
        """Wait until all nodes are UP; no unit may have failed on ``numbers``."""
        self.until("cluster -v", r"^1: UP[\s\S]*^2: UP[\s\S]*^3: UP", BOOT_S)
        assert [number for number in numbers if self.failed_units(on=number)] == []

    def expect_survival(self, before: dict[int, set[str]]) -> None:
        """Fail unless the processes of ``before`` live, also after they have read their files again, and node 2 has its lock."""
        self.until("cluster -v", r"^2: UP[\s\S]*^3: UP", BOOT_S)
        for number, processes in before.items():
            self.drop_programs(number)
            self.expect_work(number)
            assert processes - self.processes(number) == set()
        self.ok("test ! -e /home/alice/on3.locked")
        self.expect_health()


@pytest.fixture
def day(project: Project, built_repo: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Day]:
    """A lab without machines."""
    needs("mmdebstrap", "apt-ftparchive")
    top = tmp_path_factory.mktemp("day")
    with open_tour(
        Day, project, disk_image.make_disk(project, log_to=top / "disk.log"), built_repo, top / "lab"
    ) as day:
        yield day


def users(day: Day) -> None:
    """Three nodes as `inv lab` installs them, and a user who works on each; on node 3 she waits for the lock of node 2."""
    for step in (*trial.plan_first_steps(day.debian), *trial.plan_node_steps(["pxe", "pxe"])):
        step.act(day)
    for number in (2, 3):
        day.lab.machines[number].wait(PROMPT, BOOT_S)
    with web_server(ROOT / "tests/support/programs") as uri:
        url = uri.replace("127.0.0.1", machines.HOST)
        day.ok(f"wget --quiet --directory-prefix /srv {url}/user_work.py {url}/flood.py")
    day.log_in(1)
    day.log_in(2, "lock")
    day.until("ls /home/alice", r"on2\.locked", BOOT_S)
    day.log_in(3, "lock")
    day.expect_health()


def upgraded(day: Day) -> None:
    """The same after an upgrade. Of the other nodes' daemons it has restarted only sshd, whose package asks for that."""
    day.resume(users)
    directory = Path(tempfile.mkdtemp(dir=day.lab.directory))
    planted_upgrade.plant_upgrade(day.project, directory)
    daemons = {number: set(day.daemons(number)) for number in (2, 3)}
    day.append("/etc/apt/preferences.d/0planted", planted_upgrade.PIN)
    with web_server(directory) as uri:
        source = f"deb [trusted=yes] {uri.replace('127.0.0.1', machines.HOST)} ./"
        day.ok(f"echo '{source}' >/etc/apt/sources.list.d/planted.list && apt-get -qq update")
        day.ok("DEBIAN_FRONTEND=noninteractive apt-get --yes -o Dpkg::Use-Pty=0 dist-upgrade </dev/null")
    for number, before in daemons.items():
        (sshd,) = re.findall(r"MainPID=(\d+)", day.ok("systemctl show --property=MainPID ssh | cat", on=number))
        assert set(day.daemons(number)) - before == {sshd}


def test_an_upgrade_of_libc_systemd_openssl_python_sshd_and_the_kernel_ends_no_program(day: Day) -> None:
    day.resume(upgraded)
    kernel = planted_upgrade.find_next_kernel(day.project).removeprefix("linux-image-")
    versions = day.ok(f"dpkg-query --show {' '.join(planted_upgrade.PACKAGES)}")
    assert versions.count(planted_upgrade.SUFFIX) == len(planted_upgrade.PACKAGES)
    assert kernel in day.until("ssi-status", r"node 2-3 runs programs that an upgrade has replaced", BOOT_S)


def test_the_init_node_has_no_power_for_ten_minutes_and_only_its_own_programs_end(day: Day) -> None:
    day.resume(upgraded)
    before = {number: day.processes(number) for number in (2, 3)}
    day.one.kill()
    time.sleep(AWAY_S)  # the outage itself: beyond the watchdogs of journald, udevd and logind
    day.come_back()
    day.expect_survival(before)


def test_a_lock_stays_with_its_node_while_the_init_node_reboots_and_the_others_follow_into_the_new_kernel(
    day: Day,
) -> None:
    day.resume(upgraded)
    before = {number: day.processes(number) for number in (2, 3)}
    day.restart()
    day.expect_survival(before)
    day.one.send("ssi-shutdown --rolling -t 1500\n")
    for number in (2, 3):
        day.lab.rebooted(number)
        assert day.lab.machines[5 - number].running
        day.lab.machines[number].wait(PROMPT, BOOT_S)
        assert "cloud" in day.ok("uname -r", on=number)
    day.expect_health()
    day.ok("test -e /home/alice/on3.locked")  # the program on node 3 has outlived that on node 2
    day.until("ssi-status", r"^all is well", BOOT_S)
    day.until("wc -l </cluster/in-use.replaced", r"^0$", BOOT_S)


@pytest.mark.parametrize("number", [1, 2])
def test_a_user_s_floods_end_no_daemon_and_take_no_node_down(day: Day, number: int) -> None:
    day.resume(users)
    before, downs = day.processes(number), day.one.text.count("nodedown")
    flood = f"python3 /srv/flood.py {FLOOD_S} {machines.NETWORK}"
    day.lab.machines[number].send(f"su --login alice --command '{flood}' >/tmp/reached; touch /tmp/flooded\n")
    day.until(f"time onnode {number} ls /tmp", r"flooded", BOOT_S, on=3)
    day.ok("! grep . /tmp/reached", on=number)
    assert before - day.processes(number) == set()
    # "max" counts how often a unit has reached its MemoryMax.
    day.ok("! grep -E '^(max|oom) [1-9]' /sys/fs/cgroup/{,system.slice/}openssi-*/memory.events", on=number)
    assert day.one.text.count("nodedown") == downs
    day.expect_health()


def test_a_user_cannot_take_the_port_of_the_root_s_server(day: Day) -> None:
    day.resume(users)
    listen = "su --login alice --command \"python3 -c 'import socket; socket.socket(proto={}).bind((str(), {}))'\""
    for protocol in ("socket.IPPROTO_TCP", "socket.IPPROTO_MPTCP"):
        day.ok(listen.format(protocol, 2050), on=2)
        assert "PermissionError" in day.ok(f"! {listen.format(protocol, 2049)}", on=2)
