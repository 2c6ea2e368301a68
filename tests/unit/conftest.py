"""What holds for all unit tests."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

_MEMORY = Path("/dev/shm")


@pytest.fixture
def tmp_path(request: pytest.FixtureRequest) -> Iterator[Path]:
    """As pytest's, but in memory where programs may run from there: on a disk the unit tests take longer.

    The directory of a failed test stays.
    """
    usable = os.access(_MEMORY, os.W_OK) and not os.statvfs(_MEMORY).f_flag & os.ST_NOEXEC
    directory = Path(
        tempfile.mkdtemp(prefix=f"{request.function.__name__[:30]}-", dir=_MEMORY if usable else None)
    ).resolve()
    failures = request.session.testsfailed
    yield directory
    if request.session.testsfailed == failures:
        shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture(scope="module", autouse=True)
def no_waiting_for_the_disk() -> Iterator[None]:
    """Let fsync and sync return at once: a killed process loses nothing without them, and no test here cuts the power."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("os.fsync", lambda _: None)
        patch.setattr("os.sync", lambda: None)
        yield
