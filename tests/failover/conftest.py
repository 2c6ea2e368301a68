"""The lab of the tests on installed machines."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from support.ha.installed_members import Members, make_debian_disk
from support.machines.tour import open_tour
from support.tools import needs

from openssi_build.lab import guide
from openssi_build.project import Project


@pytest.fixture
def members(project: Project, built_repo: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Members]:
    """A lab without machines; a test begins with members.resume(STAGE)."""
    needs("mmdebstrap")
    top = tmp_path_factory.mktemp("members")
    with open_tour(Members, project, make_debian_disk(project, top), built_repo, top / "lab") as members:
        for name in ("CVIP", "loadlevel"):
            members.steps.update(guide.parse_steps((project.root / f"docs/README.{name}.md").read_text()))
        with members.helpers:
            yield members
