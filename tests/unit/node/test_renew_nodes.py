"""The program by which other nodes use what was upgraded on the init node, with stand-ins for onall and systemd."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from support.tools import ROOT
from support.waiting import PATIENCE_S

from openssi.core import run

CALLS = """\
--create openssi.conf
daemon-reexec
list-jobs
kill --kill-whom=main --signal=SIGRTMIN+25 user@*.service
try-restart openssi-cdsl.s* openssi-loads.s* loadlevel.s* openssi-leveller.s* openssi-desktop.s*
"""


@pytest.mark.parametrize(
    ("role", "answers", "calls", "report"),
    [
        ("init", "true", CALLS, b""),
        ("init", "false", CALLS, b"openssi-tools: these nodes run the old programs until they boot again\n"),
        ("node", "true", "", b""),
    ],
)
def test_an_upgrade_on_the_init_node_reaches_the_others_and_never_fails(
    tmp_path: Path, role: str, answers: str, calls: str, report: bytes
) -> None:
    programs = {
        "onall": f'[ "$*" = "--others --timeout 300 sh -c $6" ] && "$4" "$5" "$6" && {answers}',
        "systemd-tmpfiles": f'echo "$*" >>{tmp_path}/calls',
        "systemctl": f'echo "$*" >>{tmp_path}/calls',
    }
    for name, body in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{body}\n")
        (tmp_path / name).chmod(0o755)
    (tmp_path / "role").write_text(f"{role}\n")
    (tmp_path / "calls").touch()
    script = (ROOT / "node/tools/usr/lib/openssi/renew-nodes").read_text().replace("/run/ssi/role", f"{tmp_path}/role")
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    assert run.run_status(["sh", "-c", script], env=environment, timeout=PATIENCE_S) == (0, b"", report)
    assert (tmp_path / "calls").read_text() == calls
