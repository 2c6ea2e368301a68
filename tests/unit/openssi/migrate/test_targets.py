"""When load levelling moves a running job, and where."""

from __future__ import annotations

from dataclasses import replace

import pytest

from openssi.cluster.membership.load_figures import Load
from openssi.migrate import targets

MIB = 2**20


def samples(number, running, cpus=1, **figures):
    load = Load(number, 0, cpus, cpus, 1000, 800, 100, "6.12", 100, pressure=float(running > cpus), running=running)
    return [replace(load, **figures)] * targets.SAMPLES


@pytest.mark.parametrize(
    ("own", "others", "expected"),
    [
        (samples(1, 6), [samples(2, 0)], 2),
        (samples(1, 6), [samples(2, 1), samples(3, 0)], 3),
        (samples(1, 9), [samples(2, 2)], None),
        (samples(1, 6, cpus=4), [samples(2, 7, cpus=8)], 2),
        (samples(1, 1), [samples(2, 0, cpus=8)], None),
        (samples(1, 2), [samples(2, 1)], None),
        (samples(1, 6, pressure=0.1), [samples(2, 0)], None),
        (samples(1, 6), [samples(2, 0, free_mib=150)], None),
        (samples(1, 6), [samples(2, 0)[1:]], None),
        (samples(1, 6), [[replace(load, running=None) for load in samples(2, 0)]], None),
        (samples(1, 6), [samples(4, 0)], None),
        (samples(1, 1)[:3] + samples(1, 9)[:2], [samples(2, 0)], None),
    ],
    ids=[
        "idle",
        "least busy",
        "under pressure too",
        "per processor",
        "not waiting",
        "no gain",
        "no pressure",
        "memory",
        "too new",
        "old release",
        "refuses",
        "burst",
    ],
)
def test_a_job_goes_only_where_it_is_better_off(own, others, expected):
    known = {loads[0].number: loads for loads in (own, *others)}
    assert targets.choose_relief(1, known, {1, 2, 3}, 100 * MIB) == expected


@pytest.mark.parametrize("cpus", [(1, 1), (1, 4), (8, 2), (3, 5)])
def test_the_node_that_gets_a_job_never_sends_one_back(cpus):
    def relief(own, first, second):
        known = {1: samples(1, first, cpus[0]), 2: samples(2, second, cpus[1])}
        return targets.choose_relief(own, known, {1, 2}, 0)

    moved = [(first, second) for first in range(30) for second in range(30) if relief(1, first, second)]
    assert moved
    assert not any(relief(2, first - 1, second + 1) for first, second in moved)
