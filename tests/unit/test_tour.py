"""Texts of a console that the boot tests read by a pattern."""

from __future__ import annotations

import pytest
from support.machines.tour import failed_units

_LINE = "* a.service loaded failed failed An example\n"


@pytest.mark.parametrize("count", [0, 1, 10, 20])
def test_the_failed_units_are_counted_by_the_whole_number(count: int) -> None:
    text = f"systemctl --failed --no-pager | cat\r\n{_LINE * count}\r\n{count} loaded units listed.\r\n"
    assert failed_units(text) == count
