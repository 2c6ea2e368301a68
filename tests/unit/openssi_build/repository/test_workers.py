"""Work that is divided among copies of a process."""

from __future__ import annotations

import os
import signal
from pathlib import Path
from unittest.mock import Mock

import pytest
from support.repository.repositories import SmallRepository

from openssi.core.errors import Error
from openssi_build.repository import workers
from openssi_build.repository.workers import map_in_workers


@pytest.fixture(autouse=True)
def three_processors(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {0, 1, 2})
    monkeypatch.setattr(workers, "_LEAST", 2)


def test_results_come_in_order_from_all_processes_which_end() -> None:
    numbers, processes = zip(*map_in_workers(lambda number: (number, os.getpid()), range(10)), strict=True)
    assert numbers == tuple(range(10))
    assert len(set(processes)) == 3
    assert [process for process in set(processes) if Path(f"/proc/{process}").exists()] == [os.getpid()]


def test_few_items_stay_in_this_process() -> None:
    assert map_in_workers(lambda _: os.getpid(), range(3)) == [os.getpid()] * 3


def test_the_share_of_a_killed_worker_is_done_here() -> None:
    own = os.getpid()

    def double(number: int) -> int:
        if os.getpid() != own and number == 9:
            os.kill(os.getpid(), signal.SIGKILL)
        return 2 * number

    assert map_in_workers(double, range(10)) == list(range(0, 20, 2))


def test_all_is_done_here_where_no_process_can_be_made(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "fork", Mock(side_effect=BlockingIOError))
    assert map_in_workers(str, range(10)) == list("0123456789")


def test_an_exception_in_a_worker_is_raised_here() -> None:
    with pytest.raises(ZeroDivisionError):
        map_in_workers(lambda number: 1 / (number - 9), range(10))


def test_a_refusal_keeps_its_hint_and_the_indexes_are_those_of_one_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site, alone = SmallRepository(tmp_path / "all"), SmallRepository(tmp_path / "one")
    new = [site.deb(f"p{number}") for number in range(7)]
    with pytest.raises(Error, match=r"architecture s390x: expected .* \(add 's390x' at the end"):
        site.publish(*new, site.deb("other", architecture="s390x"))
    indexes = site.publish(*new).indexes
    monkeypatch.setattr(workers, "_MOST", 1)
    assert alone.publish(*new).indexes == indexes
