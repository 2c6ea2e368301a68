"""The scripts that systemd and dpkg call on a node, run on a tree of their own."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from openssi.core import run
from support.tools import ROOT
from support.waiting import PATIENCE_S

NODE = ROOT / "node/tools"


def make_node_tree(root: Path) -> Path:
    """Make the directories and helpers that the scripts expect in ``root``, and return it."""
    for directory in ("etc/openssi", "run/ssi", "usr/lib/openssi", "usr/lib/systemd/system", "etc/systemd/system"):
        (root / directory).mkdir(parents=True)
    for name in ("agent-key", "every-node", "service-rules"):
        (root / f"usr/lib/openssi/{name}").symlink_to(NODE / f"usr/lib/openssi/{name}")
    add_plain_table(root)
    return root


def add_plain_table(root: Path) -> None:
    """Give the tree ``root`` the program plain-table, run by the Python of the tests."""
    program = root / "usr/lib/openssi/plain-table"
    stub = NODE / "usr/lib/openssi/plain-table"
    program.write_text(f'#!/bin/sh\nPYTHONPATH={ROOT / "src"} exec {sys.executable} {stub} "$@"\n')
    program.chmod(0o755)


def as_node(root: Path, number: int, role: str) -> None:
    """Write what the initrd leaves on node ``number``; ``role`` is init or node."""
    (root / "run/ssi/nodenum").write_text(f"{number}\n")
    (root / "run/ssi/role").write_text(f"{role}\n")


def script(path: Path, root: Path, *words: str | Path) -> str:
    """Return the output of the script ``path`` on the tree ``root``; raises CommandError if it fails."""
    return run.output([path, *words], env={**os.environ, "OPENSSI_ROOT": str(root)}, timeout=PATIENCE_S).decode()
