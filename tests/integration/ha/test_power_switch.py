"""The fence agent of root failover with real management boards: OpenIPMI's simulator, and sushy-tools' emulator of Redfish."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import fence_agent
from support.ha.fence_agent import AGENT
from support.ha.management_board import PASSWORD, SYSTEM, USER, started_board, started_redfish_board
from support.tools import ROOT, needs

from openssi.core import files
from openssi_build.upstream.chroot import Chroot

TRIAL = "usr/lib/openssi/beside-busybox"


@pytest.fixture(scope="module")
def debian(root: Path, cache: Path) -> Iterator[Chroot]:
    """A Debian with the boards' programs, and the agent."""
    needs("mmdebstrap")
    with Chroot(package_chroot.machine_base(root, cache)) as session:
        fence_agent.install(session)
        (session.path / TRIAL).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / "node/failover" / TRIAL, session.path / TRIAL)
        yield session


def switch(debian: Chroot, *words: str, options: str = "") -> tuple[int, str]:
    """Run the agent in busybox's shell, as the engine does; return its status and output."""
    status, out, _ = debian.status(["busybox", "sh", AGENT, *words], input=options.encode(), network=True)
    return status, out.decode()


def expect_switching(debian: Chroot, boards: str) -> None:
    """Switch node 2, which is on, as a person and as the engine does; ``boards`` is the list."""
    (debian.path / "etc/failover.power").write_text(boards)
    assert switch(debian, "status", "2") == (0, "on\n")
    assert switch(debian, "off", "2") == (0, "")
    assert switch(debian, "status", "2") == (0, "off\n")
    assert switch(debian, options="action=off\nnodename=node2\nnode=2\n") == (0, "")
    assert switch(debian, "status", "3")[0] != 0, "not in the list"


def test_a_node_is_switched_off_by_ipmi(debian: Chroot) -> None:
    with started_board(debian, "node2") as board:
        expect_switching(debian, f"1 command /bin/false\n2 ipmi 127.0.0.1:{board.port} {USER} {PASSWORD}\n")
        for on in (False, True):  # one that is off, for repair perhaps, stays so
            board.set_power(on)
            assert fence_agent.fence(debian) == (0, "")
        assert board.orders == ["off", "off", "on"]


@pytest.mark.parametrize(("password", "end"), [("secret", ""), ('sec"re\\t', "/")])
def test_a_node_is_switched_off_by_redfish(debian: Chroot, password: str, end: str) -> None:
    with started_redfish_board(debian, f"redfish{len(end)}", password, prompt=True) as board:
        expect_switching(debian, f"2 redfish https://127.0.0.1:{board.port}{SYSTEM}{end} {USER} {password}\n")
        assert board.orders == ["off"]


def test_a_node_is_switched_off_by_a_command(debian: Chroot) -> None:
    program = debian.path / "switch"
    program.write_text('#!/bin/sh\n[ "$2" = 2 ] || exit 1\n[ "$1" = status ] && exec cat /power\necho "$1" >/power\n')
    program.chmod(0o755)
    (debian.path / "power").write_text("on\n")
    expect_switching(debian, "2 command /switch\n")


def test_a_node_that_cannot_be_switched_on_again_is_fenced_and_named(debian: Chroot) -> None:
    program = debian.path / "switch"
    program.write_text("#!/bin/sh\ncase $1 in status) cat /power ;; off) echo off >/power ;; on) exit 1 ;; esac\n")
    program.chmod(0o755)
    (debian.path / "power").write_text("on\n")
    (debian.path / "etc/failover.power").write_text("2 command /switch power-s=1\n")
    status, _, errors = debian.status(["busybox", "sh", AGENT, "reboot", "2"])
    assert (status, errors) == (0, b"fence_power: node 2: stays off: /switch on: exit status 1\n")
    (debian.path / "power").write_text("on\n")
    assert fence_agent.fence(debian) == (0, "<2>failover: node 2 stays off: /switch on: exit status 1\n")


def write_command(debian: Chroot, cases: str, line: str = "2 command /switch\n") -> None:
    """List a command for node 2, which is on; ``cases`` come before those of a switch that works."""
    usual = 'status) cat /power ;; *) echo "$1" >/power ;;'
    files.write_file(debian.path / "switch", f"#!/bin/sh\ncase $1 in {cases} {usual} esac\n", mode=0o755)
    (debian.path / "power").write_text("on\n")
    (debian.path / "etc/failover.power").write_text(line)


