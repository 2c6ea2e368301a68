"""A run of pytest inside a test, with the hooks of tests/conftest.py."""

from __future__ import annotations

import sys
from pathlib import Path

from support.tools import ROOT

ENVIRONMENT = {"PYTHONPATH": f"{ROOT / 'src'}:{ROOT / 'tests'}"}


def inner_pytest_command(directory: Path, text: str, *options: str) -> list[str | Path]:
    """Write the tests ``text`` as test_inner.py into ``directory``; return the command that runs them there, with ENVIRONMENT."""
    (directory / "pytest.ini").write_text("[pytest]\n")
    (directory / "test_inner.py").write_text(text)
    return [sys.executable, "-m", "pytest", "-p", "conftest", f"--basetemp={directory / 'tmp'}", *options]
