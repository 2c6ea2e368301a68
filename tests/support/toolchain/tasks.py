"""The tasks of `./inv` as its program finds them."""

from __future__ import annotations

import importlib.util
import sys

from invoke.tasks import Task

from support.tools import ROOT

# The program, for a process of its own with PYTHONPATH=src.
PROGRAM = [sys.executable, "-m", "openssi_build.tasks.program", "--search-root", str(ROOT)]
ENVIRONMENT = {"PYTHONPATH": str(ROOT / "src")}


def tasks_by_name() -> dict[str, Task]:  # type: ignore[type-arg]
    """Return the tasks of the collection in tasks.py by the names that are typed."""
    spec = importlib.util.spec_from_file_location("tasks_of_inv", ROOT / "tasks.py")
    assert spec
    assert spec.loader
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return {name: module.namespace[name] for name in module.namespace.task_names}