def test_pacemaker_does_not_wait_for_the_power_on(debian: Chroot) -> None:
    write_command(debian, "on) until [ -e /answered ]; do sleep 0.1; done; echo on >/power ;;")
    script = f"""said=$(printf 'action=reboot\\nnode=2\\n' | busybox sh {AGENT} 2>&1); echo $? $said $(cat /power); : >/answered"""
    assert debian.output(["sh", "-c", f"{{ {script}; }} 9>&1 | cat"]) == b"0 off\n"
    assert (debian.path / "power").read_text() == "on\n"


def test_a_node_that_goes_off_too_late_is_not_fenced_but_powered_on_again(debian: Chroot) -> None:
    write_command(debian, "off) ;; on) echo on | tee /power >/ordered ;;", "2 command /switch power-s=3\n")
    script = f"printf 'action=reboot\\nnode=2\\n' | busybox sh {AGENT} 2>&1; echo $?; echo off >/power"
    said = debian.output(["sh", "-c", f"{{ {script}; }} 9>&1 | cat"])
    assert said == b"fence_power: node 2: not powered off: its BMC still reports on after 3 s (power-s)\n1\n"
    assert (debian.path / "ordered").exists()


@pytest.mark.parametrize(
    ("cases", "says"),
    [
        ("status) echo no outlet 2 >&2; exit 3 ;;", "/switch status: no outlet 2; exit status 3"),
        ("status) echo off >&2 ;;", "/switch status: expected on or off, got ''"),
        ("status) echo Outlet 2:; echo off ;;", "/switch status: expected on or off, got 'Outlet 2: off'"),
        ("status) sleep 3600 ;;", "/switch status: no answer (answer-s=3)"),
    ],
)
def test_the_cause_of_a_commands_failure_is_printed(debian: Chroot, cases: str, says: str) -> None:
    write_command(debian, cases, "2 command /switch answer-s=3\n")
    status, _, errors = debian.status(["busybox", "sh", AGENT, "reboot", "2"])
    assert (status, errors.decode().splitlines()[-1]) == (1, f"fence_power: node 2: {says}")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
@pytest.mark.parametrize("shell", [["sh"], ["busybox", "sh"]])
def test_the_list_is_read_as_an_editor_has_saved_it(debian: Chroot, shell: list[str], encoding: str) -> None:
    write_command(debian, "")
    text = "02\tcommand /switch power-s=5 # rack 1\r\n3 command /switch"
    (debian.path / "etc/failover.power").write_text(text, encoding)
    assert [debian.output([*shell, AGENT, "status", number]) for number in "23"] == [b"on\n", b"on\n"]


@pytest.mark.parametrize(
    ("text", "works"),
    [
        ('#!/bin/sh\n[ "$*" = "status 2" ] && ip link >/dev/null && echo ON | tr A-Z a-z\n', True),
        ("#!/bin/sh\necho on 7>/run/lock/switch 8>/var/lock/switch 9>/var/run/switch 2>/var/log/switch\n", True),
        ("#!/bin/sh\n/usr/bin/curl --version >/dev/null && /sbin/blkid -V >/dev/null && echo on\n", True),
        ("#!/bin/sh\n# /usr/bin/curl\n/usr/bin/cur[l] --version >/dev/null && echo on\n", False),
        ("#!/bin/bash\necho on\n", False),
        ("#!/bin/sh\nperl -le 'print q(on)'\n", False),
        ("#!/bin/sh\n. /etc/os-release; echo on\n", False),
    ],
)
def test_a_command_that_needs_the_root_fails_its_trial_on_the_root(debian: Chroot, text: str, works: bool) -> None:
    program, boards = debian.path / "switch", debian.path / "cluster/etc/failover-power"
    program.write_text(text)
    program.chmod(0o755)
    boards.parent.mkdir(parents=True, exist_ok=True)
    boards.write_text("2 command /switch\n")
    (debian.path / "etc/failover.power").unlink(missing_ok=True)
    status, output, errors = debian.status(["sh", AGENT, "status", "2"])
    assert (status, output) == ((0, b"on\n") if works else (1, b"")), errors
    assert works or b"busybox's commands alone" in errors
