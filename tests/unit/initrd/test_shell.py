"""The shells on the console of a machine that boots."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import ROOT
from support.waiting import PATIENCE_S

from openssi.core import run

# The shell waits for the driver of a keyboard that appears while it runs.
_SCRIPT = """
cd "$2"
say() { :; }
reboot() { exit; }
sleep() { command sleep 0.02; }
load_for_devices() { if [ -e plugged ]; then : >driver; fi; }
setsid() { : >plugged; until [ -e driver ]; do sleep 0.1; done; echo "$*"; }
. "$1"
"""


@pytest.mark.parametrize("function", ["shell", "rescue_shell"])
def test_a_keyboard_that_appears_late_gets_its_driver(function: str, tmp_path: Path) -> None:
    part = ROOT / "initrd/parts/console.sh"
    output = run.output(["sh", "-c", _SCRIPT + function, "sh", part, tmp_path], timeout=PATIENCE_S)
    assert output == b"cttyhack sh\n"
