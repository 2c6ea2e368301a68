"""The hook that keeps nodes without the root disk from replacing the init node's initramfs."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import ROOT

from openssi.core import run

HOOK = "node/tools/usr/share/initramfs-tools/hooks/openssi"


@pytest.mark.parametrize(("role", "status"), [("node", 1), ("init", 0), ("", 0)])
def test_only_the_init_node_makes_its_initramfs(tmp_path: Path, role: str, status: int) -> None:
    if role:
        (tmp_path / "role").write_text(f"{role}\n")
    script = (ROOT / HOOK).read_text().replace("/run/ssi", str(tmp_path))
    done, out, errors = run.run_status(["sh", "-c", script], timeout=60)
    assert (done, out) == (status, b"")
    assert (b"onnode init update-initramfs -u" in errors) is (status == 1)
    assert run.run_status(["sh", "-c", script, "sh", "prereqs"], timeout=60)[0] == 0
