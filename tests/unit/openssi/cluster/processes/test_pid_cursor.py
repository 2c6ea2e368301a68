"""Which numbers a node gives out next, and when its daemon looks again."""

from __future__ import annotations

from collections.abc import Container

import pytest

from openssi.cluster.processes import pid_cursor
from openssi.cluster.processes.pid_ranges import LOW, SPARE

OWN = range(65536, 98304)


def _choose(monkeypatch: pytest.MonkeyPatch, taken: Container[int], cursor: int = 70000) -> range:
    monkeypatch.setattr(pid_cursor, "_is_taken", taken.__contains__)
    return pid_cursor.choose_numbers([OWN, SPARE, LOW], cursor, tasks=200000)


def test_a_node_with_few_tasks_uses_half_of_its_range_without_looking(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(pid_cursor, "_is_taken")
    assert pid_cursor.choose_numbers([OWN, SPARE, LOW], 70000, tasks=4000) == range(65536, 81920)


@pytest.mark.parametrize("taken", [OWN[:24000], OWN[-24000:], OWN[4000:28000], OWN[::2]])
def test_half_of_the_free_numbers_lie_beyond_the_turn_wherever_the_tasks_are(
    monkeypatch: pytest.MonkeyPatch, taken: range
) -> None:
    usable = _choose(monkeypatch, taken)
    beyond = sum(pid not in taken for pid in range(usable.stop, OWN.stop))
    assert usable.start == OWN.start
    assert beyond == pytest.approx((len(OWN) - len(taken)) / 2, abs=150)


def test_a_full_area_is_left_for_the_next_and_the_kernel_is_left_alone_at_last(monkeypatch: pytest.MonkeyPatch) -> None:
    assert _choose(monkeypatch, OWN[:30000]).start == SPARE.start
    assert _choose(monkeypatch, range(OWN.start, SPARE.stop)).start == LOW.start
    assert not _choose(monkeypatch, range(SPARE.stop))


def test_a_range_is_entered_again_only_with_more_room_than_it_is_left_with(monkeypatch: pytest.MonkeyPatch) -> None:
    assert _choose(monkeypatch, OWN[:26000]).start == OWN.start
    assert _choose(monkeypatch, OWN[:26000], cursor=SPARE.start).start == SPARE.start


@pytest.mark.parametrize(
    ("pause", "used", "expected"), [(0.2, 0, 0.2), (0.2, 5, 0.2), (0.2, 1024, 0.1), (0.2, 16000, 0.01), (0.01, 0, 0.02)]
)
def test_it_looks_sooner_when_numbers_are_used_fast_and_slows_down_by_steps(
    pause: float, used: int, expected: float
) -> None:
    assert pid_cursor.choose_pause(pause, used, len(OWN)) == pytest.approx(expected)
