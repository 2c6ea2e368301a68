"""Load levelling: where the next program runs."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest

from openssi.cluster.loadlevel import placement
from openssi.cluster.loadlevel.placement import LoadlevelSettings, choose_node
from openssi.cluster.membership.load_figures import Load


def load(number: int, pressure: float | None = 0.0, cpus: int = 2) -> Load:
    return Load(number, 0.0, cpus, cpus, 1000, 500, 60, "6.12", 50, 1000.0, 0, pressure)


def loads(*nodes: Load) -> dict[int, Load]:
    return {node.number: node for node in nodes}


def test_a_program_stays_while_a_processor_is_free_here() -> None:
    nodes = loads(load(1), load(2), load(3))
    assert choose_node(2, nodes, {}) == 2
    assert choose_node(2, nodes, {2: 1}) == 2
    assert choose_node(2, nodes, {2: 2}) == 1


def test_a_burst_is_spread_before_any_pressure_is_measured() -> None:
    nodes = loads(load(1), load(2), load(3))
    jobs: Counter[int] = Counter()
    for _ in range(48):
        jobs[choose_node(1, nodes, jobs)] += 1
    assert jobs == {1: 16, 2: 16, 3: 16}


def test_a_node_gets_programs_by_its_processors() -> None:
    nodes = loads(load(1, cpus=2), load(2, cpus=8))
    jobs: Counter[int] = Counter()
    for _ in range(40):
        jobs[choose_node(1, nodes, jobs)] += 1
    assert jobs == {1: 8, 2: 32}


@pytest.mark.parametrize(("jobs", "count"), [({}, 2), ({1: 1}, 1), ({1: 2}, 0), ({1: 2, 2: 4}, 3), ({2: 50}, 8)])
def test_it_is_known_in_advance_how_many_programs_stay(jobs: dict[int, int], count: int) -> None:
    assert placement.count_staying(1, loads(load(1), load(2)), jobs, (), 8) == count


def test_a_node_with_pressure_is_avoided() -> None:
    assert choose_node(1, loads(load(1, 0.9), load(2, 0.4), load(3, 0.1)), {}) == 3
    # a breath of pressure is no reason to leave
    assert choose_node(1, loads(load(1, 0.04), load(2)), {}) == 1


@pytest.mark.parametrize(
    ("nodes", "refuse"),
    [
        ({}, ()),
        (loads(load(2)), ()),  # this node has no figure of its own
        (loads(load(1, None), load(2)), ()),
        (loads(load(1, 1.0), load(2, None)), ()),
        (loads(load(1, 1.0), load(2)), (2,)),
    ],
)
def test_in_doubt_a_program_stays(nodes: dict[int, Load], refuse: tuple[int, ...]) -> None:
    assert choose_node(1, nodes, {1: 9}, refuse) == 1


def test_a_node_that_refuses_guests_keeps_its_own_programs() -> None:
    assert choose_node(1, loads(load(1), load(2, 0.5)), {}, (1,)) == 1


def test_settings_are_read_as_they_were_written(tmp_path: Path) -> None:
    assert placement.read_loadlevel_settings(tmp_path) == LoadlevelSettings()
    settings = LoadlevelSettings(on=True, off=(2, 3), refuse=(4,), stay=('a "b"', "c"))
    (tmp_path / placement.SETTINGS).parent.mkdir(parents=True)
    (tmp_path / placement.SETTINGS).write_text(settings.text)
    assert placement.read_loadlevel_settings(tmp_path) == settings
