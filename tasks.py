"""The tasks of `./inv`: the collection of what src/openssi_build/tasks/ has."""

from __future__ import annotations

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent / "src"))

from openssi_build.tasks.collection import collect_tasks

namespace = collect_tasks(Path(__file__).parent)
