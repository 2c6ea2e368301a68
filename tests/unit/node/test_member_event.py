"""The program that the membership agent calls at each change, with stand-ins for serf and systemd."""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest
from support.tools import ROOT
from support.waiting import PATIENCE_S, eventually

from openssi.core import run


@pytest.fixture
def place(tmp_path: Path) -> Path:
    """The directories that the program uses, and the programs that it calls; a hook runs until there is a file ``end``."""
    for name in ("run/ssi/connections", "run/user/1000", "bin"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "run/ssi/serf.json").write_text('{\n    "rpc_addr": "127.0.0.1:7373",\n    "rpc_auth": "key",\n}\n')
    (tmp_path / "run/ssi/role").write_text("init\n")
    programs = {
        "serf": f'mkdir {tmp_path}/asked 2>/dev/null && exit 1; echo "$SERF_RPC_AUTH sees all"',  # not at first
        "systemd-run": 'while :; do case $1 in --*) shift ;; *) break ;; esac; done; "$@" >/dev/null 2>&1 &',
        "systemctl": f'echo "$*" >>{tmp_path}/calls',
        "record": f"until [ -e {tmp_path}/end ] || [ ! -d {tmp_path} ]; do sleep 0.1; done",
    }
    for name, body in programs.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{body}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    return tmp_path


def report(place: Path, event: str) -> None:
    """Call the program as the agent does for ``event`` of node 2."""
    script = (ROOT / "node/tools/usr/lib/openssi/member-event").read_text()
    script = script.replace("/usr/lib/openssi/record-transitions", f"{place}/bin/record")
    script = script.replace("/usr/lib/openssi/", f"{ROOT}/node/tools/usr/lib/openssi/")
    for directory in ("/run/", "/cluster/"):
        script = script.replace(f" {directory}", f" {place}{directory}").replace(
            f"<{directory}", f"<{place}{directory}"
        )
        script = script.replace(f">{directory}", f">{place}{directory}")
    environment = {
        "PATH": f"{place}/bin:{os.environ['PATH']}",
        "SERF_EVENT": event,
        "OPENSSI_ROOT": str(place),
    }
    status = run.run_status(["sh", "-c", script], env=environment, input=b"node2 10.0.0.2 \n", timeout=PATIENCE_S)
    assert status == (0, b"", b"")


@pytest.mark.parametrize(
    ("event", "calls"),
    [("member-failed", []), ("member-join", ["--no-block reload openssi-membership.service"])],
)
def test_the_view_is_new_and_the_agent_goes_on_while_hooks_run(place: Path, event: str, calls: list[str]) -> None:
    for connection in ("run/ssi/connections/onnode-10.0.0.2", "run/user/1000/cron-onnode-10.0.0.2"):
        (place / connection).touch()
    try:
        report(place, event)
    finally:
        (place / "end").touch()
    assert (place / "run/ssi/members.json").read_text() == "key sees all\n"
    assert not list(place.rglob("*onnode-*"))
    (place / "calls").touch()
    assert (place / "calls").read_text().splitlines() == calls


def test_many_changes_start_one_record_and_another_once_that_has_read_the_members(place: Path) -> None:
    (place / "bin/systemd-run").write_text(f"#!/bin/sh\necho started >>{place}/records\n")
    for _ in range(5):
        report(place, "member-update")
    assert (place / "records").read_text() == "started\n"
    (place / "run/ssi/record-due").unlink()
    report(place, "member-update")
    assert (place / "records").read_text() == "started\n" * 2


@pytest.mark.parametrize("program", ["systemd-run", "record"])
def test_a_record_that_fails_does_not_keep_the_next_one_from_starting(place: Path, program: str) -> None:
    (place / "bin" / program).write_text("#!/bin/sh\nexit 1\n")
    report(place, "member-update")
    eventually(lambda: not (place / "run/ssi/record-due").exists(), "the end of the record")


def test_a_record_that_was_stopped_before_it_began_holds_others_up_for_two_minutes(place: Path) -> None:
    (place / "bin/systemd-run").write_text(f"#!/bin/sh\necho started >>{place}/records\n")
    report(place, "member-update")
    os.utime(place / "run/ssi/record-due", (time.time() - 200,) * 2)
    report(place, "member-failed")
    assert (place / "records").read_text() == "started\n" * 2


def test_a_record_that_is_killed_is_made_again_for_the_changes_that_relied_on_it(place: Path) -> None:
    (place / "bin/record").write_text(f"#!/bin/sh\nmkdir {place}/first && kill -KILL $$\n: >{place}/again\n")
    report(place, "member-failed")
    eventually((place / "again").exists, "the second record")
