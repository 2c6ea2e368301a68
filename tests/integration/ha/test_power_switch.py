"""The fence agent of root failover with real management boards: OpenIPMI's simulator, and sushy-tools' emulator of Redfish."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha.management_board import PASSWORD, SYSTEM, USER, started_board, started_redfish_board
from support.tools import HA_RUNTIME, ROOT, needs

from openssi_build.upstream.chroot import Chroot

AGENT = HA_RUNTIME / "usr/sbin/fence_power"
TRIAL = "usr/lib/openssi/beside-busybox"


@pytest.fixture(scope="module")
def debian(root: Path, cache: Path) -> Iterator[Chroot]:
    """A Debian with the boards' programs, and the agent."""
    needs("mmdebstrap")
    with Chroot(package_chroot.machine_base(root, cache)) as session:
        session.copy_in(AGENT, "/fence_power")
        (session.path / TRIAL).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / "node/failover" / TRIAL, session.path / TRIAL)
        yield session


def switch(debian: Chroot, *words: str, options: str = "") -> tuple[int, str]:
    """Run the agent in busybox's shell, as the engine does; return its status and output."""
    status, out, _ = debian.status(["busybox", "sh", "/fence_power", *words], input=options.encode(), network=True)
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
            assert switch(debian, options="action=reboot\nnode=2\n") == (0, "")
        assert board.orders == ["off", "off", "off", "on"]


@pytest.mark.parametrize(("password", "end"), [("secret", ""), ('sec"re\\t', "/")])
def test_a_node_is_switched_off_by_redfish(debian: Chroot, password: str, end: str) -> None:
    with started_redfish_board(debian, f"redfish{len(end)}", password) as board:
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
    (debian.path / "etc/failover.power").write_text("2 command /switch\n")
    status, _, errors = debian.status(["busybox", "sh", "/fence_power", "reboot", "2"])
    assert status == 0 and b"node 2: stays off" in errors


@pytest.mark.parametrize(
    ("text", "works"),
    [
        ('#!/bin/sh\n[ "$*" = "status 2" ] && ip link >/dev/null && echo ON | tr A-Z a-z\n', True),
        ("#!/bin/sh\necho on 7>/run/lock/switch 8>/var/lock/switch 9>/var/run/switch 2>/var/log/switch\n", True),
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
    status, output, errors = debian.status(["sh", "/fence_power", "status", "2"])
    assert (status, output) == ((0, b"on\n") if works else (1, b"")), errors
    assert works or b"busybox's commands alone" in errors
