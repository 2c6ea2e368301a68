"""The path of the checkout, the programs that a test needs, and the rows of a table that every run tests."""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path

import pytest

from openssi.core import run

ROOT = Path(__file__).resolve().parents[2]
HA_DATA = ROOT / "node/failover/usr/share/openssi/failover"
HA_RUNTIME = HA_DATA / "layer"
# Of the nodes: the command of openssi-witness is for a machine outside of the cluster.
STUBS = sorted(path for path in ROOT.glob("node/*/usr/*bin/*") if path.name != "openssi-witness")


def needs(*programs: str) -> None:
    """Skip the calling test when a program is missing, naming it; in CI fail instead."""
    lacking = [program for program in programs if run.find_program(program) is None]
    if not lacking:
        return
    if os.environ.get("CI"):
        pytest.fail(f"CI lacks {', '.join(lacking)}: add the package to packaging/build-deps")
    pytest.skip(f"needs {', '.join(lacking)}")


def exhaustive_except(rows: Collection[str], *kept: str) -> list[object]:
    """Return ``rows`` as parameters of a test; all but the ``kept`` ones are marked as exhaustive."""
    assert set(kept) <= set(rows)
    return [row if row in kept else pytest.param(row, marks=pytest.mark.exhaustive) for row in rows]


def unshare(*namespaces: str) -> list[str]:
    """Return the words before a command that runs as root in ``namespaces`` of its own, such as ``--net``.

    With ``--pid`` all that it has started ends with it.
    """
    own = ["--user", "--map-root-user"] if os.geteuid() != 0 else []
    whole = ["--fork", "--kill-child", "--mount-proc"] if "--pid" in namespaces else []
    return ["unshare", *own, *namespaces, *whole, "--"]
