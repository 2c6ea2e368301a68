"""What a package's script does to a unit is done on the other nodes in its scope; here, on node 2."""

from __future__ import annotations

import os

import pytest
from support.cluster.node_scripts import NODE, make_node_tree, script


@pytest.mark.parametrize(
    ("words", "calls"),
    [
        ("db restart 2", ["daemon-reload", "try-restart db.service"]),
        ("db.service stop", ["--quiet is-active db.service", "stop db.service"]),
        ("job.timer start", ["daemon-reload", "start job.timer"]),
        ("php8.4-fpm force-reload", ["daemon-reload", "try-reload-or-restart php8.4-fpm.service"]),
        ("db status", []),
        ("elsewhere restart", []),
        ("cron restart", []),
        ("unlisted restart", []),
        ("openssi-membership restart", []),
    ],
)
def test_an_action_reaches_the_nodes_that_run_the_unit(tmp_path, monkeypatch, words, calls):
    root = make_node_tree(tmp_path)
    (root / "usr/lib/openssi/services").symlink_to(NODE / "usr/lib/openssi/services")
    (root / "etc/openssi/services").write_text("db every\njob.timer 2:3\nelsewhere 1:12\nphp8.4-fpm every\n")
    (root / "run/ssi/members.json").touch()
    (root / "run/ssi/nodenum").write_text("2\n")
    (root / "calls").touch()
    (root / "usr/bin").mkdir()
    onall = f'line=$(echo "$6" | sed "s,/run/ssi,{root}&,"); shift 6; exec sh -c "$line" "$@"'
    for name, body in {"onall": onall, "systemctl": f'echo "$*" >>{root}/calls', "sleep": ""}.items():
        (root / "usr/bin" / name).write_text(f"#!/bin/sh\n{body}\n")
        (root / "usr/bin" / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{root}/usr/bin:{os.environ['PATH']}")
    script(NODE / "usr/lib/openssi/forward-action", root, *words.split())
    assert (root / "calls").read_text().splitlines() == calls
