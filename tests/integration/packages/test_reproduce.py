"""Our packages are the same wherever, whenever and by whomever they are built."""

from __future__ import annotations

from dataclasses import replace

import pytest

from openssi_build.packages import reproduce
from openssi_build.project import Project

pytestmark = pytest.mark.integration


def test_two_builds_in_other_surroundings_are_the_same_bit_for_bit(project: Project) -> None:
    lines: list[str] = []
    reproduce.build_twice(replace(project, say=lines.append))
    assert "the same, bit for bit" in lines[-1]
    assert "openssi-tools_" in lines[-1]
