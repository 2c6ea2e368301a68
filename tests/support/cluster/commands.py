"""A command of the packages, called as its stub calls it."""

from __future__ import annotations

import importlib

import pytest

from openssi.commands import call_main


def invoke(monkeypatch: pytest.MonkeyPatch, module: object, *words: str) -> int:
    """Return the exit status of the command in ``module``, called by the name ``command``."""
    monkeypatch.setattr("sys.argv", ["command", *words])
    return call_main(module.main, "command")  # type: ignore[attr-defined]


def run_command(command: str, words: list[str], monkeypatch: pytest.MonkeyPatch) -> int:
    """Return the exit status of the command, as its stub gives it."""
    module = importlib.import_module(f"openssi.commands.{command.replace('-', '_')}")
    monkeypatch.setattr("sys.argv", [command, *words])
    try:
        return call_main(module.main, command)
    except SystemExit as end:
        assert isinstance(end.code, int)
        return end.code
