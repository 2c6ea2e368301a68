"""A node that is UP and sends no load, as when its root hangs."""

from __future__ import annotations

import os
import time
from dataclasses import replace
from pathlib import Path

import pytest

from openssi.cluster.membership import load_figures
from openssi.commands import cluster


@pytest.mark.parametrize(
    ("listening_s", "last_load_s", "is_marked"),
    [(9000, 5000, True), (9000, None, True), (-9000, None, False), (9000, -9000, False)],
)
def test_it_is_marked_once_it_could_have_been_heard(cluster_tree, capsys, listening_s, last_load_s, is_marked):
    now, load = time.time(), load_figures.measure_load(Path("/"), 1)
    loads = {1: replace(load, when=now + 9000)}
    if last_load_s:
        loads[2] = replace(load, number=2, when=now - last_load_s)
    (cluster_tree / load_figures.FILE).write_text(load_figures.format_loads(loads))
    (cluster_tree / load_figures.STARTED).touch()
    os.utime(cluster_tree / load_figures.STARTED, (now - listening_s,) * 2)
    assert cluster.main(["-v"]) == 0
    assert ["root not responding" in line for line in capsys.readouterr().out.splitlines()] == [False, is_marked]
