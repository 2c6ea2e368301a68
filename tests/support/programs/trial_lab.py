"""Starts a trial cluster of the tree ROOT from a repository that is there already: ROOT CACHE REPOSITORY."""

from __future__ import annotations

import sys
from pathlib import Path
from unittest import mock

sys.path[:0] = [str(Path(__file__).resolve().parents[3] / "src")]

from openssi_build import build  # noqa: E402
from openssi_build.lab import trial  # noqa: E402
from openssi_build.project import Project  # noqa: E402
from openssi_build.settings import load_settings  # noqa: E402

if __name__ == "__main__":
    top, cache, repo = map(Path, sys.argv[1:])
    with mock.patch.object(build, "make_repository_by_content", return_value=repo):
        trial.start_trial(Project(top, cache, load_settings(top)), fresh=True)
